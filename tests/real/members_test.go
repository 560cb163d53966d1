package real

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// In these scenarios the stores are sound, and the members of PD differ from tiup's topology. They
// type what check --tiup prints. A stand-in plays tiup and systemd, with tiup's start script of PD.

func TestMemberIsEmptied(t *testing.T) {
	s := newTiupSite(t)
	s.stopAll()
	check(t, os.RemoveAll(s.path(s.members[2].name)))
	s.typeSteps(s.check(10, "error pd-emptied"))
	s.isHealthy()
}

func TestMemberNeverJoined(t *testing.T) {
	s := newTiupSite(t)
	added := s.addMember()
	s.await("etcd has added a member", func() bool {
		_, err := request("POST", "http://"+s.pdAddress+"/v3/cluster/member/add",
			fmt.Appendf(nil, `{"peerURLs":["http://%s"]}`, added.peer))
		return err == nil
	})
	s.stopAll()
	s.typeSteps(s.check(10, "error pd-unjoined"))
	s.isHealthy()
}

func TestMemberWasRemoved(t *testing.T) {
	s := newTiupSite(t)
	removed := s.members[2]
	removed.isActive = false
	kill(removed.process)
	s.await("etcd has removed a member", func() bool {
		_, err := request("DELETE", s.api("members/name/"+removed.name), nil)
		return err == nil
	})
	s.stopAll()
	s.typeSteps(s.check(1, "error pd-removed"))
	s.isHealthy()
}

func TestMembersHaveMoved(t *testing.T) {
	s := newTiupSite(t)
	s.stopAll()
	for _, m := range s.members {
		m.client, m.peer = freeAddress(), freeAddress()
	}
	s.typeSteps(s.pasteResume(s.check(1, "error pd-moved")))
	s.isHealthy()
}

// Nothing shows that this cluster is a copy, and it is none. The steps after --isolate must give it
// its members back, as the runbook says of a needless isolation.
func TestMembersAreIsolatedInTheirPlace(t *testing.T) {
	s := newTiupSite(t)
	s.stopAll()
	s.deploy()
	if screen := s.run(0, "check", "--tiup", "prod"); strings.Contains(screen, "copy") {
		t.Error("check doubts the location")
	}
	done, left, _ := strings.Cut(s.typeLine(*tool+" resume --isolate --tiup prod --yes --verbose"),
		"Left for you")
	if !strings.Contains(done, "Isolate PD") {
		t.Fatal("resume has not isolated the cluster")
	}
	s.typeSteps(left)
	s.isHealthy()
}

func TestMembersHaveBegunANewCluster(t *testing.T) {
	s := newTiupSite(t)
	s.stopAll()
	s.members = s.members[:1]
	check(t, os.RemoveAll(s.path("pd")))
	s.startPD()
	time.Sleep(time.Second) // etcd writes its database a moment later
	kill(s.pd)
	s.pasteResume(s.check(1, "fatal pd-new"))
	s.isHealthy()
}

// member is a unit of PD.
type member struct {
	*process
	name, client, peer string
	isActive           bool
}

// tiupSite is a bank that tiup has deployed.
type tiupSite struct {
	*cluster
	members []*member
	// obeyed is how much of tiup's log supervise has read.
	obeyed int
	// storage has more settings for that section of TiKV's configuration.
	storage string
	// pause follows the start of each store.
	pause time.Duration
	// closingSteps are those that the resume of a restore has left.
	closingSteps string
}

// tiupScript notes the nodes to start or to stop, and waits for their ports, as tiup does.
const tiupScript = `#!/bin/bash
case $2 in *start) verb=start ;; stop) verb=stop ;; *) exit 0 ;; esac
state() { (: < /dev/tcp/${1/://}) 2> /dev/null && echo start || echo stop; }
echo "$(printf "$verb %s," ${6//,/ })" >> "$0.log"
for node in ${6//,/ }; do until [[ $(state $node) == $verb ]]; do sleep 0.2; done; done`

// systemctlScript shows and kills the units that have a file with their process id.
const systemctlScript = `#!/bin/sh
for word; do
  file=$0.${word%.service}
  [ -f "$file" ] || continue
  case $1 in show) echo ActiveState=active ;; kill) kill -9 $(cat "$file"); rm "$file" ;; esac
done`

// activateUnits lets systemd show PD and the remaining stores as running.
func (s *tiupSite) activateUnits() {
	s.install("tools/systemctl", systemctlScript)
	s.install("tools/sudo", "#!/bin/sh\n[ $1 != -n ] || shift; exec \"$@\"")
	s.write("tools/systemctl.pd-"+port(s.pdAddress), fmt.Sprint(s.pd.cmd.Process.Pid))
	for _, i := range s.all() {
		store := s.stores[i]
		s.write("tools/systemctl.tikv-"+port(store.address), fmt.Sprint(store.cmd.Process.Pid))
	}
}

func newSiteWithOnePD(t *testing.T) *tiupSite { return underTiup(newBank(t, threeStores)) }

// underTiup installs the stand-ins for a running cluster.
func underTiup(c *cluster) *tiupSite {
	s := &tiupSite{cluster: c}
	s.members = []*member{{process: s.pd, name: "pd", client: s.pdAddress, peer: s.pdPeer}}
	s.install("tools/tiup", tiupScript)
	s.install("tools/ssh", "#!/bin/sh\nexec sh -c \"$2\"")
	s.install("tools/systemctl", "#!/bin/sh")
	s.env = append(s.env, "TIUP_HOME="+s.path("tiup"), "no_proxy=*", "TIKV_REPAIR_RSH=env ssh",
		"TIKV_REPAIR_REMOTE_PATH="+*tool, "PATH="+s.path("tools")+":"+os.Getenv("PATH"))
	return s
}

func newTiupSite(t *testing.T) *tiupSite {
	s := newSiteWithOnePD(t)
	s.growPD()
	return s
}

// growPD adds two members.
func (s *tiupSite) growPD() {
	for range 2 {
		m := s.addMember()
		s.installPD(m, "--join=http://"+s.pdAddress)
		m.isActive = true
		s.awaitMembers()
	}
}

func (s *tiupSite) addMember() *member {
	m := &member{name: fmt.Sprint("pd", len(s.members)), client: freeAddress(), peer: freeAddress()}
	s.members = append(s.members, m)
	return m
}

func (s *tiupSite) install(name, text string) {
	check(s.T, os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	check(s.T, os.WriteFile(s.path(name), []byte(text), 0o755))
}

func (s *tiupSite) installPD(m *member, findOthers string) {
	home := "deploy/" + m.name
	s.install(home+"/conf/pd.toml", fmt.Sprintf(pdConfig, 3, ""))
	s.install(home+"/bin/pd-server", "#!/bin/sh\nexec "+installed.pd+` "$@"`)
	s.install(home+"/scripts/run_pd.sh", fmt.Sprintf(`cd %s
exec bin/pd-server --name=%s --client-urls=http://%s --peer-urls=http://%s --data-dir=%s \
    %s \
    --config=conf/pd.toml`, home, m.name, m.client, m.peer, s.path(m.name), findOthers))
}

// deploy writes the topology, and the files that tiup derives from it.
func (s *tiupSite) deploy() {
	port := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
	meta := "topology:\n  pd_servers:\n"
	var all []string
	for _, m := range s.members {
		all = append(all, m.name+"=http://"+m.peer)
		meta += fmt.Sprintf("  - {host: 127.0.0.1, name: %s, client_port: %s, peer_port: %s, "+
			"data_dir: %s, deploy_dir: %s}\n", m.name, port(m.client), port(m.peer), s.path(m.name),
			s.path("deploy", m.name))
	}
	for _, m := range s.members {
		s.installPD(m, `--initial-cluster="`+strings.Join(all, ",")+`"`)
	}
	meta += "  tikv_servers:\n"
	config := strings.Replace(s.tikvConfig, "[storage]", "[storage]\n"+s.storage, 1)
	for _, store := range s.stores {
		home := "deploy/tikv-" + port(store.address)
		meta += fmt.Sprintf("  - {host: 127.0.0.1, port: %s, data_dir: %s, deploy_dir: %s}\n",
			port(store.address), s.path(store.dir), s.path(home))
		s.install(home+"/conf/tikv.toml", config)
		s.install(home+"/scripts/run_tikv.sh", "exec bin/tikv-server --data-dir "+s.path(store.dir))
	}
	s.write("tikv.toml", config)
	s.install("tiup/storage/cluster/clusters/prod/meta.yaml", meta)
}

// supervise does what tiup was asked for, and restarts members that have died.
func (s *tiupSite) supervise() {
	log, _ := os.ReadFile(s.path("tools/tiup.log"))
	asked := string(log[s.obeyed:])
	for _, m := range s.members {
		if strings.Contains(asked, "stop "+m.client+",") && m.process != nil {
			m.isActive = false
			s.shutDown(m.process)
		}
		if strings.Contains(asked, "start "+m.client+",") {
			m.isActive = true
			if s.obeyed == 0 { // the stores call a member of the first start
				s.pdAddress = m.client
			}
		}
		if m.isActive && (m.process == nil || !m.runs()) {
			time.Sleep(time.Second)
			m.process = s.spawn(m.name, "sh", "deploy/"+m.name+"/scripts/run_pd.sh")
			m.mayEnd = true
		}
	}
	s.obeyed = len(log)
	for i, store := range s.stores {
		if strings.Contains(asked, "stop "+store.address+",") {
			s.shutDown(store.process)
		}
		if strings.Contains(asked, "start "+store.address+",") &&
			(store.process == nil || !store.runs()) {
			s.start(i)
			time.Sleep(s.pause)
		}
	}
}

func (s *tiupSite) stopAll() {
	s.work(30)
	time.Sleep(time.Second) // etcd writes a change of its members a moment later
	s.crash()
	for _, m := range s.members {
		m.isActive = false
		if m.process != nil {
			kill(m.process)
		}
	}
}

func (s *tiupSite) check(status int, text string) string {
	s.deploy()
	screen := s.run(status, "check", "--tiup", "prod")
	if !strings.Contains(screen, text) || strings.Contains(screen, "nothing to repair") {
		s.Fatal("check does not say:", text)
	}
	return screen
}

// typeLine returns the output of a line, which may start servers.
func (s *tiupSite) typeLine(line string) string {
	p := s.spawn(fmt.Sprint("line", len(s.story)), "bash", "-c", line)
	p.mayEnd = true
	ended := s.within(patience, func() bool { s.supervise(); return !p.runs() })
	s.tell("$ %s\n%s", line, p.output())
	if !ended || !p.cmd.ProcessState.Success() {
		s.Fatal("the line has failed")
	}
	return p.output()
}

var stepLine = regexp.MustCompile(`(?m)^ *\$ ((?:tiup|ssh|curl|f=\$\(mktemp) .*)`)

func (s *tiupSite) typeSteps(screen string) {
	for _, found := range stepLine.FindAllStringSubmatch(screen, -1) {
		s.typeLine(found[1])
	}
}

// pasteResume returns the steps that resume leaves.
func (s *tiupSite) pasteResume(screen string) string {
	command := regexp.MustCompile(` resume --.*`).FindString(screen)
	_, left, _ := strings.Cut(s.typeLine(*tool+command+" --yes --verbose"), "Left for you")
	return left
}

func (s *tiupSite) awaitMembers() {
	s.await("all members are healthy", func() bool {
		s.supervise()
		var all []struct{ Health bool }
		return s.get("health", &all) == nil && len(all) == len(s.members) &&
			!slices.Contains(all, struct{ Health bool }{})
	})
}

func (s *tiupSite) isHealthy() {
	s.awaitMembers()
	for _, store := range s.stores {
		s.typeLine("tiup cluster start prod -y -N " + store.address)
	}
	s.pd = s.members[0].process
	s.nothingLost()
}
