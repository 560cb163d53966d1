package undo

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func fileWith(t *testing.T, content string) fsys.FS {
	fs := memfs.New(vfs.NewMem())
	if err := fsys.WriteFileSync(fs, "f", []byte(content), ""); err != nil {
		t.Fatal(err)
	}
	return fs
}

func TestBadResults(t *testing.T) {
	for _, c := range []struct{ content, want string }{
		{"{\n\"store_id\": 1,\n\"problems\": [\n{},\n{x}]}", "line 5: invalid character 'x'"},
		{"{\"store_id\": 1}\n}", "line 2: invalid character '}'"},
		{"[{}]", "cannot unmarshal array"},
		{`{"problems":` + strings.Repeat("[", 20000), "exceeded max depth"},
		{strings.Repeat("{}", maxResults+1), "more than 10000 results"},
	} {
		_, err := ReadResults(fileWith(t, c.content), "f", nil)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.30q: %v, want %s", c.content, err, c.want)
		}
	}
}

// Any file is read or refused with a cause, and a result is read as encoding/json reads it.
func FuzzSuppliedJSON(f *testing.F) {
	f.Add(`{"store_id":4,"regions":[{}],"region_hashes":{"2":{"rows":1}}}`)
	f.Add("\ufeff" + `{"format":2,"plan_id":"p","stores":[{"actions":[{},1]}],"hash":""}`)
	f.Add(`{"cluster_plan":{"format":3,"plan_id":"p","excerpt_of":"a"},"packed_plan":"KLUv/Q=="}`)
	f.Fuzz(func(t *testing.T, content string) {
		fs := fileWith(t, content)
		results, errResults := ReadResults(fs, "f", nil)
		_, errPlan := agent.ReadPlan(fs, "f")
		_, errOutline := agent.ReadOutline(fs, "f")
		for _, err := range []error{errResults, errPlan, errOutline} {
			if err != nil && !errors.As(err, new(*errs.Error)) {
				t.Errorf("an error without a class: %v", err)
			}
		}
		var want agent.Result
		if errResults != nil || json.Unmarshal([]byte(content), &want) != nil {
			return
		}
		if len(results) != 1 || results[0].StoreID != want.StoreID ||
			len(results[0].Hashes) != len(want.Hashes) {
			t.Errorf("%+v, want %+v", results, want)
		}
	})
}
