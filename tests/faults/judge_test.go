package faults

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// judge returns an error unless a cluster serves the records of the truth.
func (t *truth) judge(w *world) error {
	got, err := w.served()
	if err != nil {
		return err
	}
	resolved := t.resolved(got)
	wrong := slices.DeleteFunc(differing(t.records, got), func(at slot) bool {
		value, present := got[at]
		return t.proposed[write{at, value, present}] || resolved[at]
	})
	if len(wrong) == 0 {
		return nil
	}
	return fmt.Errorf("%d records are wrong: %v is %.40X, want %.40X", len(wrong), wrong[0],
		got[wrong[0]], t.records[wrong[0]])
}

// resolved returns the locks that have become versions, and these versions. A client does the same
// with the lock of a committed transaction.
func (t *truth) resolved(got map[slot]string) map[slot]bool {
	commits := map[mvcc.TS]mvcc.TS{}
	for at, value := range t.records {
		_, commit, _ := mvcc.SplitLogKey([]byte(at.key))
		if w, err := mvcc.ParseWrite([]byte(value)); at.cf == scan.CFWrite && err == nil &&
			w.Type != mvcc.WriteRollback {
			commits[w.StartTS] = commit
		}
	}
	out := map[slot]bool{}
	for at, value := range got {
		if _, old := t.records[at]; old || at.cf != scan.CFWrite {
			continue
		}
		row, commit, _ := mvcc.SplitLogKey([]byte(at.key))
		lock := slot{scan.CFLock, string(row)}
		locks, _, bad := mvcc.ParseLocks([]byte(t.records[lock]))
		w, err := mvcc.ParseWrite([]byte(value))
		if _, locked := got[lock]; locked || bad != nil || err != nil || len(locks) != 1 {
			continue
		}
		if l := locks[0]; l.StartTS == w.StartTS && bytes.Equal(l.ShortValue, w.ShortValue) &&
			(commits[w.StartTS] == commit || commits[w.StartTS] == 0 && l.AsyncCommit) {
			out[at], out[lock] = true, true
		}
	}
	return out
}
