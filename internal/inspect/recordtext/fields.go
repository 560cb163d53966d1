// Package recordtext words the records of a store and the entries of a raft log as lines of text.
// The commands scan and raft-log stream these lines from the host of the store.
package recordtext

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// ValueShown is how many digits of a value fit into a table.
const ValueShown = 128

// ShortenHex shortens a value in hex for a table.
func ShortenHex(hex string) string {
	if len(hex) <= ValueShown {
		return hex
	}
	return hex[:ValueShown] + "…"
}

func ValueOfWrite(w describe.WriteView) string {
	switch {
	case w.ShortValue != nil:
		return ShortenHex(*w.ShortValue)
	case w.ValueMissing:
		return "MISSING"
	case w.Type == "put":
		return "(default)"
	}
	return ""
}

// words collects the parts of a line.
type words []string

func (w *words) add(format string, args ...any) { *w = append(*w, fmt.Sprintf(format, args...)) }

func (w *words) addIf(ok bool, format string, args ...any) {
	if ok {
		w.add(format, args...)
	}
}

// addKey adds a decoded key, which may be nil, and the name of its table.
func (w *words) addKey(k *mvcc.KeyInfo) {
	if k != nil {
		w.add("(%s)", k)
		w.addIf(k.Table != "", "%s", k.SQLName())
	}
}

// DetailsOfWrite lists the optional fields of a write record, for the column "more".
func DetailsOfWrite(w describe.WriteView) string {
	var m words
	m.addIf(w.Error != "", "DOES NOT DECODE: %s: %s", w.Error, w.Raw)
	m.addIf(w.Protected, "protected")
	m.addIf(w.OverlappedRollback, "overlapped rollback")
	if w.GCFence != nil {
		m.add("gc_fence %s %s", *w.GCFence, w.GCFenceTime)
	}
	if w.LastChangeTS != nil {
		m.add("last change %s", lastChange(*w.LastChangeTS))
	}
	m.addIf(w.TxnSource != 0, "txn source %d", w.TxnSource)
	m.addIf(w.Unknown != "", "unknown fields %s", w.Unknown)
	return strings.Join(m, ", ")
}

func lastChange(ts mvcc.TS) string {
	if ts == 0 {
		return "none"
	}
	return ts.String()
}

func DetailsOfLock(l describe.LockView) string {
	var m words
	m.addIf(l.Error != "", "DOES NOT DECODE: %s: %s", l.Error, l.Raw)
	m.addIf(l.Shared, "shared")
	m.addIf(l.IsPrimary, "primary")
	m.addIf(l.ForUpdateTS != 0, "for_update_ts %s", l.ForUpdateTS)
	m.addIf(l.MinCommitTS != 0, "min_commit_ts %s", l.MinCommitTS)
	m.addIf(l.AsyncCommit, "async commit")
	m.addIf(len(l.Secondaries) > 0, "%d secondaries", len(l.Secondaries))
	m.addIf(l.ValueMissing, "value MISSING")
	if l.ShortValue != nil {
		m.add("value %s", ShortenHex(*l.ShortValue))
	}
	m.addIf(l.Unknown != "", "unknown fields %s", l.Unknown)
	return strings.Join(m, ", ")
}

func DetailsOfValue(v describe.ValueView) string {
	var m words
	m.addIf(v.Error != "", "CANNOT BE READ: %s", v.Error)
	m.addIf(v.InTitan, "in Titan")
	m.addIf(v.Deleted, "deleted")
	m.addIf(v.ExpireUnix != 0, "expires at %d", v.ExpireUnix)
	return strings.Join(m, ", ")
}
