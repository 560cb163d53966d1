package promise

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A build names the newest version of the changelog. Later commits say that they are unreleased.
func TestVersion(t *testing.T) {
	root, err := fixtures.ModuleRoot()
	must(t, err)
	script, err := os.ReadFile(filepath.Join(root, "cmd/dist/version"))
	must(t, err)
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "cmd/dist"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "cmd/dist/version"), script, 0o755))
	const later = `-0\.\d{14}-[0-9a-f]{12}\+unreleased`
	for _, c := range []struct{ step, want string }{
		{"echo '## [0.2.0] - 2027-01-01' > CHANGELOG.md", "unknown"},
		{"printf '## [Unreleased]\n\n## [0.1.0] - 2026-12-24\n\n## [0.0.9]\n' > CHANGELOG.md; " +
			"git init -q; git add .; git commit -qm 1", `v0\.1\.0`},
		{"git commit -q --allow-empty -m 2", `v0\.1\.0`},
		{"sed -i.old 's/^$/- news/' CHANGELOG.md", `v0\.1\.1` + later + `\.dirty`},
		{"git checkout -q .; git tag -am 0.1.0 v0.1.0", `v0\.1\.0`},
		{"echo >> CHANGELOG.md", `v0\.1\.0\+dirty`},
		{"git commit -qam 3", `v0\.1\.1` + later},
		{"echo '## [0.2.0-rc.1] - 2027-01-01' > CHANGELOG.md; git commit -qam 4", `v0\.2\.0-rc\.1`},
		{"git tag v0.2.0-rc.1; git commit -q --allow-empty -m 5", `v0\.2\.0-rc\.1\.0` + later[2:]},
	} {
		cmd := exec.Command("bash", "-euc", c.step+"\ncmd/dist/version")
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(dir),
			"GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b",
			"GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
		out, err := cmd.CombinedOutput()
		if err != nil || !regexp.MustCompile(`^`+c.want+`\n$`).Match(out) {
			t.Errorf("%s: %s, %v, want %s", c.step, out, err, c.want)
		}
	}
}
