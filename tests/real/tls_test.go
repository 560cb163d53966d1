package real

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// In these scenarios, the members of PD know each other by another scheme than the deployment has,
// as after a switch of TLS. After a restart they run, and get no leader.

func TestDrillTLSIsSwitchedOn(t *testing.T) {
	c := newDrill(t)
	c.serveOn(1)
	c.switchPeerURLs("http", func(path string, body object) ([]byte, error) {
		text, err := json.Marshal(body)
		return []byte(c.on(control, fmt.Sprintf("cd .tiup/storage/cluster/clusters/prod/tls && "+
			"curl -fsS --cacert ca.crt --cert client.crt --key client.pem -d '%s' "+
			"https://%s:2379/v3/%s", text, hostAddress(1), path))), err
	})
	c.cutAllPower()
	// While etcd replays its log, it tries the earlier URLs. So each host boots alone.
	for _, n := range serverHosts {
		c.boot(n)
		c.must("ip", "link", "set", "vb-"+hostName(n), "nomaster")
	}
	c.boot(control)
	time.Sleep(5 * time.Second)
	for _, n := range serverHosts {
		c.must("ip", "link", "set", "vb-"+hostName(n), "master", "drill")
	}

	c.want(0, c.offer(c.want(1, checkProd, "PD does not answer"), "cluster stop"))
	resume := c.offer(c.want(1, checkProd, "pd-moved"), "tikv-repair resume")
	c.pasteAll(c.want(0, resume+" --verbose").after("Left for you").commands())
	c.booksHold()
	c.unitsRun(serverHosts...)
	c.awaitThreeReplicas()
	c.want(0, checkProd)
}

func TestKubeTLSIsSwitchedOff(t *testing.T) {
	onKubernetes(t, operator1, 3, func(p *pods) {
		p.bank.close()
		p.switchPeerURLs("https", p.callEtcd)
		kubesim.DeletePods(p.T, p.Namespace, slices.Concat(p.members, p.kvs)...)
		p.await("all pods run again", func() bool {
			time.Sleep(3 * time.Second)
			return strings.Count(p.kubectl("get", "pods"), "Running") >= 6
		})
		checked := p.person.Want(1, "check --kube "+p.name(), "PD does not answer")
		p.person.Answers = "yes\n"
		p.person.Want(0, checked.Command("recover"))
		checked = p.person.Want(1, checked.Command("check"), "pd-moved")
		p.person.Want(0, checked.Command("resume")+" --yes")
		if p.judge() > 0 {
			p.Error("acknowledged commits are lost")
		}
	})
}

// switchPeerURLs gives all members of PD another scheme. Their open connections go on.
func (c *cluster) switchPeerURLs(scheme string, callEtcd func(string, object) ([]byte, error)) {
	var list struct {
		Members []struct {
			ID       string
			PeerURLs []string
		}
	}
	answer, err := callEtcd("cluster/member/list", object{})
	check(c.T, err)
	check(c.T, json.Unmarshal(answer, &list))
	for _, m := range list.Members {
		_, address, _ := strings.Cut(m.PeerURLs[0], "://")
		_, err := callEtcd("cluster/member/update",
			object{"ID": m.ID, "peerURLs": []string{scheme + "://" + address}})
		check(c.T, err)
	}
	time.Sleep(8 * time.Second) // a member saves the commit of a change with later entries
}
