package restart

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/pdstate"
)

var someFeeds = []pdstate.Feed{{Program: pdstate.BR, Name: "it's"},
	{Program: pdstate.TiCDC, Name: "a"}, {Program: pdstate.TiCDC, Name: "b"}}

func TestCommandsThatStopFeeds(t *testing.T) {
	const stop = ` log stop --task-name 'it'\''s' --pd `
	for _, c := range []struct {
		url      string
		tools    Tools
		br, curl string
	}{
		{"http://pd:1", Tools{}, "br" + stop + "http://pd:1", "curl"},
		{"https://pd:1", Tools{}, "br" + stop + "https://pd:1 --ca CA --cert CERT --key KEY",
			"curl" + Certificates},
		{"https://pd:1", Tools{CACert: "/a"}, "br" + stop + "https://pd:1 --ca /a",
			"curl --cacert /a"},
		{"https://pd:1", Tools{Tiup: true, CACert: "/my ca", Cert: "/c", Key: "/k"},
			"tiup br:v8.5.7" + stop + "https://pd:1 --ca '/my ca' --cert /c --key /k",
			"curl --cacert '/my ca' --cert /c --key /k"},
		{"https://pd:1", Tools{CurlInPod: "kubectl exec pd -- curl --cacert /a"},
			"kubectl exec pd -- curl --cacert /a -X POST https://pd:1/v3/kv/deleterange -d " +
				`'{"key":"L3RpZGIvYnItc3RyZWFtLw==","range_end":"L3RpZGIvYnItc3RyZWFtMA=="}'`,
			"kubectl exec pd -- curl --cacert /a"},
	} {
		steps := Steps(Input{URL: c.url, Tools: c.tools, Repair: &AfterRepair{ToTime: "noon"},
			Live: &pdstate.Summary{Feeds: someFeeds, ClusterVersion: "8.5.7-fix"}})
		start := slices.IndexFunc(steps, func(s Step) bool { return s.Kind == KindStart })
		if got := steps[start-2].Commands[0]; got != c.br {
			t.Errorf("got  %s\nwant %s", got, c.br)
		}
		if got := steps[start-1].Commands[1]; !strings.HasPrefix(got, c.curl+" -X POST "+c.url) {
			t.Errorf("got  %s\nwant %s", got, c.curl)
		}
	}
}

func TestStepsForBackupsNeedAReason(t *testing.T) {
	for i := range 16 {
		loses, edited, hasFeeds, newPD := i&1 != 0, i&2 != 0, i&4 != 0, i&8 != 0
		in := Input{MayLose: loses, Edited: edited, Live: new(pdstate.Summary)}
		if !edited {
			in.Repair = new(AfterRepair)
		}
		if hasFeeds {
			in.Live.Feeds = someFeeds
		}
		if !newPD {
			in.Live.Stores = []pdstate.Store{{ID: 1}}
		}
		text := fmt.Sprint(Steps(in))
		for part, want := range map[string]bool{
			"Take a new full backup": loses, "restores wrong data": loses,
			"log stop": loses && hasFeeds, `changefeeds: "a", "b"`: loses && hasFeeds,
			"it is unknown": loses && newPD, "log backup": loses && (hasFeeds || newPD),
		} {
			if strings.Contains(text, part) != want {
				t.Errorf("case %04b: want %q: %t", i, part, want)
			}
		}
	}
}
