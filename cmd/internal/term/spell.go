package term

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/kinds"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file makes suggested commands ready to paste. To spell a command is to write its directories
// as HOST:DIR, and to add the flags by which this run reaches the hosts.

// hostFlags say how hosts are reached. Suggested commands repeat them.
var hostFlags = slices.Concat([]string{"rsh", "remote-path"}, kinds.Flags(), []string{"without"})

// NamesDeployment tells whether a command takes its directories from --tiup or --kube.
func NamesDeployment(cmd *cobra.Command) bool { return kinds.IsNamed(cmd.Flags().Changed) }

// SetHostFlag gives one of the hostFlags another value, for all commands that the run prints.
func (a *App) SetHostFlag(f hint.Flag) error {
	a.Args = slices.Clone(a.Args)
	for i, arg := range a.Args {
		if strings.HasPrefix(arg, "--"+f.Name+"=") {
			a.Args[i] = "--" + f.Name + "=" + f.Value
		} else if i > 0 && a.Args[i-1] == "--"+f.Name {
			a.Args[i] = f.Value
		}
	}
	return a.Hosts.globalFlags.Set(f.Name, f.Value)
}

// carriedFlags returns the hostFlags that the operator has set, as arguments for a suggested
// command.
func (h *Hosts) carriedFlags() (args []hint.Arg) {
	if h.origin != nil { // this is a far end, and the control host has sent the flags
		return h.origin.Carried
	}
	for _, name := range hostFlags {
		if f := h.globalFlags.Lookup(name); f != nil && f.Changed {
			args = append(args, hint.Args("--"+name+" %s", f.Value.String())...)
		}
	}
	return args
}

// ownFlags are not passed on to a suggested command. They are about the output of one run, or the
// suggestion decides them itself.
var ownFlags = []string{"json", "html", "quiet", "verbose", "progress", "log-file", "pd", "for",
	"checksums"}

// TypedFor returns the typed flags that a suggestion of another command should repeat. These are
// the flags that this command accepts too, except for omitted, ownFlags and hostFlags. Spell adds
// the hostFlags.
func (a *App) TypedFor(command string, omitted ...string) (args []hint.Arg) {
	other, _, err := a.Root.Find([]string{command})
	if err != nil {
		return nil
	}
	omitted = slices.Concat(omitted, ownFlags, hostFlags)
	for _, f := range a.Typed() {
		if other.Flag(f.Name) != nil && !slices.Contains(omitted, f.Name) {
			args = append(args, hint.FlagArgs(f)...)
		}
	}
	return args
}

// Typed returns the flags of this run. Paths of this machine are absolute, so that the flags mean
// the same in any working directory.
func (a *App) Typed() (flags []hint.Flag) {
	for _, f := range a.Hosts.commandLineFlags {
		switch {
		case f.value == "": // as if the flag were not there
		// Keep only the name of a flag whose value is secret, and of a switch that is on.
		// NoOptDefVal is "true" for a switch, and "" for a flag that needs a value. A switch that
		// is off is dropped.
		case f.Name == hint.SecretFlag, f.value == f.NoOptDefVal:
			flags = append(flags, hint.Flag{Name: f.Name})
		case f.NoOptDefVal == "":
			flags = append(flags, hint.Flag{Name: f.Name, Value: a.absoluteValue(f)})
		}
	}
	return flags
}

// absoluteValue returns the value of a flag. If that names a file of this machine, it is an
// absolute path.
func (a *App) absoluteValue(f typedFlag) string {
	// Two kinds of flag can name a local path: a path on the host of a store, if all stores are
	// local, and a place (DIR or HOST:DIR). The value changes only if that path exists here.
	mayBeHere := f.isPathOnStoreHost() && !a.Hosts.hasRemoteStore
	switch f.Value.(type) {
	case *Places, *OnePlace:
		mayBeHere = true
	}
	if !mayBeHere {
		return f.value
	}
	path, err := fsys.Abs(f.value)
	if here, _ := fsys.Exists(a.disk, path); err != nil || !here {
		return f.value
	}
	return path
}

// Spell returns a message whose commands work on the control host: with HOST:DIR and the hostFlags.
// For example, in a run with --rsh myssh, "undo /data" for a store on host1 becomes "undo --rsh
// myssh host1:/data".
func (a *App) Spell(t hint.Message) hint.Message {
	carried := a.Hosts.carriedFlags()
	isRemote := func(dir string) bool { return transport.Parse(dir).Remote() }
	return t.MapDirs(a.Locate).MapCommands(func(c hint.Command) hint.Command {
		reachesHost := c.HasPlaceholder() || slices.ContainsFunc(c.Dirs(), isRemote)
		if len(carried) == 0 || !reachesHost || slices.Contains(c, carried[0]) {
			return c
		}
		if a.Hosts.Shorten == nil {
			return c.With(carried)
		}
		return a.Hosts.Shorten(c.With(carried)) // it drops the arguments that the hostFlags imply
	})
}
