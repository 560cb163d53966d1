package console

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/remote"
)

func TestOnlyPathsGetTheHost(t *testing.T) {
	type doc struct {
		Dir, Where, Table string
		Keys              []string
	}
	a := &App{Hosts: Hosts{origin: &origin{At: remote.Parse("h1:/data")}}}
	got := a.spellJSON(doc{"/data", "store 1, /data/db", "/data/x.t", []string{"/data"}})
	want := doc{"h1:/data", "store 1, h1:/data/db", "/data/x.t", []string{"/data"}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
