package check

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The tool has the right key in all these cases.
func TestMasterKeyOfTheConfiguration(t *testing.T) {
	mem := fixtures.Mem(t, "single-default")
	fixtures.Encrypt(t, mem, "/data")
	fs := fixtures.Disk(mem)
	key := fmt.Sprintf("%x", fixtures.MasterKey)
	for name, content := range map[string]string{"/right": key + "\n",
		"/wrong": fmt.Sprintf("%064d\n", 0), "/bare": key, "/crlf": key + "\r\n",
		"/space": key + " ",
		"/lines": key + "\n\n", "/bom": "\uFEFF" + key + "\n"} {
		if err := fsys.WriteFileSync(fs, name, []byte(content), ""); err != nil {
			t.Fatal(err)
		}
	}
	file := func(setting, path string) string {
		return fmt.Sprintf("[%s]\ntype = 'file'\npath = %q\n", setting, path)
	}
	for config, starts := range map[string]bool{
		"[log]":                   false,
		file(masterKey, "/wrong"): false,
		file(masterKey, "/gone"):  false,
		file(masterKey, "/bare"):  false,
		file(masterKey, "/crlf"):  false,
		file(masterKey, "/space"): false,
		file(masterKey, "/lines"): false,
		file(masterKey, "/bom"):   false,
		file(masterKey, "/bare") + file(previousKey, "/right"):  false,
		file(masterKey, "right"):                                true,
		file(masterKey, "/wrong") + file(previousKey, "/right"): true,
	} {
		o := CheckOptions{Quick: true,
			Installed: Installed{ConfigPath: "tikv.toml", Config: config}}
		o.Open.Overrides.WorkDir = "/"
		r, err := Check(t.Context(), fs, "/data", o)
		if err != nil {
			t.Fatal(err)
		}
		isRefused := slices.ContainsFunc(r.Problems, func(p problem.Problem) bool {
			refused, ok := p.(*problem.RefusedSetting)
			return ok && refused.Setting == masterKey
		})
		if isRefused == starts {
			t.Errorf("%s: refused: %t", config, isRefused)
		}
	}
}
