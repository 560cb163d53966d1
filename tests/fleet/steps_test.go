package fleet

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// standIn plays tiup, kubectl and tikv-repair: it logs its arguments. Like tiup, it repeats the
// command, and succeeds without running it if no host has the name. The hosts are a, b and p.
const standIn = `#!/usr/bin/env bash
echo "$*" | tee -a "$LOG"
case $* in
  *" -N "[abp]" "*"--command printf "*) bash -c "${!#}" ;;
  "--namespace tidb exec -i job/repair-"[abp]" -- printf "*) "${@:7}" ;;
esac
`

// script runs docs/fleet/WAY/repair.sh after an apply. log has all calls of other programs.
func script(t *testing.T, env, command string) (status int, out, log string) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"tiup", "kubectl", "tool", "log", "plan.json", "a.result"} {
		content := ""
		if name == "tiup" || name == "kubectl" || name == "tool" {
			content = standIn
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	args := strings.Fields(command)
	work := dir
	if args[1] == "plan" {
		work = t.TempDir()
	}
	cmd := exec.Command("bash", append([]string{"../../docs/fleet/" + args[0] + "/repair.sh"},
		args[1:]...)...)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "LOG=" + dir + "/log",
		"TOOL=" + dir + "/tool", "WORK=" + work, "CLUSTER=prod", "STORES=a b", "PD=p", "LOST=", env}
	b, _ := cmd.CombinedOutput() // the status tells
	calls, err := os.ReadFile(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(b), string(calls)
}

// A step does nothing if it gets an argument that it would ignore.
func TestUnknownArguments(t *testing.T) {
	for _, command := range []string{"tiup apply --dry-run", "tiup undo -n", "tiup release a",
		"tiup apply --force=most-rows-lost", "kubernetes apply --dry-run",
		"kubernetes stop --dry-run", "kubernetes pd --dry-run", "kubernetes end --help"} {
		status, out, log := script(t, "FLAGS=", command)
		if status != 16 || log != "" || !strings.Contains(out, "takes no arguments") {
			t.Errorf("%s: status %d, %s\ncalls: %s", command, status, out, log)
		}
	}
}

// A step begins only when each of its hosts has answered.
func TestSilentHosts(t *testing.T) {
	for _, c := range []struct{ env, command, host string }{
		{"STORES=a b:20160", "tiup undo", "b:20160"},
		{"STORES=a c", "tiup apply", "c"},
		{"STORES=a c", "tiup release", "c"},
		{"PD=p:2379", "tiup plan", "p:2379"},
		{"PD=p q", "tiup apply", "q"},
		{"STORES=a c", "kubernetes undo", "c"},
		{"PD=q", "tiup undo", ""}, // undo needs no PD
		{"PD=q", "kubernetes undo", ""},
	} {
		status, out, log := script(t, c.env, c.command)
		if c.host == "" && status == 0 && strings.Contains(log, "/tikv-repair undo") {
			continue
		}
		if c.host == "" || status != 1 || strings.Contains(log, "/tikv-repair") ||
			!strings.Contains(out, c.host+" does not answer") {
			t.Errorf("%s %s: status %d, %s\ncalls: %s", c.env, c.command, status, out, log)
		}
	}
}
