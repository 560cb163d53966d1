package recommend

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// This file builds the command lines and the lists that check suggests.

// command returns a command line with those flags of check that the command has, too.
func (c *recommender) command(name string, flags []hint.Arg, dirs []string) hint.Message {
	return hint.Say("`"+name+" %s %s %D`", flags, c.FlagsSharedWith(name), dirs)
}

// fillInDirs replaces placeholders such as DIR in next, the advice of a problem. dir is the
// directory that has the problem. It is "" for a problem between several directories.
func (c *recommender) fillInDirs(next hint.Message, dir string) hint.Message {
	if dir != "" {
		next = next.In(dir)
	}
	if c.recovery != nil { // otherwise check may have seen only a part of the cluster
		next = next.InCluster(c.usableDirs(), c.PDDirs)
	}
	return next
}

// listFlagArgs returns a flag with a list of values; nil if there are none.
func listFlagArgs(flag string, values []string) []hint.Arg {
	if len(values) == 0 {
		return nil
	}
	return hint.Args(flag+" %s", strings.Join(values, ","))
}

// FormatIDs returns the ids sorted, each once.
func FormatIDs(ids []uint64) (out []string) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		out = append(out, fmt.Sprint(id))
	}
	return out
}

// Share returns "2 of 3 stores" or "all 3 stores". If total is 1, it returns single, such
// as "this store".
func Share(n, total int, single, many string) string {
	switch {
	case total == 1:
		return single
	case n == total:
		return fmt.Sprintf("all %d %s", n, many)
	}
	return fmt.Sprintf("%d of %d %s", n, total, many)
}

// SomeDirs names the first directories of a list.
func SomeDirs(dirs []string) string {
	if len(dirs) > 2 {
		return humanize.List(dirs, 1)
	}
	return strings.Join(dirs, ", ")
}
