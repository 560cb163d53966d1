package kubesim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Person types commands. Each one runs as on another machine: in a new directory, with a new cache.
type Person struct {
	*testing.T
	Tool string
	// Env has more variables.
	Env []string
	// Answers are typed on a terminal; "": there is none.
	Answers string
	// Signal hits the tool in place of the call of kubectl with the number At, from 1; 0: none. It
	// counts the calls of all commands that Counted matches as an extended regular expression.
	Signal  syscall.Signal
	At      int
	Counted string
	// Calls has the calls of kubectl of all commands.
	Calls []string
}

// Screen is what a command has printed.
type Screen struct {
	Text   string
	Status int // -1: it was killed
	// Home has the files that it has left.
	Home string
}

// shim stands before kubectl in PATH.
const shim = `#!/bin/sh
PATH=${PATH#*:}
if [ "$AT" != 0 ] && echo "$*" | grep -Eq -e "$COUNTED"; then
  n=$({ flock 1; echo "$*"; grep -Ec -e "$COUNTED" "$0.calls" >&3; } 3>&1 >> "$0.calls")
  if [ "$n" = "$AT" ]; then kill -"$SIGNAL" "$TOOL_PID"; exit 1; fi
else
  echo "$*" >> "$0.calls"
fi
export ` + quickStart + `
exec kubectl "$@"
`

// Type runs the tool.
func (p *Person) Type(args ...string) Screen {
	p.Helper()
	bin, home := p.TempDir(), p.TempDir()
	must(p.T, shell(`cd "$1"; printf %s "$2" > kubectl; chmod +x kubectl`, bin, shim))
	calls := filepath.Join(bin, "kubectl.calls")
	must(p.T, os.WriteFile(calls, []byte(strings.Join(p.Calls, "")), 0o600))
	ctx, cancel := context.WithTimeout(p.Context(), 6*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh",
		append([]string{"-c", `TOOL_PID=$$ exec "$0" "$@"`, p.Tool}, args...)...)
	cmd.Dir, cmd.WaitDelay = home, time.Second
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "XDG_CACHE_HOME="+home,
		"TMPDIR="+home, "COUNTED="+p.Counted, fmt.Sprint("AT=", p.At),
		fmt.Sprint("SIGNAL=", int(p.Signal)))
	cmd.Env = append(cmd.Env, p.Env...)
	if p.Answers != "" {
		cmd.Stdin = openTerminal(p.T, p.Answers)
	}
	began := time.Now()
	out, _ := cmd.CombinedOutput() // the status tells
	s := Screen{string(out), cmd.ProcessState.ExitCode(), home}
	p.Logf("$ %s %s   (status %d, %.0f s)\n%s", filepath.Base(p.Tool), strings.Join(args, " "),
		s.Status, time.Since(began).Seconds(), out)
	must(p.T, ctx.Err())
	all, err := os.ReadFile(calls)
	must(p.T, err)
	p.Calls = slices.Collect(strings.Lines(string(all)))
	return s
}

// Want types a command line, which must end with this status, and print some texts.
func (p *Person) Want(status int, line string, texts ...string) Screen {
	p.Helper()
	s := p.Type(strings.Fields(line)...)
	if s.Status != status {
		p.Fatalf("%s: status %d, want %d", line, s.Status, status)
	}
	for _, text := range texts {
		if !s.Says(text) {
			p.Fatalf("%s does not say %q", line, text)
		}
	}
	return s
}

// Says tells whether the screen has some words, wherever its lines break.
func (s Screen) Says(words string) bool {
	return strings.Contains(strings.Join(strings.Fields(s.Text), " "), words)
}

var printedCommand = regexp.MustCompile(`(?m)(?:^ *(?:\$ )?|: )tikv-repair ([^;\n]*)`)

// Command returns the last command on the screen that has one of these names; "" if there is none.
func (s Screen) Command(names ...string) (line string) {
	for _, found := range printedCommand.FindAllStringSubmatch(s.Text, -1) {
		if slices.Contains(names, strings.Fields(found[1])[0]) {
			line = strings.ReplaceAll(found[1], "'", "")
		}
	}
	return line
}

// AskStatus returns the first next command of status. If that is check, it returns the repair that
// check prints.
func (p *Person) AskStatus(cluster string) string {
	p.Helper()
	_, next, _ := strings.Cut(p.Type("status", "--kube", cluster).Text, "Next\n")
	found := printedCommand.FindStringSubmatch(next)
	if found == nil {
		p.Fatal("status has no next command")
	}
	if words := strings.Fields(found[1]); words[0] == "check" {
		return p.Type(words...).Command("recover", "mend", "tombstone", "resume")
	}
	return found[1]
}

func openTerminal(t testing.TB, typed string) *os.File {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	must(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	must(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(terminal.Close(), keyboard.Close())) })
	_, err = keyboard.WriteString(typed)
	must(t, err)
	return terminal
}

// Describe returns what a repair must leave as it was: the spec of the cluster, the replicas of the
// StatefulSets, and that no object is one of the tool, or has its finalizer.
func (d TiDB) Describe(t testing.TB) string {
	resource := map[int]string{1: "tidbclusters.pingcap.com",
		2: "clusters.core.pingcap.com"}[d.Operator]
	var all struct {
		Items []struct {
			Kind     string
			Metadata struct {
				Name       string
				Finalizers []string
				Labels     map[string]string
			}
			Spec map[string]json.RawMessage
		}
	}
	must(t, json.Unmarshal([]byte(Kubectl(t, "", "get", "-n", d.Namespace, "-o=json",
		resource+",statefulsets,pods,configmaps")), &all))
	var text strings.Builder
	for _, o := range all.Items {
		switch {
		case strings.HasSuffix(o.Kind, "Cluster"):
			spec, err := json.Marshal(o.Spec)
			must(t, err)
			fmt.Fprintf(&text, "%s\n", spec)
		case o.Kind == "StatefulSet":
			fmt.Fprintf(&text, "%s: %s\n", o.Metadata.Name, o.Spec["replicas"])
		case strings.Contains(fmt.Sprint(o.Metadata), "tikv-repair"):
			fmt.Fprintln(&text, o.Kind, o.Metadata)
		}
	}
	return text.String()
}

// The texts at which the Role of the runbook can end.
const EntireRole, RoleToLook = "```", "# To repair."

// GrantRole gives the user "repair" the Role of the runbook, up to a text in it.
func GrantRole(t testing.TB, checkout, namespace, until string) {
	page, err := os.ReadFile(checkout + "/docs/runbooks/kubernetes.md")
	must(t, err)
	_, role, _ := strings.Cut(string(page), "```yaml\n")
	role, _, _ = strings.Cut(role, until)
	Kubectl(t, role+`
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: repair},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tikv-repair},
  subjects: [{kind: User, name: repair}]}`, "-n", namespace, "apply", "--validate=false", "-f", "-")
}
