package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// completeValues calls registerValues only if a shell asks for completions. It would slow down each
// start, and cobra keeps the registered flags until the process ends.
func completeValues(root *cobra.Command) {
	begin := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Name() == cobra.ShellCompRequestCmd {
			registerValues(root)
		}
		return begin(cmd, args)
	}
}

// registerValues tells the shell which values some flags can have.
func registerValues(root *cobra.Command) {
	values := map[string]cobra.CompletionFunc{
		"force":    fixedCompletions(problem.Names()...),
		"cf":       fixedCompletions("default", "lock", "write", "raft"),
		"progress": fixedCompletions("bar", "plain", "json", "none"),
		"plan-id": func(_ *cobra.Command, dirs []string, _ string) ([]cobra.Completion,
			cobra.ShellCompDirective) {
			return repairIDs(dirs), cobra.ShellCompDirectiveNoFileComp
		},
	}
	for _, cmd := range append(root.Commands(), root) {
		for name, f := range values {
			if cmd.LocalFlags().Lookup(name) == nil {
				continue
			}
			if err := cmd.RegisterFlagCompletionFunc(name, f); err != nil {
				panic(err) // the flag exists, and has no other function
			}
		}
	}
}

func fixedCompletions(values ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
}

// repairIDs lists the repairs of the data directories on the command line.
func repairIDs(dirs []string) []string {
	var ids []string
	for _, dir := range dirs {
		// The shell has no place for an error: it then offers nothing.
		repairs, _ := undo.Status(fsys.NewOS(), dir, undo.Brief)
		for _, b := range repairs {
			ids = append(ids, b.RepairID)
		}
	}
	return ids
}
