package tiup

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file talks to systemd. It runs on the host of a server.

// unit names a server in systemd.
type unit struct {
	Name string
	User bool // of systemctl --user
}

// readState asks the systemd of this machine. If there is none, nothing is active or enabled.
func (u unit) readState(ctx context.Context) (s deploy.Unit) {
	args := []string{"show", "--property=ActiveState,UnitFileState", u.Name}
	if u.User {
		args = append(args, "--user")
	}
	out, _ := exec.CommandContext(ctx, "systemctl", args...).Output()
	for line := range strings.FieldsSeq(string(out)) {
		switch line {
		case "ActiveState=active", "ActiveState=reloading", "ActiveState=deactivating":
			s.Active, s.Runs = true, true
		case "ActiveState=activating":
			s.Active = true
		case "UnitFileState=enabled":
			s.Enabled = true
		case "UnitFileState=disabled":
			s.Disabled = true
		}
	}
	s.MayKill = (s.Active || s.Enabled) && runSystemctl(ctx, u.User, "--version") == nil
	return s
}

// hostUnits are some units of one host.
type hostUnits struct {
	Names []string
	User  bool // of systemctl --user
}

// The calls of systemctl that end units at once. The first one keeps systemd from restarting them.
// The second fails for a unit that has ended already, and the third waits for all.
const (
	disableUnits = "disable --now --no-block"
	killUnits    = "kill -s KILL"
	awaitUnits   = "stop"
)

// kill disables the units, and returns when their processes have ended.
func (h hostUnits) kill(ctx context.Context) error {
	if err := runSystemctl(ctx, h.User, disableUnits, h.Names...); err != nil {
		return err
	}
	_ = runSystemctl(ctx, h.User, killUnits, h.Names...)
	return runSystemctl(ctx, h.User, awaitUnits, h.Names...)
}

// killScript returns the line of shell that does the same as kill.
func (h hostUnits) killScript() string {
	call := func(action string) string {
		if h.User {
			return "systemctl --user " + action + " $@"
		}
		return "sudo systemctl " + action + " $@"
	}
	return "set -- " + strings.Join(h.Names, " ") + "; " + call(disableUnits) + " && { " +
		call(killUnits) + "; " + call(awaitUnits) + "; }"
}

// runSystemctl runs systemctl with the right to change units. It never asks for a password.
func runSystemctl(ctx context.Context, userUnits bool, action string, units ...string) error {
	words := slices.Concat([]string{"systemctl"}, strings.Fields(action), units)
	if userUnits {
		words = append(words, "--user")
	} else if os.Geteuid() != 0 {
		words = slices.Insert(words, 0, "sudo", "-n")
	}
	out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput()
	if err == nil || ctx.Err() != nil {
		return errs.Interrupted(ctx)
	}
	return &errs.Error{Class: errs.ErrIO, Op: "run", Path: strings.Join(words, " "),
		Reason: lastError(out), Err: err,
		Advice: hint.Words("fix the failure of this command on that host, " +
			"and run tikv-repair again")}
}
