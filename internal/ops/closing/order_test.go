package closing

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

func TestReplicasAreRestoredBeforeStoresAreAdded(t *testing.T) {
	// The steps of state files, in the forms of several releases.
	const (
		later    = `"later":"when you have added stores, restore them",`
		settings = `"requests":[{"path":"config/replicate","body":"{\"max-replicas\":1}"}]`
		rules    = `"requests":[{"path":"config/rules/batch"}]`
		oldest   = `{` + later + `"later_command":"three",` + settings + `},` +
			`{` + later + `"later_command":"rules",` + rules + `}`
		older = `{` + later + `"relaxed":[{"command":"three","max_replicas":1}],` + settings + `}`
		mixed = `{` + later + `"relaxed":[{"command":"labels","keeps_voters":true},` +
			`{"command":"policy","digests":["1"]}],` + rules + `}`
		sites = `{` + later + `"later_command":"sync",` +
			`"requests":[{"path":"config/replication-mode"}]}`
	)
	forget := restart.Step{Kind: restart.KindForget, Commands: []string{"in"}}
	tiup := []restart.Step{forget, {Kind: restart.KindScaleOut, Commands: []string{"out"}}}
	for _, c := range []struct {
		stored  string
		ofNodes []restart.Step
		want    string
	}{
		{oldest, tiup, "in check three rules out discard"},
		{older, tiup, "in check three out discard"},
		{sites + "," + mixed, tiup, "in check policy out sync labels discard"},
		{older + "," + mixed, []restart.Step{forget}, "three policy in check labels discard"},
		{older, nil, "check three discard"},
	} {
		var stored []restart.Step
		if err := json.Unmarshal([]byte("["+c.stored+"]"), &stored); err != nil {
			t.Fatal(err)
		}
		left := []restart.Step{{Kind: restart.KindAfter, Commands: []string{"check"}},
			{Kind: restart.KindAfter, Discards: true, Commands: []string{"discard"}}}
		for _, s := range stored {
			left = append(left, s.Reversal()...)
		}
		var got []string
		for _, s := range Order(Order(left, c.ofNodes), nil) {
			got = append(got, s.Commands...)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestOlderNoteDoesNotSayToAddStoresFirst(t *testing.T) {
	noted := restart.Step{Kind: restart.KindRestore, What: "When you have added stores, restore",
		Relaxed: []restart.Relaxation{{MaxReplicas: 1}}}
	if got := Order([]restart.Step{noted}, nil)[0].What; !strings.Contains(got, "before you add") {
		t.Error(got)
	}
}
