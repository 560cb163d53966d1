package restart

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

var someTasks = []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "it's"},
	{Program: pdstate.TiCDC, Name: "a", IsPlain: true},
	{Program: pdstate.TiCDC, Name: "default/eu/b"},
	{Program: pdstate.TiCDC, Name: "held", State: "stopped", IsPlain: true},
	{Program: pdstate.TiCDC, Name: "done", State: "finished", IsPlain: true}}

func pdWithTasks() *pdstate.ClusterState {
	return &pdstate.ClusterState{Tasks: someTasks, ClusterVersion: "8.5.7-fix",
		Stores: []pdstate.Store{{ID: 1}}}
}

// findCommand returns the index of the first step with a command that has some text, and the names
// of its replication tasks. The index is -1 if there is no such step.
func findCommand(steps []Step, part string) (at int, tasks []string) {
	at = slices.IndexFunc(steps,
		func(s Step) bool { return strings.Contains(strings.Join(s.Commands, "\n"), part) })
	if at >= 0 {
		for _, f := range steps[at].Tasks {
			tasks = append(tasks, f.Name)
		}
	}
	return at, tasks
}

func TestCommandsForTasks(t *testing.T) {
	const stop, flags = ` log stop --task-name 'it'\''s' --pd `, ` -c b --namespace eu --pd `
	for _, c := range []struct {
		url   string
		tools Tools
		want  []string
	}{
		{"http://pd:1", Tools{}, []string{"br" + stop + "http://pd:1", flags + "http://pd:1"}},
		{"https://pd:1", Tools{}, []string{stop + "https://pd:1 --ca CA --cert CERT --key KEY",
			"curl" + Certificates + " -fsS"}},
		{"https://pd:1", Tools{Tiup: true, CACert: "/my ca", Cert: "/c", Key: "/k"}, []string{
			"tiup br:v8.5.7" + stop, "tiup cdc:v8.5.7 cli changefeed resume",
			flags + "https://pd:1 --ca '/my ca' --cert /c --key /k"}},
		{"https://pd:1", Tools{CurlInPod: "kubectl -n db exec pd -- curl --cacert /a"}, []string{
			`kubectl -n db exec "${CDC_POD:?}" -- /cdc cli`, "| kubectl -n db exec -i pd -- curl",
			"f=$(mktemp br-keys.XXXXXX) && kubectl"}},
	} {
		steps := Steps(Input{URL: c.url, Tools: c.tools, Repair: &AfterRepair{ToTime: "noon"},
			Live: pdWithTasks()})
		for _, part := range c.want {
			if at, _ := findCommand(steps, part); at < 0 {
				t.Errorf("no command has %s: %v", part, steps)
			}
		}
	}
}

func TestStepsForBackupsNeedAReason(t *testing.T) {
	for i := range 16 {
		loses, edited, hasTasks, newPD := i&1 != 0, i&2 != 0, i&4 != 0, i&8 != 0
		in := Input{MayLose: loses, Edited: edited, Live: new(pdstate.ClusterState)}
		if !edited {
			in.Repair = new(AfterRepair)
		}
		if hasTasks {
			in.Live.Tasks = someTasks
		}
		if !newPD {
			in.Live.Stores = []pdstate.Store{{ID: 1}}
		}
		steps := Steps(in)
		if Has(steps, KindStopTasks) != (loses && hasTasks) {
			t.Errorf("case %04b: %v", i, steps)
		}
		for part, want := range map[string]bool{
			"Take a new full backup": loses, "log stop": loses && hasTasks,
			"cdc cli": loses && hasTasks, "all sinks are stale": newPD,
		} {
			if strings.Contains(fmt.Sprint(steps), part) != want {
				t.Errorf("case %04b: want %q: %t", i, part, want)
			}
		}
	}
}

func TestOnlyAPlainRewindSparesTheReload(t *testing.T) {
	for name, spoil := range map[string]func(*Input){
		"":         func(*Input) {},
		"no file":  func(in *Input) { in.Repair.DeletedRows = "" },
		"DDL":      func(in *Input) { in.Loss.Deleted.OnlyRows = false },
		"outage":   func(in *Input) { in.Loss.Missing = loss.NewPeriod(1, 2, true) },
		"GC":       func(in *Input) { in.Loss.MayBeCollected = true },
		"snapshot": func(in *Input) { in.Loss.Accepted = []string{"pd-behind-store"} },
		"moved":    func(in *Input) { in.Location.Kind = relocation.Moved },
		"two rewinds": func(in *Input) {
			in.Loss = loss.Merge(in.Loss,
				&loss.Summary{Deleted: &loss.Rewind{T: 4, OnlyRows: true}})
		},
	} {
		in := Input{Repair: &AfterRepair{ToTime: "noon", DeletedRows: "/my rows"},
			Loss: &loss.Summary{Deleted: &loss.Rewind{T: 5, OnlyRows: true}},
			Live: pdWithTasks(), URL: "http://pd:1"}
		spoil(&in)
		steps := Steps(in)
		revert, reverted := findCommand(steps, "tikv-repair reenter '/my rows' --revert --host")
		reload, reloaded := findCommand(steps, "--overwrite-checkpoint-ts")
		want := [][]string{nil, {"a", "default/eu/b"}}
		if name == "" {
			want = [][]string{{"a"}, {"default/eu/b"}}
		}
		if !slices.Equal(reverted, want[0]) || !slices.Equal(reloaded, want[1]) {
			t.Errorf("%s: reverts %q, reloads %q", name, reverted, reloaded)
		}
		copies := slices.IndexFunc(steps,
			func(s Step) bool { return strings.Contains(s.What, sinksRunbook) })
		if copies < 0 || copies > reload || revert >= 0 && copies > revert {
			t.Errorf("%s: copies in step %d, overwrites in %d and %d", name, copies, revert, reload)
		}
	}
}

func TestOldSafePointIsDeletedAfterTheStartOfTiCDC(t *testing.T) {
	const old, current = "ticdc-default-17", "ticdc-default-7"
	pd := pdWithTasks()
	pd.CDCSafePoints, pd.EtcdClusterID = []string{old, current}, 7
	in := Input{Live: pd, URL: "http://pd:1", Location: relocation.Status{Kind: relocation.Moved}}
	steps := Steps(in)
	at, _ := findCommand(steps, "-X DELETE http://pd:1/pd/api/v1/gc/safepoint/"+old)
	resume, resumed := findCommand(steps, "changefeed resume")
	if wrong, _ := findCommand(steps, current); at < resume || wrong >= 0 ||
		!steps[at].NeedsClients || !slices.Equal(resumed, []string{"a", "default/eu/b"}) {
		t.Fatal(steps)
	}
	for _, ids := range [][]string{{old, current}, {current}} {
		_, isOpen := steps[at].WithPausedTasks(&pdstate.ClusterState{CDCSafePoints: ids})
		if isOpen != (len(ids) == 2) {
			t.Errorf("with %q, open: %t", ids, isOpen)
		}
	}
}

func TestOnlineRecoveryPausesThroughTiCDC(t *testing.T) {
	steps := AfterOnlineRecovery(Input{Live: pdWithTasks(), URL: "http://pd:1"})
	want := []string{`br log pause --task-name 'it'\''s' --pd http://pd:1`,
		"cdc cli changefeed pause -c a --pd http://pd:1",
		"cdc cli changefeed pause -c b --namespace eu --pd http://pd:1"}
	if !slices.Equal(steps[0].Commands, want) {
		t.Errorf("%q", steps[0].Commands)
	}
}

func TestKeysAreDeletedOnlyAfterTheyAreSaved(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	for _, fault := range []string{"", "PD refuses", "no file"} {
		deleted := make(chan bool, 1)
		pd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v3/kv/deleterange" {
				deleted <- true
			} else if fault == "PD refuses" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprint(w, "keys")
		}))
		line := taskSteps{newStepBuilder(Input{URL: pd.URL})}.spellSaveAndDelete(pdstate.TiCDC)
		if fault == "no file" { // root can write into any directory that exists
			line = `rmdir "$PWD"; ` + line
		}
		shell := exec.Command("sh", "-c", line)
		shell.Dir, shell.Env = t.TempDir(), append(os.Environ(), "no_proxy=*")
		out, err := shell.CombinedOutput()
		pd.Close()
		if (err == nil) != (fault == "") || (len(deleted) > 0) != (fault == "") {
			t.Errorf("%q: %d deletions, %v: %s", fault, len(deleted), err, out)
		}
		if files, _ := filepath.Glob(shell.Dir + "/*"); fault == "" {
			info, err := os.Stat(files[0])
			if err != nil || info.Mode() != 0o600 || info.Size() != 4 {
				t.Error(info, err)
			}
		}
	}
}
