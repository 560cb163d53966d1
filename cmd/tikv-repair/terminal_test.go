package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// A client has put C0, DEL and C1 characters into rows, and into the name of a column.
func TestValuesCannotSteerTheTerminal(t *testing.T) {
	t.Parallel()
	const value, name = "\x1b\x7f\u009b", `\u001b`
	mem := fixtures.Mem(t, "tidb-mistakes")
	replacer := strings.NewReplacer("name 1", value+" 1", `"O":"balance"`, `"O":"b`+name+`"`)
	replace := func(s *scan.Store, ov *rocks.Overlay) {
		for _, cf := range []string{scan.CFDefault, scan.CFWrite} {
			in := must(s.DB.CF(cf).NewStream(nil, nil, nil))
			for ok := in.First(); ok; ok = in.Next() {
				changed := []byte(replacer.Replace(string(in.Value())))
				if !bytes.Equal(changed, in.Value()) &&
					ov.Add(cf, ikey.KindPut, bytes.Clone(in.User()), changed) != nil {
					t.Fatal("cannot change a row")
				}
			}
			in.Close()
		}
	}
	const stores = " /store0 /store1 /store2"
	for _, dir := range strings.Fields(stores) {
		shop.Write(t, memfs.New(mem), dir, replace)
	}
	const (
		period = " --from 2026-12-30T12:46:23Z --to 2026-12-30T12:46:25Z --table shop.accounts"
		dump   = "dump --at 471501350278791169 --table shop.accounts --format "
	)
	for line, isLoaded := range map[string]bool{
		"diff" + period: false, "diff --json" + period: false, "diff --format sql" + period: true,
		dump + "csv": true, dump + "sql": true,
		"mvcc --table 112 --handle 1": false, "mvcc --json --table 112 --handle 1": false,
	} {
		for _, isTerminal := range []bool{true, false} {
			var out, talk bytes.Buffer
			e := memEnv(mem, &out, &talk)
			e.OutTerminal = isTerminal // of unknown width
			status := newApp(e).Run(t.Context(), strings.Fields(line+stores))
			run := fmt.Sprintf("%s, terminal %t, status %d", line, isTerminal, status)
			isExact := isLoaded && !isTerminal
			shown := strings.NewReplacer("\n", "", "\t", "").Replace(out.String())
			if strings.ContainsFunc(shown, hint.IsControl) != isExact {
				t.Errorf("%s: %.400q", run, shown)
			}
			if !isExact && !strings.Contains(shown, `\x1b`) && !strings.Contains(shown, name) {
				t.Errorf("%s has not shown the character: %.400q, %s", run, shown, &talk)
			}
			if isExact && strings.HasPrefix(line, "dump") && !strings.Contains(shown, value) {
				t.Errorf("%s has changed the value", run)
			}
		}
	}
}
