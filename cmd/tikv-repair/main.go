// Command tikv-repair repairs stopped TiKV stores.
//
// This package has the commands that write, most in a file of their name; release is in apply.go,
// reset in recover.go, discard in undofiles.go, and the edits of one region in hand.go.
// deployment.go wraps them for --tiup and --kube, state.go refuses commands during an unfinished
// repair. Package readcmd has the commands that read.
package main

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// Stamped by -ldflags "-X main.version=… -X main.revision=…".
var (
	version  string
	revision = "unknown"
)

// After "go install", only Go's own notes in the binary name the version.
func init() {
	if info, ok := debug.ReadBuildInfo(); ok && version == "" {
		version = cmp.Or(info.Main.Version, "unknown")
		revision = cmp.Or(findRevision(info), revision)
	}
}

func main() { os.Exit(Main()) }

// Main runs the tool on the machine that it is on, and returns the exit status.
func Main() int { return term.Main(version, addCommands) }

// app is one run of the command line, for the commands that write.
type app struct {
	*readcmd.App
	deployed *ops.Cluster // nil without --tiup and --kube
	// checkBeforeStop is set by the PreRunE of some commands: see precheck.go.
	checkBeforeStop func() error
	// permanentLoss is the part of earlier repairs that a new one must respect. refuseIfMixed
	// sets it.
	permanentLoss *loss.Summary
}

// addCommands lists the commands in the order in which an operator needs them.
func addCommands(c *term.App) {
	a := &app{App: readcmd.New(c)}
	addDeploymentFlags(a.Root.PersistentFlags())
	check, dump, looks := a.Commands()
	outage := []*cobra.Command{check, a.WithHTML(a.recoverCmd()), a.resumeCmd(),
		a.undoFilesCmd("undo", "Undo this repair?", a.runUndo),
		a.undoFilesCmd("discard", "Delete these undo files permanently?", a.runDiscard), dump}
	a.AddGroups(
		term.Group{Title: "In an outage", Commands: outage},
		term.Group{Title: "Inspect (read-only)", Commands: append(looks, a.statusCmd())},
		term.Group{Title: "Other repairs", Commands: []*cobra.Command{
			a.WithHTML(a.resetCmd()), a.mendCmd(), a.cleanCmd()}},
		term.Group{Title: "Get the rows of a rewind back", Commands: []*cobra.Command{
			a.DeletedRowsCmd(), a.reenterCmd()}},
		term.Group{Title: "Repair a fleet step by step", Commands: []*cobra.Command{
			a.WithHTML(a.collectCmd()), a.WithHTML(a.planCmd()), a.applyCmd(),
			a.WithHTML(a.verifyCmd()), a.releaseCmd(),
		}},
		term.Group{Title: "One region by hand", Commands: []*cobra.Command{
			a.applyTailCmd(), a.cutTailCmd(), a.tombstoneCmd(), a.setPeersCmd(),
		}},
	)
	for _, cmd := range a.Root.Commands() {
		a.addDeploymentSupport(cmd)
	}
	a.Root.RunE = a.printStartScreen
	a.Root.AddCommand(a.versionCmd())
	a.Root.InitDefaultHelpCmd()
	completeValues(a.Root)
}
