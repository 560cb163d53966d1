package rewrite

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LockEdit holds the records that resolve the locks of a store. There can be millions of locks, so
// the records are in spools: lists that move to disk when they grow. DecideLocks or DecideLocksBy
// fills it.
type LockEdit struct {
	Rows   int64 // deleted default-CF rows
	counts tallies
	Lines  []LockLine
	// PartialCommits are the commit_ts of the committed locks whose transaction lacks a key.
	PartialCommits []mvcc.TS
	// lineIndex has the index in Lines for each decision and reason. count maintains both.
	lineIndex map[LockLine]int
	// spools has the new records, by column family.
	spools  map[string]*rocks.Spool
	spill   rocks.Spill    // the directory and the memory limit of the spools
	last    []byte         // the last key that was added to the lock column family
	rowsAtT *scan.RowProbe // tells whether a committed lock adds a row, or only changes one
}

// maxLockLines is the maximum number of reasons that a preview lists.
const maxLockLines = 1000

func (w *Rewriter) newLockEdit() *LockEdit {
	s := w.store
	e := &LockEdit{lineIndex: map[LockLine]int{}, spools: map[string]*rocks.Spool{},
		spill: s.Spill(), rowsAtT: s.NewRowProbe(w.options.T),
		counts: tallies{spans: w.options.Served}}
	for _, cf := range []string{scan.CFLock, scan.CFWrite, scan.CFDefault} {
		e.spools[cf] = rocks.NewSpool(s.FS, e.spill, "locks-"+cf)
	}
	return e
}

// LockLine sums up the locks that share one decision.
type LockLine struct {
	Decision string `json:"decision"`
	Reason   string `json:"reason"`
	Locks    int64  `json:"locks"`
}

// DecideLocks decides every lock and adds the resulting records to the effect. If the transaction
// of a lock committed at or before T, its value must exist.
func (w *Rewriter) DecideLocks(e *Effect) ([]problem.Problem, error) {
	const checksValues = true
	return w.editLocks(e, checksValues, func(add lockFunc) ([]problem.Problem, error) {
		return w.store.DecideLocks(w.options.T, add)
	})
}

// DecideLocksBy is DecideLocks with verdicts from the evidence of all stores. It checks no values.
func (w *Rewriter) DecideLocksBy(e *Effect, verdicts []txn.TxnVerdict) ([]problem.Problem, error) {
	const checksValues = false
	return w.editLocks(e, checksValues, func(add lockFunc) ([]problem.Problem, error) {
		return w.store.DecideLocksBy(w.options.T, verdicts, add)
	})
}

type lockFunc = func(txn.LockDecision) error

// editLocks sets e.Locks to the result of the decisions that decide makes.
func (w *Rewriter) editLocks(e *Effect, checksValues bool,
	decide func(add lockFunc) ([]problem.Problem, error)) ([]problem.Problem, error) {
	e.Locks = w.newLockEdit()
	defer e.Locks.counts.addTo(e)
	values := w.newValueChecker(scan.SpanOf(nil, nil).End, e)
	ps, err := decide(func(d txn.LockDecision) error {
		row := mvcc.LockKey(d.UserKey)
		e.NoteChanged(row)
		if d.Lock.NeedsDefault() && checksValues && d.Act == txn.Commit {
			if err := values.check(row, d.Lock.StartTS); err != nil {
				return err
			}
		}
		return e.Locks.add(d)
	})
	return ps, cmp.Or(err, values.in.Close(), e.Locks.rowsAtT.Close())
}

// add turns the decision about one lock into new records. Decisions must come in key order. It
// always deletes the lock. If the transaction has committed by T, it adds the write record.
// Otherwise it also deletes the lock's long value: see ownsDefaultRow.
//
// An undecided lock is treated like one that has not committed. The operator must accept that as a
// problem. A shared lock has one decision for each holder. No holder has data, so add deletes the
// entire record, once.
func (e *LockEdit) add(d txn.LockDecision) error {
	e.count(d)
	if key := mvcc.LockKey(d.UserKey); !bytes.Equal(key, e.last) {
		e.last = key
		if err := e.addRecord(scan.CFLock, ikey.Key{User: key, Kind: ikey.KindDelete},
			nil); err != nil {
			return err
		}
	}
	t := e.counts.of(e.last)
	switch {
	case d.Act == txn.Commit:
		t.LocksCommitted++
		n := len(e.PartialCommits)
		if d.LacksKey && (n == 0 || e.PartialCommits[n-1] != d.CommitTS) {
			e.PartialCommits = append(e.PartialCommits, d.CommitTS)
		}
		if err := e.countRowOfLock(&t.Tally, e.last, d.Record()); err != nil {
			return err
		}
		return e.addRecord(scan.CFWrite, ikey.Key{User: mvcc.DataKey(d.UserKey, d.CommitTS),
			Kind: ikey.KindPut}, d.Record().Append(nil))
	case ownsDefaultRow(d):
		e.Rows++
		t.LocksRemoved++
		return e.addRecord(scan.CFDefault, ikey.Key{User: mvcc.DataKey(d.UserKey, d.Lock.StartTS),
			Kind: ikey.KindDelete}, nil)
	}
	t.LocksRemoved++
	return nil
}

// countRowOfLock counts the row that a committed lock adds or deletes. Clients see that change
// before the rewind, too.
func (e *LockEdit) countRowOfLock(t *Tally, row []byte, write mvcc.Write) error {
	if write.Type != mvcc.WritePut && write.Type != mvcc.WriteDelete {
		return nil
	}
	existed, err := e.rowsAtT.Exists(row)
	added := int64(replicastate.Btoi(write.Type == mvcc.WritePut) - replicastate.Btoi(existed))
	t.RowsOfLocks += added
	t.RowsNow += added
	t.IndexAtT += added * countIfIndex(row)
	t.IndexNow += added * countIfIndex(row)
	return err
}

func (e *LockEdit) addRecord(cf string, k ikey.Key, value []byte) error {
	s := e.spools[cf]
	s.Add(k, value)
	// The keys come in order, so nothing has to be merged later, and small files are as fast.
	if e.spill.Dir != "" && s.Used() > e.spill.Limit/32 {
		return s.Flush()
	}
	return nil
}

// count counts the lock under its reason, or under "other reasons" if there are too many.
func (e *LockEdit) count(d txn.LockDecision) {
	k := LockLine{Decision: string(d.Act), Reason: d.Reason}
	i, ok := e.lineIndex[k]
	if !ok && len(e.Lines) >= maxLockLines {
		k.Reason = "other reasons"
		i, ok = e.lineIndex[k]
	}
	if !ok {
		i = len(e.Lines)
		e.lineIndex[k] = i
		e.Lines = append(e.Lines, k)
	}
	e.Lines[i].Locks++
}

// ownsDefaultRow tells whether the long value of a lock, its default-CF row, is deleted with the
// lock. For a decided lock, d.DefaultRow says so; it is false if a committed version uses the same
// value. For an undecided lock, d.DefaultRow is never set. add deletes that lock all the same, so
// its long value is deleted, too.
func ownsDefaultRow(d txn.LockDecision) bool {
	undecidedWithValue := d.Act == txn.Undecided && d.Lock.NeedsDefault() && !d.Shared
	return d.DefaultRow || undecidedWithValue
}
