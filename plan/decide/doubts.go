package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/loss"
)

// This file finds the keys that may lack their last writes after the repair. For example, two of
// three stores are lost, and the kept replica ends at 10:00. The lost stores may have committed
// more. A table that was being written then is possibly lost (FatePossible). A silent table gets
// the milder FateIdle.
//
// A piece x is a key range. x.p is the replica that serves it after the repair, and x.g is the
// region of that replica. If x.claim is nil, the piece has no replica. lastTS() is the T of a
// rewind, or MaxTS without a rewind.

// doubt is a part of a piece that may lack the writes after Since. The loss statement and the
// verdict on transactions are made from the same doubts, so they cannot contradict each other.
type doubt struct {
	loss.Finding
	// x is the piece that has the keys, and table their table; 0: none, or several.
	x      *piece
	table  int64
	entire bool // the part is the entire piece, with all its tables
	// written: the keys themselves show recent writes, not only other regions of their table.
	written bool
	// importing: the rows that may be missing are ingested ones, with timestamps of any age.
	importing bool
}

// doubtFinder gathers the doubts of one plan. Keys without a finding count as proven complete, so
// every doubt has to end up here.
type doubtFinder struct {
	*review
	// time.At(key) tells where the history of a piece ends; nil if nothing is missing at its end.
	// Up to Proven, the piece has each committed write, at least as a lock. Up to Decided, it has
	// the commit records, too.
	time *consistent.Time
	// catalog cuts a piece into its tables.
	catalog *loss.Catalog
	// all grows with each method whose name begins with add.
	all []doubt
}

// findDoubts returns all doubts. They have three sources: logs that may end too early, committed
// entries that are lost, and locks whose commit record may be lost. It omits doubts about writes
// after T, which the rewind would delete anyway.
func (rv *review) findDoubts(t *consistent.Time) []doubt {
	d := &doubtFinder{review: rv, time: t, catalog: rv.Catalog()}
	for i := range rv.keys.pieces {
		if x := &rv.keys.pieces[i]; x.claim != nil {
			d.addUnprovenLogEnd(x)
			d.addLostEntries(x)
		}
	}
	if len(d.all)+len(rv.notes.losses) == 0 {
		return nil
	}
	d.addOpenLocks()
	written := d.writtenTables()
	for i := range d.all {
		// A table may be silent in this piece, but busy in another region. Its next write can have
		// come to this piece, so these keys are possibly lost after all. The doubt then begins at
		// most one minute (Window) before the replica stopped receiving entries.
		if p := &d.all[i]; p.Fate == plan.FateIdle && written[p.table] {
			p.Fate = plan.FatePossible
			p.Since = max(p.Since, consistent.Before(d.heardUntil(p.x), consistent.Window))
		}
	}
	return slices.DeleteFunc(d.all, func(p doubt) bool { return p.Since >= rv.lastTS() })
}

// writtenTables returns the tables that were being written, in any region. A table can get frequent
// writes although each of its regions gets few.
func (d *doubtFinder) writtenTables() map[int64]bool {
	type onStore struct {
		table int64
		store uint64
	}
	out, pooled := map[int64]bool{}, map[onStore]*consistent.Recent{}
	note := func(t plan.TableActivity, store uint64) {
		out[t.Table] = out[t.Table] ||
			consistent.BeingWritten(t, min(d.ends.stores[store].Last, d.lastTS()))
	}
	// Test each replica by itself, and pool the last writes of all replicas of a table on a store.
	for _, a := range d.reports.Activity {
		for _, t := range a.Tables {
			k := onStore{t.Table, a.StoreID}
			note(t, a.StoreID)
			if pooled[k] == nil {
				pooled[k] = new(consistent.Recent)
			}
			pooled[k].Add(t.Last)
		}
	}
	for k, r := range pooled {
		note(plan.TableActivity{Table: k.table, Last: r.Mark(), PauseMS: r.Pause().Milliseconds()},
			k.store)
	}
	for _, p := range d.all {
		out[p.table] = out[p.table] || p.written
	}
	// 0 stands for the keys outside of tables.
	delete(out, 0)
	return out
}

// heardUntil returns until when the replica of a piece is believed to have received entries, at
// most T. A table that was silent at that time counts as idle.
func (d *doubtFinder) heardUntil(x *piece) mvcc.TS {
	if end := d.time.At(x.start); end != nil {
		return min(end.Heard, d.lastTS())
	}
	return min(d.ends.stores[x.p.StoreID].Last, d.lastTS())
}

// addUnprovenLogEnd adds doubts for a piece if its region may have committed more entries than the
// kept replica has received.
func (d *doubtFinder) addUnprovenLogEnd(x *piece) {
	end := d.time.At(x.start)
	if end == nil {
		return
	}
	m := plan.Missing{Fate: plan.FatePossible, Cause: d.whyEndUnproven(x), Since: end.Proven}
	// A replica that its region has removed gets no more writes. Its silence does not show that a
	// table was idle, so the entire piece is possibly lost.
	if d.effects.stale[string(x.start)] {
		d.add(x, loss.Finding{Span: x.span(), Missing: m})
	} else {
		d.addByTable(x, m)
	}
}

// add adds one doubt for the entire piece. All its tables count as being written.
func (d *doubtFinder) add(x *piece, f loss.Finding) {
	d.all = append(d.all, doubt{Finding: f, x: x, entire: true, written: true})
}

// addByTable adds one doubt for each table of a piece, and for the keys between the tables. m
// describes the missing writes. If a table was not being written, its fate becomes FateIdle.
func (d *doubtFinder) addByTable(x *piece, m plan.Missing) {
	store, activity, heard := d.Store(x.p.StoreID), d.replicas.activity(x), d.heardUntil(x)
	// If the report cannot tell which tables were written, all count as written. Reports have no
	// activity of raw data and of snapshots. Older reports have none, or none for single tables.
	rawWrites := store.RawData && !x.p.Quiet()
	writtenRecently := activity.Mark != 0 &&
		activity.Mark >= consistent.Before(heard, consistent.Window)
	omitsTables := activity.Tables == nil && writtenRecently
	tablesUnknown := !store.HasActivity() || x.p.HasSnapshot() || rawWrites || omitsTables
	d.catalog.Parts(x.span(), func(part plan.Span, table int64) {
		p := doubt{Finding: loss.Finding{Span: part, Missing: m}, x: x, table: table}
		i, found := slices.BinarySearchFunc(activity.Tables, table,
			func(t plan.TableActivity, id int64) int { return cmp.Compare(t.Table, id) })
		// The activity of table 0 is about keys outside of all tables. It does not count for the
		// keys between two tables.
		betweenTables := table == 0 && plan.TableOf(part.Start) != 0 && len(part.End) > 0
		p.importing = activity.Importing
		active := false
		if found && !betweenTables {
			p.importing = p.importing || activity.Tables[i].Importing
			active = consistent.BeingWritten(activity.Tables[i], heard)
		}
		// txns.lacking has the tables in which the piece lacks a part of a committed transaction.
		p.written = tablesUnknown || active || d.txns.lacking[pieceTable{x, table}] ||
			activity.Importing
		if !p.written {
			p.Fate = plan.FateIdle
		}
		d.all = append(d.all, p)
	})
}

// addLostEntries adds the committed log entries that the region of a piece lacks.
func (d *doubtFinder) addLostEntries(x *piece) {
	for _, lost := range d.effects.lostEntries[x.g] {
		f := loss.Finding{Span: x.span(),
			Missing: plan.Missing{Fate: plan.FatePossible, Cause: plan.LossEntries}}
		if lost.First > x.g.outcome.index { // the entries follow those that the result has
			f.Since = consistent.Decided(d.replicas.activity(x).Mark)
		}
		// A rewind lists only lost entries that change something up to T. So the doubt must begin
		// before T, and before their first commit.
		if d.rewinds() {
			beforeFirstCommit := max(lost.MinCommitTS, 1) - 1 // 0 if no commit is known
			f.Since = min(f.Since, beforeFirstCommit, d.opt.ToTS-1)
		}
		switch {
		case lost.StoreID == 0:
			// No store has the entries, so nobody knows which tables they have written.
			d.addByTable(x, f.Missing)
		case lost.Versions > 0 && x == d.keys.shareOf(x.g).keeps && !d.effects.joins[x.g] &&
			!d.rewinds():
			// The loss is certain: the entries have versions, no join can bring them back, and no
			// rewind would delete them. Count them once, at the piece that the region keeps. Shared
			// says that their table is unknown.
			f.Fate, f.Rows, f.Shared = plan.FateLost, int64(lost.Versions), true
			d.add(x, f)
		default:
			d.add(x, f)
		}
	}
}

// addOpenLocks adds doubts for locks whose transactions may have committed in lost log entries.
//
// For example, a transaction has its primary key in region 1, and a lock in region 2. The commit of
// the primary is lost with the end of the log of region 1. After the repair, a client finds no
// commit, and rolls the lock back. So region 2 loses a committed write, although its log is intact.
func (d *doubtFinder) addOpenLocks() {
	earliest := map[*piece]mvcc.TS{}
	for _, txn := range d.lockedTxns(d.lastTS()) {
		// Skip the transactions whose outcome is known.
		rolledBack, _ := d.txns.evidence.RollbackAt([]byte(txn.Primary), txn.StartTS)
		if rolledBack || d.txns.lockCommits[txn.StartTS] != 0 {
			continue
		}
		// Find the time up to which a commit of the transaction could not have been missed. It is
		// the earliest end among the pieces of txn.keys: the primary, and the secondaries of an
		// async commit. The primary needs its commit record (Decided). For a secondary, the lock is
		// enough (Proven).
		since := mvcc.MaxTS
		for _, key := range txn.keys {
			if x := d.keys.pieceOf([]byte(key)); x.claim == nil {
				since = 0
			} else if end := d.time.At(x.start); end != nil && key == txn.Primary {
				since = min(since, end.Decided)
			} else if end != nil {
				since = min(since, end.Proven)
			}
		}
		// txn.earliest() is the lowest commit_ts that the locks allow. Since is exclusive.
		missing := plan.Missing{Fate: plan.FatePossible, Cause: plan.LossOutcome,
			Since: max(since, txn.earliest()-1)}
		// Doubt the table of each lock on a kept replica, unless the rewind would delete that
		// commit.
		for _, lock := range txn.locks {
			if x := d.keys.pieceOf(lock.Key); missing.Since < d.lastTS() &&
				d.txns.evidence.isKept(lock) && x.claim != nil {
				earliest[x] = min(cmp.Or(earliest[x], mvcc.MaxTS), missing.Since)
				p := doubt{Finding: loss.Finding{Span: x.span(), Missing: missing}, x: x,
					written: true}
				if p.table = tableOf(lock.Key); p.table != 0 {
					p.Span, _ = plan.TableSpan(p.table).Cut(x.start, x.end)
				}
				d.all = append(d.all, p)
			}
		}
	}
	// A report can have only one of the locks of a transaction in each region. So the other tables
	// of these pieces are in doubt, too.
	for x, since := range earliest {
		d.addByTable(x,
			plan.Missing{Fate: plan.FatePossible, Cause: plan.LossOutcome, Since: since})
	}
}

// tableOf returns the table of a raw user key; 0 if it has none.
func tableOf(user []byte) int64 { return plan.TableOf(mvcc.EncodeBytes(nil, user)) }
