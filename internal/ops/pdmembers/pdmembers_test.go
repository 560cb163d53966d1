package pdmembers

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// factsOf makes a PD from one word for each member.
func factsOf(words string) Facts {
	f := Facts{Disks: map[deploy.Node]Disk{}, HasMoved: func(string) bool { return false }}
	for i, word := range strings.Fields(words) {
		host := fmt.Sprint("10.0.0.", i+1)
		n := deploy.Node{Role: deploy.PD, Host: fmt.Sprint(i + 1), Name: host,
			PeerURL: "http://" + host + ":2380", Data: transport.Address{Host: host, Dir: "/pd"}}
		m := pdstate.EtcdMember{ID: uint64(i + 1), Name: host, PeerURLs: []string{n.PeerURL}}
		disk := map[string]Disk{"ok": HasData, "moved": HasData, "alias": HasData, "tls": HasData,
			"removed": HasData, "runs": InUse, "gone": Gone, "unseen": Unseen, "emptied": Empty,
			"added": Empty, "spare": Empty, "joining": Joining, "new": HasNewPD}[word]
		switch word {
		case "moved":
			n.PeerURL = strings.Replace(n.PeerURL, "10.0.0", "10.0.9", 1)
		case "tls":
			n.PeerURL = strings.Replace(n.PeerURL, "http", "https", 1)
		case "alias":
			n.PeerURL = "http://pd.example:2380"
		case "added", "joining", "ghost":
			m.Name = ""
		case "runs":
			f.Serves, f.JoinsByItself = true, true
		}
		if disk == HasData {
			m.Dir = n.Data.String()
		}
		if word != "removed" && word != "spare" {
			f.Members = append(f.Members, m)
		}
		if word != "unlisted" && word != "ghost" {
			f.Nodes, f.Disks[n] = append(f.Nodes, n), disk
		}
	}
	return f
}

func TestCompare(t *testing.T) {
	for members, want := range map[string]string{
		"ok ok ok":                   "",
		"ok ok gone":                 "",
		"ok unseen unseen":           "",
		"ok ok unlisted":             "",
		"ok ok joining":              "",
		"moved":                      "",
		"runs runs spare":            "",
		"ok ok alias":                "warning pd-moved",
		"ok ok ghost":                "warning pd-unjoined",
		"ok ok moved":                "error pd-moved, remove [3] join [3]",
		"ok ok emptied":              "error pd-emptied, remove [3] join [3]",
		"runs runs emptied":          "error pd-emptied, remove [3] join [3]",
		"ok ok new":                  "error pd-emptied, remove [3] join [3]",
		"ok ok spare":                "error pd-emptied, remove [] join [3]",
		"ok ok removed":              "error pd-removed, remove [] join [3]",
		"ok ok ok added":             "error pd-unjoined, remove [4] join [4]",
		"runs runs runs spare ghost": "error pd-unjoined, remove [5] join []",
		"ok added":                   "revival",
		"ok gone emptied":            "revival",
		"ok unlisted":                "error pd-unlisted, revival",
		"moved spare":                "error pd-moved, revival, moved",
		"ok moved gone":              "error pd-moved, revival, moved",
		"tls tls":                    "error pd-moved, error pd-moved, revival, moved",
		"moved moved":                "error pd-moved, error pd-moved, revival, moved",
	} {
		r := Compare(factsOf(members))
		var got []string
		for _, p := range r.Problems {
			got = append(got, p.Severity().String()+" "+p.Name())
		}
		if len(r.Remove)+len(r.Rejoin) > 0 {
			got = append(got, fmt.Sprint("remove ", r.Remove, " join ", r.Rejoin.IDs()))
		}
		if r.NeedsRevival {
			got = append(got, "revival")
		}
		if r.Moved {
			got = append(got, "moved")
		}
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("%s: %s, want %s", members, got, want)
		}
	}
}

// No step touches a member that may be sound, or removes one without a majority.
func TestSoundMembersStay(t *testing.T) {
	sound := strings.Fields("ok alias unseen gone joining")
	words := append(strings.Fields("moved removed emptied added spare new unlisted ghost"), sound...)
	for i := range len(words) * len(words) * len(words) {
		n := len(words)
		three := []string{words[i%n], words[i/n%n], words[i/n/n]}
		r := Compare(factsOf(strings.Join(three, " ")))
		for k, word := range three {
			isTouched := slices.Contains(r.Remove, uint64(k+1)) ||
				len(r.Rejoin.Named(fmt.Sprint(k+1))) > 0
			if isTouched && (r.NeedsRevival || slices.Contains(sound, word)) {
				t.Fatalf("%s: %+v", three, r)
			}
		}
	}
}

func TestCompareURLs(t *testing.T) {
	for pair, want := range map[[2]string]match{
		{"http://pd-0.ns.svc:2380", "http://pd-0.ns.svc.local:2380"}: same,
		{"http://pd1:2380", "https://pd1:2380"}:                      different,
		{"http://[::1]:2380", "http://[0::1]:2380"}:                  same,
		{"http://pd1:2380", "http://pd10:2380"}:                      otherName,
		{"http://pd1:2380", "http://pd1:2382"}:                       different,
		{"http://10.0.0.1:2380", "http://10.0.0.11:2380"}:            different,
	} {
		if compareURLs(pair[0], pair[1]) != want || compareURLs(pair[1], pair[0]) != want {
			t.Errorf("%s: want %d", pair, want)
		}
	}
}
