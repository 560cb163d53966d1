package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// After an interrupted repair, status prints the command that continues it, such as "recover
// --failed-stores 4,5 --pd PD-DIR DIR1 DIR2". This file rebuilds that command from the undo files:
// from the plan, and from the flags that the operator typed (Typed).

// recoverOrResetCommand returns recover or reset, with the flags that repeat the operator's
// decisions. With other decisions, the command would not count as the same repair.
func (r *clusterRepair) recoverOrResetCommand(pds, stores []string) hint.Message {
	words := hint.Args("recover")
	if strings.HasPrefix(r.RepairID, "reset-") {
		words = hint.Args("reset")
	} else if r.Plan.Quick { // without it, the command can meet damage that the plan does not know
		words = hint.Args("recover --quick")
	}
	words = append(words, hint.FlagArgs(r.listDecisions()...)...)
	if r.Plan.Consistent {
		words = append(words, hint.Args("--to-ts consistent")...)
	} else if r.ToTS != 0 {
		words = append(words, hint.Args("--to-ts %s", r.ToTS)...)
	}
	if len(r.Plan.Forced) > 0 {
		words = append(words, hint.Args("--force=%s", strings.Join(r.Plan.Forced, ","))...)
	}
	return hint.Say("`%s %s %D`", words, hint.PDFlags(pds), stores)
}

// listDecisions returns the flags that repeat the decisions of r.Plan about stores and regions.
func (r *clusterRepair) listDecisions() (flags []hint.Flag) {
	add := func(name, format string, args ...any) {
		flags = append(flags, hint.Flag{Name: name, Value: fmt.Sprintf(format, args...)})
	}
	if r.hasJournal(func(j dirJournal) bool { return j.RaftLost }) {
		add("raft-lost", "")
	}
	if len(r.Plan.Failed) > 0 {
		add("failed-stores", "%s", strings.ReplaceAll(humanize.IDs(r.Plan.Failed), " ", ""))
	}
	for _, h := range r.Plan.ByHand {
		switch h.What {
		case "winner":
			add("winner", "%d=%d", h.Region, h.Store)
		case "tombstone":
			add("tombstone", "%d@%d", h.Region, h.Store)
		default:
			add("recreate", "%d", h.Region)
		}
	}
	return flags
}

// The undo files come from hosts that are not trusted, so status prints only the commands and flags
// that are listed here. None of them runs another program, or answers a prompt.
//
// Each list of flags extends the one before it.
var (
	// storeFlags tell any command where the files of a store are, and how to read them.
	storeFlags = []string{"wal-dir", "raft-dir", "raft-wal-dir", "titan-dir", "config",
		"master-key-file", hint.SecretFlag, "memory", "threads"}
	// applyFlags are those of the command apply.
	applyFlags = slices.Concat(storeFlags, []string{"look-in"})
	// clusterFlags are those of recover and reset, without the decisions that their plan has. The
	// plan is more exact: a typed T or address can have another meaning later.
	clusterFlags = slices.Concat(applyFlags,
		[]string{"safe-point", "tiflash-stores", "alloc-id", "store-id", "cluster-id"})
	// allFlags also has those of the oneStoreCommands.
	allFlags = slices.Concat(clusterFlags, []string{"force", "pd", "raft-lost", "other-replicas",
		"other-store", "key", "regions", "all", "keep-history", "from", "to-index", "peer"})

	oneStoreCommands = []string{agent.CommandMend, "tombstone", "set-peers", "cut-tail",
		"apply-tail"}
)

// Repeatable returns those flags of a command that its undo files keep. The result is not nil.
func Repeatable(typed []hint.Flag) []hint.Flag {
	return slices.DeleteFunc(append([]hint.Flag{}, typed...),
		func(f hint.Flag) bool { return !slices.Contains(allFlags, f.Name) })
}

// withTypedFlags inserts the flags that the operator typed for the repair into the command of t. It
// takes only the flags in names.
func (r *clusterRepair) withTypedFlags(names []string, t hint.Message) hint.Message {
	// apply can run separately for each store, with paths that fit only that store.
	if r.Command == agent.CommandApply && !r.hasSameFlagsEverywhere() {
		return t
	}
	var flags []hint.Arg
	for _, f := range r.Typed {
		if slices.Contains(names, f.Name) {
			flags = append(flags, hint.FlagArgs(f)...)
		}
	}
	return t.With(flags)
}

// hasSameFlagsEverywhere tells whether each directory has a journal of the repair, and all stores
// have recorded the same flags.
func (r *clusterRepair) hasSameFlagsEverywhere() bool {
	differs := func(j dirJournal) bool { return j.isStore() && !slices.Equal(j.Typed, r.Typed) }
	return !r.hasJournal(differs) && len(r.journals) >= len(r.dirs)
}
