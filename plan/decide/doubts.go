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

// doubt is a part of a piece that may lack the writes after Since. The loss statement and the
// verdict on transactions are made from the same doubts, so they cannot contradict each other.
type doubt struct {
	loss.Finding
	// piece has the keys, and table is their table; 0: none, or several.
	piece       *piece
	table       int64
	coversPiece bool // the part is the entire piece, with all its tables
	// hasRecentWrites: the keys themselves show recent writes, not only other regions of their
	// table.
	hasRecentWrites bool
	// importing: the rows that may be missing are ingested ones, with timestamps of any age.
	importing bool
}

// doubtFinder gathers the doubts of one plan. Keys without a finding count as proven complete, so
// every doubt has to end up here.
type doubtFinder struct {
	*review
	// historyEnds.At(key) tells where the history of a piece ends; nil if nothing is missing at its
	// end. Up to Proven, the piece has each committed write, at least as a lock. Up to Decided, it
	// has the commit records, too.
	historyEnds *consistent.Time
	// catalog cuts a piece into its tables.
	catalog *loss.Catalog
	// doubts grows with each method whose name begins with add.
	doubts []doubt
}

// findDoubts returns all doubts. They have three sources: logs that may end too early, committed
// entries that are lost, and locks whose commit record may be lost. It omits doubts about writes
// after T, which the rewind would delete anyway.
func (rv *review) findDoubts(t *consistent.Time) []doubt {
	df := &doubtFinder{review: rv, historyEnds: t, catalog: rv.Catalog()}
	for i := range rv.keys.pieces {
		if x := &rv.keys.pieces[i]; x.hasReplica() {
			df.addUnprovenLogEnd(x)
			df.addLostEntries(x)
		}
	}
	if len(df.doubts)+len(rv.notes.losses) == 0 {
		return nil
	}
	df.addOpenLocks()
	written := df.writtenTables()
	for i := range df.doubts {
		// A table may be silent in this piece, but busy in another region. Its next write can have
		// come to this piece, so these keys are possibly lost after all. The doubt then begins at
		// most one minute (Window) before the replica stopped receiving entries.
		if p := &df.doubts[i]; p.Fate == plan.FateIdle && written[p.table] {
			p.Fate = plan.FatePossible
			p.Since = max(p.Since, consistent.Before(df.heardUntil(p.piece), consistent.Window))
		}
	}
	return slices.DeleteFunc(df.doubts, func(p doubt) bool { return p.Since >= rv.lastTS() })
}

// writtenTables returns the tables that were being written, in any region. A table can get frequent
// writes although each of its regions gets few.
func (df *doubtFinder) writtenTables() map[int64]bool {
	type onStore struct {
		table int64
		store uint64
	}
	out, pooled := map[int64]bool{}, map[onStore]*consistent.Recent{}
	note := func(t plan.TableActivity, store uint64) {
		out[t.Table] = out[t.Table] ||
			consistent.BeingWritten(t, min(df.ends.stores[store].Last, df.lastTS()))
	}
	// Test each replica by itself, and pool the last writes of all replicas of a table on a store.
	for _, a := range df.reports.Activity {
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
	for _, p := range df.doubts {
		out[p.table] = out[p.table] || p.hasRecentWrites
	}
	// 0 stands for the keys outside of tables.
	delete(out, 0)
	return out
}

// heardUntil returns until when the replica of a piece is believed to have received entries, at
// most T. A table that was silent at that time counts as idle.
func (df *doubtFinder) heardUntil(x *piece) mvcc.TS {
	if end := df.historyEnds.At(x.start); end != nil {
		return min(end.Heard, df.lastTS())
	}
	return min(df.ends.stores[x.replica.StoreID].Last, df.lastTS())
}

// addUnprovenLogEnd adds doubts for a piece if its region may have committed more entries than the
// kept replica has received.
func (df *doubtFinder) addUnprovenLogEnd(x *piece) {
	end := df.historyEnds.At(x.start)
	if end == nil {
		return
	}
	m := plan.Missing{Fate: plan.FatePossible, Cause: df.whyEndUnproven(x), Since: end.Proven}
	// A replica that its region has removed gets no more writes. Its silence does not show that a
	// table was idle, so the entire piece is possibly lost.
	if df.effects.stale[string(x.start)] {
		df.add(x, loss.Finding{Span: x.span(), Missing: m})
	} else {
		df.addByTable(x, m)
	}
}

// add adds one doubt for the entire piece. All its tables count as being written.
func (df *doubtFinder) add(x *piece, f loss.Finding) {
	df.doubts = append(df.doubts,
		doubt{Finding: f, piece: x, coversPiece: true, hasRecentWrites: true})
}

// addByTable adds one doubt for each table of a piece, and for the keys between the tables. m
// describes the missing writes. If a table was not being written, its fate becomes FateIdle.
func (df *doubtFinder) addByTable(x *piece, m plan.Missing) {
	store, activity, heard := df.Store(x.replica.StoreID), df.replicas.activity(x), df.heardUntil(x)
	// If the report cannot tell which tables were written, all count as written. Reports have no
	// activity of raw data and of snapshots. Older reports have none, or none for single tables.
	rawWrites := store.RawData && !x.replica.Quiet()
	writtenRecently := activity.Mark != 0 &&
		activity.Mark >= consistent.Before(heard, consistent.Window)
	omitsTables := activity.Tables == nil && writtenRecently
	tablesUnknown := !store.HasActivity() || x.replica.HasSnapshot() || rawWrites || omitsTables
	df.catalog.Parts(x.span(), func(part plan.Span, table int64) {
		p := doubt{Finding: loss.Finding{Span: part, Missing: m}, piece: x, table: table}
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
		p.hasRecentWrites = tablesUnknown || active ||
			df.txns.tableLacksWrite[pieceTable{x, table}] ||
			activity.Importing
		if !p.hasRecentWrites {
			p.Fate = plan.FateIdle
		}
		df.doubts = append(df.doubts, p)
	})
}

// addLostEntries adds the committed log entries that the region of a piece lacks.
func (df *doubtFinder) addLostEntries(x *piece) {
	for _, lost := range df.effects.lostEntries[x.group] {
		f := loss.Finding{Span: x.span(),
			Missing: plan.Missing{Fate: plan.FatePossible, Cause: plan.LossEntries}}
		if lost.First > x.group.outcome.index { // the entries follow those that the result has
			f.Since = consistent.Decided(df.replicas.activity(x).Mark)
		}
		// A rewind lists only lost entries that change something up to T. So the doubt must begin
		// before T, and before their first commit.
		if df.rewinds() {
			beforeFirstCommit := max(lost.MinCommitTS, 1) - 1 // 0 if no commit is known
			f.Since = min(f.Since, beforeFirstCommit, df.opt.ToTS-1)
		}
		switch {
		case lost.StoreID == 0:
			// No store has the entries, so nobody knows which tables they have written.
			df.addByTable(x, f.Missing)
		case lost.Versions > 0 && x == df.keys.shareOf(x.group).keptPiece &&
			!df.effects.joins[x.group] &&
			!df.rewinds():
			// The loss is certain: the entries have versions, no join can bring them back, and no
			// rewind would delete them. Count them once, at the piece that the region keeps. Shared
			// says that their table is unknown.
			f.Fate, f.Rows, f.Shared = plan.FateLost, int64(lost.Versions), true
			df.add(x, f)
		default:
			df.add(x, f)
		}
	}
}

// addOpenLocks adds doubts for locks whose transactions may have committed in lost log entries.
//
// For example, a transaction has its primary key in region 1, and a lock in region 2. The commit of
// the primary is lost with the end of the log of region 1. After the repair, a client finds no
// commit, and rolls the lock back. So region 2 loses a committed write, although its log is intact.
func (df *doubtFinder) addOpenLocks() {
	earliest := map[*piece]mvcc.TS{}
	for _, txn := range df.lockedTxns(df.lastTS()) {
		// Skip the transactions whose outcome is known.
		rolledBack, _ := df.txns.evidence.RollbackAt([]byte(txn.Primary), txn.StartTS)
		if rolledBack || df.txns.commitTSByStart[txn.StartTS] != 0 {
			continue
		}
		// Find the time up to which a commit of the transaction could not have been missed. It is
		// the earliest end among the pieces of txn.keys: the primary, and the secondaries of an
		// async commit. The primary needs its commit record (Decided). For a secondary, the lock is
		// enough (Proven).
		since := mvcc.MaxTS
		for _, key := range txn.keys {
			if x := df.keys.pieceOf([]byte(key)); !x.hasReplica() {
				since = 0
			} else if end := df.historyEnds.At(x.start); end != nil && key == txn.Primary {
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
			if x := df.keys.pieceOf(lock.Key); missing.Since < df.lastTS() &&
				df.txns.evidence.isKept(lock) && x.hasReplica() {
				earliest[x] = min(cmp.Or(earliest[x], mvcc.MaxTS), missing.Since)
				p := doubt{Finding: loss.Finding{Span: x.span(), Missing: missing}, piece: x,
					hasRecentWrites: true}
				if p.table = tableOf(lock.Key); p.table != 0 {
					p.Span, _ = plan.TableSpan(p.table).Cut(x.start, x.end)
				}
				df.doubts = append(df.doubts, p)
			}
		}
	}
	// A report can have only one of the locks of a transaction in each region. So the other tables
	// of these pieces are in doubt, too.
	for x, since := range earliest {
		df.addByTable(x,
			plan.Missing{Fate: plan.FatePossible, Cause: plan.LossOutcome, Since: since})
	}
}

// tableOf returns the table of a raw user key; 0 if it has none.
func tableOf(user []byte) int64 { return plan.TableOf(mvcc.EncodeBytes(nil, user)) }
