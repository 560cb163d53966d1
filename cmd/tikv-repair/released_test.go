package main

import (
	"context"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// --recreate destroys every copy of a region: the plan is the one of --tombstone.
func TestReleasedRecreate(t *testing.T) {
	summary := func(flags ...string) plan.Totals {
		a, _, stdout, stderr := inMemory(t, "multi5-lost3")
		if status := a.Run(context.Background(), append(flags, "recover", "--dry-run", "--json",
			"--failed-stores=1,5,9", "--force=empty-region", "/store0", "/store1")); status != 0 {
			t.Fatalf("%s: status %d\n%s", flags, status, stderr)
		}
		var doc struct{ Plan plan.Plan }
		if err := json.Unmarshal(stdout.Bytes(), &doc); err != nil {
			t.Fatal(err)
		}
		return doc.Plan.Summary
	}
	got, want := summary("--recreate=61"), summary("--tombstone=61@8")
	if !reflect.DeepEqual(got, want) || got.Created == 0 {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// status has each directory as it was typed, and by its absolute path.
func TestStatusKeys(t *testing.T) {
	a, _, stdout, _ := inMemory(t, "single-default")
	a.Run(context.Background(), []string{"status", "--json", "/data/"})
	if want := "{\n  \"/data\": [],\n  \"/data/\": []\n}\n"; stdout.String() != want {
		t.Errorf("%s, want %s", stdout, want)
	}
}
