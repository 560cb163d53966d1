package transport_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// standIn returns options whose ssh runs a script, and then a shell on this machine. calls returns
// the arguments of each run.
func standIn(t *testing.T, script string) (o transport.Options, calls func() []string) {
	ssh := filepath.Join(t.TempDir(), "ssh")
	self, err := os.Executable()
	must(t, err, os.WriteFile(ssh,
		[]byte("#!/bin/sh\necho \"$*\" >> $0.log\n"+script+"\nexec sh"), 0o755))
	o = transport.Options{Version: "v1", Rsh: ssh, Program: self, Logins: new(transport.Logins)}
	return o, func() []string {
		b, _ := os.ReadFile(ssh + ".log")
		return strings.Split(strings.TrimSpace(string(b)), "\n")
	}
}

func TestDirectoriesShareLogin(t *testing.T) {
	o, calls := standIn(t, `case $* in
*IdentitiesOnly=yes*BatchMode* | *BatchMode*IdentitiesOnly=yes*) why='Permission denied (password).' ;;
*BatchMode*) why='Too many authentication failures' ;;
esac
[ -z "$why" ] || { echo "$why" >&2; exit 255; }`)
	prompts := 0
	o.Rsh, o.Program = o.Rsh+" -o connecttimeout=99", ""
	o.Prompt = func() func() { prompts++; return func() {} }
	dir := t.TempDir()
	a, b, c := open(t, "h1:"+dir, o), open(t, "h1:"+dir+"/.", o), open(t, "h1:"+t.TempDir(), o)
	const want = "-T -x -o IdentitiesOnly=yes -o ClearAllForwardings=yes -o ForwardAgent=no " +
		"-o ServerAliveInterval=10 -o ServerAliveCountMax=13 -o connecttimeout=99 h1 sh"
	if got := calls(); len(got) != 3 || got[2] != want || prompts != 1 {
		t.Errorf("%d prompts, calls of ssh: %q", prompts, got)
	}
	if a.DirID != b.DirID || a.DirID == c.DirID {
		t.Errorf("ids %q, %q, %q", a.DirID, b.DirID, c.DirID)
	}
	// The end of one session leaves the others alone.
	a.Close()
	if _, err := call(t.Context(), b, "exit", ""); !transport.Unreachable(err) ||
		!strings.Contains(err.Error(), "out of memory") {
		t.Errorf("a far end that ends: %v", err)
	}
	in := strings.Repeat("12\x00\xff", 2<<20)
	if out, err := call(t.Context(), c, "echo", in); err != nil || out != in {
		t.Errorf("%d bytes, %v", len(out), err)
	}
}

func TestRelayOutlivesInterruption(t *testing.T) {
	o, _ := standIn(t, "")
	defer o.Logins.Close()
	ctx, cancel := context.WithCancel(t.Context())
	s := transport.NewSession(transport.Parse("h1:/data"), o)
	must(t, s.Open(ctx))
	defer s.Close()
	cancel()
	if _, err := call(t.Context(), s, "wait", ""); !errors.Is(err, errs.ErrPartial) {
		t.Error(err)
	}
}

func TestFailedLoginNamesCause(t *testing.T) {
	for script, want := range map[string]string{
		"echo This account is currently not available.; exit 1": "nologin",
		"exit 1": "nologin",
		"echo 'tidb@h1: Permission denied (publickey).' >&2; exit 255":            "authorized_keys",
		"echo Cannot execute command-line and remote command. >&2; exit 255":      "RemoteCommand=none",
		"echo 'ssh: connect to host h1 port 22: No route to host' >&2; exit 255;": "is unreachable",
	} {
		o, calls := standIn(t, script)
		for _, dir := range []string{"h1:/kv", "h1:/pd"} {
			err := transport.NewSession(transport.Parse(dir), o).Open(t.Context())
			text := fmt.Sprint(err, errs.Next(err))
			if !transport.Unreachable(err) || !strings.Contains(text, want) ||
				!strings.Contains(text, dir) || len(calls()) != 1 ||
				strings.Contains(text, "unreachable") != (want == "is unreachable") {
				t.Errorf("want %s: %s; calls of ssh: %q", want, text, calls())
			}
		}
	}
}

func TestOnlyListedErrorsMeanSilence(t *testing.T) {
	const connect, banner = "ssh: connect to host h1 port 22: ",
		"Connection timed out during banner exchange\nConnection to "
	const closed = "kex_exchange_identification: Connection closed by remote host"
	const jump = "channel 0: open failed: connect failed: %s\nstdio forwarding failed\n" + closed +
		"\nConnection closed by UNKNOWN port 65535"
	for isSilent, messages := range map[bool][]string{
		true: {connect + "Connection timed out", connect + "No route to host",
			connect + "Network is unreachable", "ssh: Could not resolve hostname h1: unknown",
			banner + "UNKNOWN port 65535 timed out", fmt.Sprintf(jump, "No route to host")},
		false: {connect + "Connection refused", closed, banner + "10.0.0.1 port 22 timed out",
			"System is booting up. Unprivileged users are not permitted to log in yet.",
			"Unable to negotiate with 10.0.0.1 port 22: no matching host key type found",
			fmt.Sprintf(jump, "Connection refused"), "a message of tomorrow", ""},
	} {
		for _, said := range messages {
			o, _ := standIn(t, "echo '"+said+"' >&2; exit 255")
			err := transport.NewSession(transport.Parse("h1:/kv"), o).Open(t.Context())
			if !transport.Unreachable(err) || transport.Refused(err) == isSilent {
				t.Errorf("%q: %v", said, err)
			}
		}
	}
}

func TestFarEndKeepsOnlyLostFilesOfRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	top := t.TempDir()
	t.Chdir(top)
	readable := map[string]bool{"lost+found/#1": true, "kv/lost+found/#2/3": true,
		"backup/4": true, "other/5": false}
	for name := range readable {
		must(t, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(name), 0o600))
	}
	must(t, os.Mkdir("kv/db", 0o755), os.Chown("kv/db", 2379, 2379), os.Chown("kv", 2379, 2379),
		os.Chmod(top, 0o755), os.Chmod("..", 0o755), os.Symlink("../../other", "kv/db/lost+found"),
		os.Symlink("../other/5", "backup/link"))
	readable["kv/db/lost+found/5"], readable["backup/link"] = false, false
	s := open(t, "h1:"+top+"/kv", transport.Options{Version: "v1", Rsh: hosts.Rsh,
		Folders: func(*transport.Session) []string { return []string{top + "/backup"} }})
	for range 2 { // each reader has its own offset
		for name, want := range readable {
			text, err := call(t.Context(), s, "read", top+"/"+name)
			if want && text != name || !want && !errors.Is(err, os.ErrPermission) {
				t.Errorf("read %s: %q, %v", name, text, err)
			}
			if _, err := call(t.Context(), s, "write", top+"/"+name); err == nil {
				t.Errorf("%s was written", name)
			}
		}
	}
}
