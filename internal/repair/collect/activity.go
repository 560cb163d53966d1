package collect

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// A surviving replica may lag behind the lost ones. The planner looks for that in the rhythm of its
// writes. For example, a replica was written every second, and falls silent a minute before the
// rest of the cluster. It has probably missed writes. This file gathers the timestamps for that
// judgement.
//
// The mark of a replica is its newest timestamp in the data or in committed entries. A replica is
// Busy if it has many timestamps in the minute before its mark (recoverypoint.Window).
// recoverypoint.Reach, ten minutes, is the longest silence that can count as a lag without a proof.

// activity gathers when one replica was written, from its raft log, locks and recent versions. The
// report has it as a report.Activity, by which the planner judges up to which time the replica is
// complete.
type activity struct {
	// Recent has the newest timestamps in the data and in committed entries. Mark returns the
	// newest of them.
	recoverypoint.Recent
	// tables has the newest timestamps by table id, committed or not. addWrite adds them.
	tables map[int64]*recoverypoint.Recent
	// ingested are the tables with an ingest after the last compaction of the log, or with a file
	// in import/.
	ingested map[int64]report.Ingest
	// importing: a file in import/ cannot be read, so it may be of any table.
	importing bool
	// bound is at or above every timestamp that was seen, committed or not.
	bound      mvcc.TS
	afterSplit bool // an unapplied split was seen: later entries are of a part of the range
}

// clone returns a copy that shares no memory with a.
func (a activity) clone() activity {
	a.Recent, a.tables, a.ingested = a.Recent.Clone(), maps.Clone(a.tables), maps.Clone(a.ingested)
	for id, t := range a.tables {
		a.tables[id] = new(t.Clone())
	}
	return a
}

// The values of the argument raisesMark. A timestamp may raise the mark only if it is in the data,
// or in a committed entry.
const raiseMark, keepMark = true, false

// addStamps adds timestamps of the replica. They always count for the bound.
func (a *activity) addStamps(raisesMark bool, stamps ...mvcc.TS) {
	for _, ts := range stamps {
		a.bound = max(a.bound, ts)
		if raisesMark {
			a.Recent.Add(ts)
		}
	}
}

// addWrite adds a write to an encoded key.
func (a *activity) addWrite(raisesMark bool, key []byte, stamps ...mvcc.TS) {
	a.addStamps(raisesMark, stamps...)
	t := a.table(keyrange.TableOf(key))
	for _, ts := range stamps {
		t.Add(ts)
	}
}

// addVersion adds the timestamps of a write record. It ignores a start_ts after the commit_ts,
// which only damage can cause. That timestamp would raise the mark, and so hide a lag.
func (a *activity) addVersion(raisesMark bool, key []byte, commit mvcc.TS, w mvcc.Peeked) {
	a.addWrite(raisesMark, key, commit, min(w.StartTS, commit))
}

// addIngest adds an ingest at an encoded key. Its rows have timestamps of any age, which prove
// nothing.
func (a *activity) addIngest(key []byte, sign report.Ingest) {
	if a.ingested == nil {
		a.ingested = map[int64]report.Ingest{}
	}
	id := keyrange.TableOf(key)
	a.ingested[id] = max(a.ingested[id], sign)
	a.table(id)
}

// table returns the timestamps of a table, and adds the table if it is new.
func (a *activity) table(id int64) *recoverypoint.Recent {
	t := a.tables[id]
	if t == nil {
		t = new(recoverypoint.Recent)
		if a.tables == nil {
			a.tables = map[int64]*recoverypoint.Recent{}
		}
		a.tables[id] = t
	}
	return t
}

// line returns the line of the report.
func (a *activity) line(store, region uint64) *report.Activity {
	l := &report.Activity{StoreID: store, RegionID: region, Mark: a.Mark(), Bound: a.bound,
		Busy: a.Busy(), Importing: a.importing}
	if a.Regular() {
		l.PauseMS = a.Pause().Milliseconds()
	}
	for _, id := range slices.Sorted(maps.Keys(a.tables)) {
		l.Tables = append(l.Tables, report.TableActivity{Table: id, Last: a.tables[id].Mark(),
			PauseMS: a.tables[id].Pause().Milliseconds(), Sporadic: a.tables[id].Sporadic(),
			Importing: a.ingested[id] != 0, Ingest: a.ingested[id]})
	}
	return l
}

// entryFacts say how far the writes of one log entry count.
type entryFacts struct {
	applied, committed bool
	// raisesMark holds for a committed entry, unless it follows an unapplied split. Such an entry
	// concerns only a part of the range.
	raisesMark bool
	// epochFits means that TiKV will not skip the entry because of its epoch version.
	epochFits bool
}

// addTimestamps is called for each entry by the grouper, which walks the raft log of one replica.
// It adds the entry's timestamps to the activity, and notes its transactions for writeTxns.
func (g *grouper) addTimestamps(index uint64, cmd *raftstate.Command) {
	applied := index <= g.peer.Applied
	committed := applied || index <= g.peer.Commit
	g.activity.noteAdminCommand(cmd, applied)
	epoch, _ := cmd.Epoch()
	entry := entryFacts{
		applied:    applied,
		committed:  committed,
		raisesMark: committed && !g.activity.afterSplit,
		epochFits:  !g.activity.afterSplit && epoch.Version == g.peer.Region.Epoch.Version,
	}
	for i := range cmd.Requests {
		switch request := &cmd.Requests[i]; {
		case request.SST != nil:
			g.activity.addIngest(request.SST.Start, signOfIngestAt(request.SST.End))
		case request.Op != raftstate.OpPut:
			continue
		case request.CF == scan.CFLock:
			g.addLockRecord(entry, request.Key, request.Value)
		case request.CF == scan.CFWrite:
			g.addWriteRecord(entry, request.Key, request.Value)
		}
	}
}

// noteAdminCommand notes an unapplied split, or a compaction of the log.
func (a *activity) noteAdminCommand(cmd *raftstate.Command, applied bool) {
	if cmd.Admin == nil {
		return
	}
	if !applied && len(cmd.Admin.Splits) > 0 {
		a.afterSplit = true
	}
	if cmd.Admin.Type == raftstate.AdminCompactLog {
		// Forget the earlier ingests. The log of an idle region keeps its last ingest for ever, and
		// the import would never seem to end.
		a.ingested = nil
	}
}

// addLockRecord adds the timestamps of a logged lock, and notes its prewrite.
func (g *grouper) addLockRecord(entry entryFacts, key, value []byte) {
	region := g.peer.Region
	locks, shared, _ := mvcc.ParseLocks(value) // check reports those that do not decode
	for _, l := range locks {
		g.activity.addWrite(entry.raisesMark, key, l.StartTS, l.ForUpdateTS)
		if entry.committed && !shared {
			// Regions are read in parallel, so then.Do queues each change of the shared collector.
			g.then.Do(func() { g.txns.Prewrite(region, l) })
		}
	}
}

// addWriteRecord adds the timestamps of a logged write record, and notes its commit.
func (g *grouper) addWriteRecord(entry entryFacts, key, value []byte) {
	row, commitTS, ok := mvcc.SplitLogKey(key)
	write, err := mvcc.PeekWrite(value)
	if !ok || err != nil {
		return
	}
	g.activity.addVersion(entry.raisesMark, key, commitTS, write)
	// TiKV may have skipped an applied entry, too. writeTxns checks that in the data.
	takesEffect := entry.committed && (entry.applied || entry.epochFits)
	if takesEffect && write.Type != mvcc.WriteRollback {
		region, startTS := g.peer.Region.ID, write.StartTS
		g.then.Do(func() {
			g.txns.Commit(region, row, startTS, commitTS, entry.applied)
		})
	}
}

// watch keeps the activity of a usable replica for the report, if the replica may lag. That is so
// if it has a recent write. It is also so if it is not Quiet: its log does not show that it has
// heard from its leader after the last write.
func (c *collector) watch(p *report.PeerReport, a activity) {
	// c.head.MaxTS is the newest timestamp of the store.
	recent := a.Mark() != 0 && a.Mark() >= recoverypoint.Before(c.head.MaxTS, recoverypoint.Reach)
	// The only peer of a region has nobody to lag behind, so it is left out if its log is empty.
	// That does not hold after an earlier repair with doubts about transactions, in a damaged
	// store, or if TiKV would not start the replica.
	alone := len(p.Log) == 0 && len(p.Region.Peers) == 1 && c.head.Earlier == nil &&
		!c.head.Damaged && p.Stops() == ""
	if p.Usable && !alone && (recent || !p.Quiet()) {
		c.active[p.RegionID] = nil // watched; activityOf allocates the value when it is needed
		if a.bound != 0 || a.ingested != nil {
			c.active[p.RegionID] = new(a)
		}
	}
}

// activityOf returns the activity of a replica; nil if the report has none. Many replicas may have
// empty logs, so their activity takes no memory until it is needed.
func (c *collector) activityOf(region uint64) *activity {
	a, ok := c.active[region]
	if ok && a == nil {
		a = new(activity)
		c.active[region] = a
	}
	return a
}

// writeActivity adds the timestamps of the data to the watched replicas, and writes their lines.
func (c *collector) writeActivity() error {
	if err := c.addWaitingImports(); err != nil || len(c.active) == 0 {
		return err
	}
	walErr := c.store.EachLoggedVersion(func(v *scan.Version) {
		if a := c.activityOf(c.finder.ID(v.Key)); a != nil {
			a.addVersion(raiseMark, v.Key[1:], v.TS, v.Peeked)
		}
	})
	sstErr := c.addActivityInSSTs()
	if err := cmp.Or(walErr, sstErr); err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(c.active)) {
		if a := c.active[id]; a != nil && (a.Mark() != 0 || a.ingested != nil || a.importing) {
			c.end.Evidence++
			if err := c.writeLine(a.line(c.head.StoreID, id)); err != nil {
				return err
			}
		}
	}
	return nil
}

// addWaitingImports adds the files in import/. An importer writes a file to all replicas before it
// proposes the ingest, and TiKV deletes the file afterwards.
func (c *collector) addWaitingImports() error {
	files, err := pending.Imports(c.store)
	for _, f := range files {
		key, id := f.FirstKey(c.store.FS), f.Region
		if len(key) > 0 {
			id = c.finder.ID(key) // the region may have split since
		}
		if c.active[id] == nil {
			c.active[id] = new(activity)
		}
		if len(key) > 0 {
			c.active[id].addIngest(key[1:], c.signOfFile(f, key))
		} else {
			c.active[id].importing = true
		}
	}
	delete(c.active, 0) // no replica has these keys
	return errs.IgnoreUnreadable(err)
}

// signOfFile returns the sign of an import that a file in import/ gives. key is its first key.
//
// If a region splits before the ingest, the importer writes a new file. The old one stays for
// minutes, and TiKV can no longer ingest it. So it shows only that an import has run.
func (c *collector) signOfFile(f pending.Import, key []byte) report.Ingest {
	if f.Epoch.Version < c.finder.Version(key) {
		return signOfIngestAt(key[1:])
	}
	return report.IngestWaits
}

// signOfIngestAt returns the sign of a past ingest of an encoded key.
func signOfIngestAt(key []byte) report.Ingest {
	if keyrange.IsIndexKey(key) {
		return report.IngestedIndex
	}
	return report.IngestedRows
}

// addActivityInSSTs adds the versions in recent SSTs to the watched replicas. It reads the newest
// SST first, and skips an SST for a replica if it can tell nothing new.
func (c *collector) addActivityInSSTs() error {
	bounds, err := c.store.TimeBounds(scan.CFWrite)
	if bounds == nil { // otherwise err is about lost SSTs, which the head of the report names
		return err
	}
	newest := func(f rocks.LevelFile) mvcc.TS {
		if b := bounds.Of(f.Number); b.Trust {
			return b.Max
		}
		return mvcc.MaxTS
	}
	files := slices.SortedFunc(slices.Values(c.store.DB.CF(scan.CFWrite).Files()),
		func(a, b rocks.LevelFile) int { return cmp.Compare(newest(b), newest(a)) })
	for _, f := range files {
		var spans []keyrange.Span
		var activities []*activity // by span
		c.finder.EachTouching(f.Smallest, f.Largest, func(id uint64, start, end []byte) {
			a := c.activityOf(id)
			if a == nil {
				return
			}
			// Skip the SST if it is too old, or if the replica is already known to be busy. A busy
			// region of several tables is still read, because some tables may not have shown yet. A
			// skipped SST only raises the bound, and not the mark.
			span := keyrange.Span{Start: start, End: end}
			knownBusy := a.Busy() && !span.ManyTables()
			if knownBusy || newest(f) < a.relevantSince(c.head.MaxTS) {
				a.addStamps(keepMark, newest(f))
				return
			}
			spans = append(spans, span)
			activities = append(activities, a)
		})
		if err := c.addVersionsOfSST(f, spans, activities); err != nil {
			return err
		}
	}
	return nil
}

// relevantSince returns the time from which versions matter for the rhythm of the replica.
func (a *activity) relevantSince(newestOfStore mvcc.TS) mvcc.TS {
	mark := cmp.Or(a.Mark(), recoverypoint.Before(newestOfStore, recoverypoint.Reach))
	if a.Mark() != 0 && !a.Busy() { // a slow rhythm shows only in a longer time
		return recoverypoint.Before(mark, recoverypoint.Reach)
	}
	return recoverypoint.Before(mark, recoverypoint.Window)
}

// addVersionsOfSST adds the versions in spans[i] to activities[i]. It reads parts of the SST in
// parallel. That needs no lock, because each span has an activity of its own.
func (c *collector) addVersionsOfSST(f rocks.LevelFile, spans []keyrange.Span,
	activities []*activity) error {
	// A block between two parts is read twice, so parts must not be too small.
	const leastPart = 256 << 10
	parts := min(len(spans), 1+int(f.Size/leastPart))
	return c.store.InOrder(parts, func(part int, _ fsys.Then) error {
		from, to := part*len(spans)/parts, (part+1)*len(spans)/parts
		return c.store.EachVersionIn(f, spans[from:to], func(i int, v *scan.Version) {
			activities[from+i].addVersion(raiseMark, v.Key[1:], v.TS, v.Peeked)
		})
	})
}
