package faults

import (
	"slices"
	"strings"
)

// After the prefix "large:", a seed has its usual outage, but each long value fills many blocks,
// and a tenth of the program's memory. So the logs spill, and threads wait for each other's memory.

const (
	largePrefix = "large:"
	// largeValue is the least size of such a value. A block has 4 KiB.
	largeValue = 48 << 10
)

// enlarge repeats each long value of a hot row, if the life has large rows. It draws no random
// number.
func (l *life) enlarge(writes []rowWrite) []rowWrite {
	writes = slices.Clone(writes)
	for i, w := range writes {
		if l.age.largeRows && len(w.value) > longestShortValue && slices.Contains(l.hot, w.row) {
			writes[i].value = strings.Repeat(w.value, largeValue/len(w.value)+1)
		}
	}
	return writes
}

// limitFlags returns the threads and the memory of the program. A run that is killed at a certain
// write has one thread, so that its seed always leaves the same files.
func (l *life) limitFlags(isKilled bool) []string {
	switch {
	case !l.age.largeRows:
		return []string{"--threads=1"}
	case isKilled:
		return []string{"--threads=1", "--memory=512KiB"}
	}
	return []string{"--threads=4", "--memory=512KiB"}
}
