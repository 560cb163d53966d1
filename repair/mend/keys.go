// Package mend implements mend --key. It deletes the records of given keys that TiKV cannot use,
// such as a version without its value. Damaged files are the job of repair.Mend.
package mend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Command is the name of the command.
const Command region.Command = "mend"

// RawKeys in Args.Keys means all raw keys beside transactional data.
const RawKeys = "raw"

// Args are the arguments of mend --key.
type Args struct {
	Keys []string `json:"keys,omitempty"` // user keys, in upper-case hex
}

func init() { region.Define[Args](Command) }

// Absolute implements region.Arguments. Args has no paths to make absolute.
func (a Args) Absolute() region.Arguments { return a }

// Plan implements region.Arguments. It plans the deletion of the broken records at the keys, and of
// RawKV pairs there that are beside transactional data. It lists the losses in e.Result.
func (a Args) Plan(e *region.Edits) (changes bool, err error) {
	// With Collected, old versions whose values GC has deleted count as broken, too.
	h := &heal.Healing{Store: e.Store, Collected: true}
	// A changed region with peers on other stores is a problem, because its replicas will differ.
	changed := func(r scan.Region) { e.MultiStore(r.State.Region.Peers) }
	keys := slices.DeleteFunc(slices.Clone(a.Keys), func(k string) bool { return k == RawKeys })
	var lost []problem.Problem
	if len(keys) > 0 {
		const lastReplica = false // another store may decide a lock that this one cannot
		if err := h.FindBroken(keys, lastReplica); err != nil {
			return false, err
		}
		skipNoRegion := func(uint64) bool { return false }
		versions, err := h.DropBroken(skipNoRegion, changed)
		if err != nil {
			return false, err
		}
		lost = h.BadRecords()
		if versions != nil {
			lost = append(lost, versions)
		}
	}
	if slices.Contains(a.Keys, RawKeys) {
		keys = nil // DropRaw then deletes all raw keys
	}
	raw, err := h.DropRaw(keys, changed)
	if raw != nil {
		lost = append(lost, raw)
	}
	e.Result.Lost, e.Result.Locks, e.Result.Restored = problem.Describe(lost), h.Locks, h.Restored
	return h.Broken() > 0 || h.Restored > 0 || raw != nil, err
}
