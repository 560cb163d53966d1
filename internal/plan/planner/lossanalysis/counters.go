package lossanalysis

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// TiDB takes new row ids and table ids from counters in the schema. If a repair keeps a row, and
// loses the write that raised its counter, TiDB gives out the same id again. This file looks for
// rows above the counters.
//
// For example, the AUTO_INCREMENT counter of a table says 30000. The stores are asked for the edges
// (the first and the last row) of the keys above that id. If the last row has the id 30412, the
// counter is behind, and the operator gets SQL that raises it.
//
// "The result" means the data after the repair.

// maxCounterSeeks limits the spans that the stores must search. Random shard bits above an id
// (SHARD_ROW_ID_BITS, AUTO_RANDOM) scatter the keys. So a table needs one span for each shard of
// each partition.
const maxCounterSeeks = 1 << 18

// counterCheck compares TiDB's counters with the ids in the result.
type counterCheck struct {
	// checkCounters sets these. schema has the counters. ingested are the keys of the SSTs that
	// were ingested after T, or may have been.
	*Analysis
	schema   *report.Schema
	ingested []keyrange.Span

	// keepCounters sets these instead, to search the rows of any time. prefix is that of the
	// keyspace. raised has the values that counters get. exhausted are the counters of which a
	// later value would leave no id.
	prefix    []byte
	raised    map[counterID]int64
	exhausted map[counterID]bool

	// Counters and lags are the results of checkCounters. They grow as the answers are read.
	restart.Counters
	lags decide.Lags

	// addTable fills the others. spans are the keys of the ids above the counters, and should have
	// no rows. In checkIDs, the first span is that of NextGlobalID.
	spans []keyrange.Span
	// written has, for each span, the time of the last write of its counter. ALTER TABLE … FORCE
	// can lower a counter below the ids of deleted rows. So only later deletions show a lag.
	written []mvcc.TS
	tables  []tableCounter
}

// tableCounter is one kind of generated id in a table, such as AUTO_INCREMENT, whose counter may be
// too low. The embedded AutoID says where the keys have that id: Of reads it from a key.
type tableCounter struct {
	tidb.AutoID
	table *report.SchemaTable
	// value is the highest id that the counter has given out.
	value    uint64
	written  mvcc.TS               // when the counter got its value
	assigned *decide.AssignedRange // has the key that stores the counter
	// counterCheck.spans[from:to] are the keys of the ids above value
	from, to int
	// skipped: no key begins with the id, it needs too many spans, or it is in a keyspace.
	skipped bool
	// hasMax: the highest possible id was given out. No statement raises a counter above it.
	hasMax bool
}

// checkCounters returns the counters that are behind the data, or cannot be checked; nil if there
// are none. An id above its counter also shows that the replica of the counter lags: these are the
// lags that it returns.
func (la *Analysis) checkCounters(late lateKeys) (*restart.Counters, decide.Lags) {
	// The check needs a TiDB and all stores. A counter can be behind only if the schema may lack a
	// write, or if a rewind keeps rows that came after T (late).
	if len(la.Reports.Tables) == 0 || la.Alone() || la.Opt.NoCounters {
		return nil, nil
	}
	if late.isEmpty() && !la.doubtsCountersIn(keyrange.SchemaSpan) {
		return nil, nil
	}
	c := counterCheck{Analysis: la, ingested: late.ingested, lags: decide.Lags{},
		schema: la.askSchema(la.LastTS(), la.Opt.Consistent)} // it can move the consistent T
	if c.schema == nil || !c.checkIDs() {
		return &restart.Counters{Unanswered: true}, c.lags
	}
	if c.Holds() && len(c.Unchecked) == 0 {
		return nil, c.lags
	}
	return &c.Counters, c.lags
}

// checkIDs looks for rows and tables with ids above their counters. It returns false if an answer
// is missing.
func (c *counterCheck) checkIDs() (answered bool) {
	// Collect the spans of the ids above each counter. They should have no rows.
	c.spans = []keyrange.Span{keyrange.SpanOfUserKeys(tidb.TablesAbove(c.schema.NextGlobalID))}
	c.written = []mvcc.TS{0} // no statement lowers NextGlobalID
	c.addTables()
	// Ask the stores for the first and the last row of each span.
	edges := c.seek(c.spans, c.written)
	if edges == nil || !c.seekBelowMax(edges) {
		return false
	}
	c.checkGlobalID(edges[0])
	c.checkTables(edges)
	return true
}

// addTables adds the doubtful counters. Users' tables come first, because maxCounterSeeks limits
// the number of spans.
func (c *counterCheck) addTables() {
	for _, system := range []bool{false, true} {
		for i := range c.schema.Tables {
			switch t := &c.schema.Tables[i]; {
			case !t.Public || report.SystemDB(t.DB) != system:
			case t.Sequence:
				c.addSequence(t)
			default:
				c.addTable(t)
			}
		}
	}
}

// isKeeping tells whether the rows that a rewind deletes count, too.
func (c *counterCheck) isKeeping() bool { return c.raised != nil }

// seek returns the first and the last row of each span; nil if a store has not answered yet. A
// deleted row of spans[i] counts, too, if it was deleted after written[i].
func (c *counterCheck) seek(spans []keyrange.Span, written []mvcc.TS) []replicastate.Edges {
	seek := replicastate.Seek{At: c.LastTS(), Deleted: true}
	if c.isKeeping() {
		seek.At = mvcc.MaxTS
	}
	return c.AskEdges(c.notes, seek, spans, written, "whether rows have ids above TiDB's counters",
		c.Opt.Consistent || c.isKeeping())
}

// seekBelowMax handles spans whose last row has the highest possible id. A counter at that id would
// leave no id for a new row, but the counter must still exceed the other ids. So seekBelowMax
// searches these spans again without that id, and overwrites their elements of edges. It returns
// false if an answer is missing.
func (c *counterCheck) seekBelowMax(edges []replicastate.Edges) bool {
	var places []int // in edges
	var spans []keyrange.Span
	var written []mvcc.TS
	for i := range c.tables {
		counter := &c.tables[i]
		for at := counter.from; at < counter.to; at++ {
			last := edges[at].Last.Key
			if counter.Of(last) != counter.Max() {
				continue
			}
			counter.hasMax = true
			c.noteLag(counter.assigned, c.latestRaiseTS(edges[at]))
			below := c.spans[at]
			below.End = mvcc.EncodeBytes(nil, counter.FirstKey(last))
			places = append(places, at)
			spans = append(spans, below)
			written = append(written, counter.written)
		}
	}
	lower := c.seek(spans, written)
	if lower == nil {
		return false
	}
	for i, at := range places {
		edges[at] = lower[i]
	}
	return true
}

// doubtsCountersIn tells whether the result may lack a write to some keys of the schema.
func (la *Analysis) doubtsCountersIn(s keyrange.Span) bool {
	ranges := decide.RangesIn(la.Ranges, s.Start, s.End)
	for i := range ranges {
		if !ranges[i].Packed && la.doubtsCountersOf(&ranges[i]) {
			return true
		}
	}
	return false
}

// doubtsCountersOf tells whether the result may lack a write to a counter in a range.
func (la *Analysis) doubtsCountersOf(x *decide.AssignedRange) bool {
	if m := la.Opt.Mend; m != nil { // mend deletes a shared replica, or leaves it to recover
		if !x.HasReplica() || x.Replica.StoreID != m.Store || decide.HasOtherPeers(x.Replica) {
			return false
		}
		// The only replica has gaps, stops TiKV, or may lack the end of its log.
		return x.Replica.Gaps != "" || x.Replica.Stops() != "" || la.Store(m.Store).LogCut
	}
	if !x.HasReplica() {
		return true
	}
	// The replica counts as complete up to the later of two times: the one that the surviving
	// voters prove, and its own newest timestamp (Mark). LastTS is T, or MaxTS without a rewind.
	mayEndEarly := max(la.CompleteUntil(x), la.Activity(x).Mark) < la.LastTS()
	return mayEndEarly || la.HasLogHoles(x.Replica) || la.HasGaps(x.Replica)
}

// mayLackLater tells whether the stores may lack a write to a counter that the rewind should keep.
func (c *counterCheck) mayLackLater(x *decide.AssignedRange) bool {
	return c.isKeeping() && (c.schema.Partial || c.CompleteUntil(x) != mvcc.MaxTS)
}

// useOfSequence is the restart.Counter.Use of a sequence.
const useOfSequence = "SEQUENCE"

// addSequence adds a sequence to Unchecked if it may lack a write. No search finds its numbers,
// because they can be in any column. Writes after T count only if it was in use.
func (c *counterCheck) addSequence(t *report.SchemaTable) {
	a := tidb.AutoID{Counter: tidb.SequenceCounter}
	x := c.RangeAt(slices.Concat(c.prefix, a.Key(t.DBID, t.ID)))
	_, isRaised := c.raised[counterID{t.ID, a.Counter}]
	inUse := isRaised || storedCounter(t, a.Counter, t.DBID).Written >=
		recoverypoint.Before(c.LastTS(), recoverypoint.Reach)
	if c.doubtsCountersOf(x) || inUse && c.mayLackLater(x) {
		c.Unchecked = append(c.Unchecked, restart.Counter{Table: t.FullName(), Use: useOfSequence})
	}
}

// addTable adds the keys of a table that have ids above its counters.
func (c *counterCheck) addTable(t *report.SchemaTable) {
	// An import raises the counters after its ingests. A rewind can undo that, and keep the rows.
	imported := slices.ContainsFunc(t.RowIDs(),
		func(id int64) bool { return keyrange.Touches(c.ingested, keyrange.TableSpan(id)) })
	for _, autoID := range t.AutoIDs {
		counter, db := tableCounter{AutoID: autoID, table: t, from: len(c.spans)}, t.DBID
		// Take the highest stored value: a table that was moved may have left an old counter in
		// another database.
		for _, stored := range t.Counters {
			if stored.Kind == autoID.Counter && (stored.Value >= 0 || autoID.Unsigned) &&
				uint64(stored.Value) >= counter.value {
				counter.value, counter.written, db = uint64(stored.Value), stored.Written,
					stored.DBID
			}
		}
		id := counterID{t.ID, autoID.Counter}
		counter.value, counter.hasMax = max(counter.value, uint64(c.raised[id])), c.exhausted[id]
		// Without an import, a counter is right if the range that stores it lacks no write.
		counter.assigned = c.RangeAt(slices.Concat(c.prefix, autoID.Key(db, t.ID)))
		if !imported && !counter.hasMax && !c.doubtsCountersOf(counter.assigned) &&
			!c.mayLackLater(counter.assigned) {
			continue
		}
		// Add one span for each shard of each partition. A global index has the id of the table.
		ids := t.RowIDs()
		if autoID.Global {
			ids = []int64{t.ID}
		}
		seeks := len(ids) << autoID.ShardBits
		counter.skipped = autoID.Unordered || len(c.prefix) > 0 ||
			len(c.spans)+seeks > limits.Of(maxCounterSeeks)
		if counter.skipped {
			ids = nil
		}
		for _, id := range ids {
			for _, r := range autoID.Above(id, counter.value) {
				c.spans = append(c.spans, keyrange.SpanOfUserKeys(r[0], r[1]))
				c.written = append(c.written, counter.written)
			}
		}
		counter.to = len(c.spans)
		c.tables = append(c.tables, counter)
	}
}

// checkGlobalID sets c.GlobalID to advice if an id in use is above NextGlobalID. In spite of its
// name, NextGlobalID is the last id given to a database, table or partition; 0: unknown. The ids in
// use are those in the schema, and the table id of the last row in above.
func (c *counterCheck) checkGlobalID(above replicastate.Edges) {
	value := c.schema.NextGlobalID
	if value == 0 {
		c.Unread = c.schema.Partial
		return
	}
	ids := slices.Collect(maps.Keys(c.schema.Databases))
	for i := range c.schema.Tables {
		ids = append(append(ids, c.schema.Tables[i].ID), c.schema.Tables[i].RowIDs()...)
	}
	highest := keyrange.TableOf(mvcc.EncodeBytes(nil, above.Last.Key))
	for _, id := range ids {
		if id <= tidb.MaxGlobalID {
			highest = max(highest, id)
		}
	}
	if highest <= value {
		return
	}
	// The advice needs a scratch database. Find a name that is not taken.
	scratch, names := "tikv_repair_ids", slices.Collect(maps.Values(c.schema.Databases))
	for slices.ContainsFunc(names, func(s string) bool { return strings.EqualFold(s, scratch) }) {
		scratch += "_"
	}
	c.GlobalID = restart.RaiseGlobalID(value, highest, scratch)
	key, _ := tidb.GlobalIDRange()
	c.noteLag(c.RangeAt(key), cmp.Or(c.latestRaiseTS(above), c.NewestCommit()))
	if c.lags[c.RangeAt(key)] != 0 && c.latestRaiseTS(above) != 0 {
		c.loseDefinitions(above)
	}
}

// loseDefinitions adds a certain loss for each table that the schema has missed, and that has keys.
// These are the tables of the first and the last row in above, and the written ones between them.
func (c *counterCheck) loseDefinitions(above replicastate.Edges) {
	first, last := decide.TableOf(above.First.Key), decide.TableOf(above.Last.Key)
	lost := map[int64]bool{first: true, last: true}
	for _, replica := range c.Reports.Activity {
		for _, t := range replica.Tables {
			if first < t.Table && t.Table < last {
				lost[t.Table] = true
			}
		}
	}
	for i := range c.schema.Tables {
		for _, id := range idsOf(&c.schema.Tables[i]) {
			delete(lost, id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(lost)) {
		c.notes.Losses = append(c.notes.Losses,
			lossranges.Finding{Span: keyrange.TableSpan(id),
				Naming: loss.NameOf(c.Reports.Tables, id), Fate: plan.FateLost,
				Cause: replicastate.LossDefinition})
	}
}

// checkTables adds the counters that have rows above them to Behind. edges are those of c.spans.
func (c *counterCheck) checkTables(edges []replicastate.Edges) {
	type shared struct {
		table   int64
		counter string
	}
	at := map[shared]int{} // in Behind
	for _, x := range c.tables {
		found := c.findHighest(x, edges)
		if found.Highest == 0 {
			continue
		}
		found.SQL = x.Raise(x.table.DB, x.table.Name, found.Highest+1)
		// Two kinds of ids in a table can share one counter. List it once, with the higher id.
		counter := shared{x.table.ID, x.Counter}
		if i, ok := at[counter]; !ok {
			at[counter] = len(c.Behind)
			c.Behind = append(c.Behind, found)
		} else if found.Highest > c.Behind[i].Highest {
			c.Behind[i] = found
		}
	}
}

// findHighest returns a counter with the highest id above it, if any. It adds the counter to
// Unchecked if there may be a higher one.
func (c *counterCheck) findHighest(x tableCounter, edges []replicastate.Edges) restart.Counter {
	found := restart.Counter{Table: x.table.FullName(), Use: x.Use, Value: x.value}
	unsure := x.skipped
	for _, e := range edges[x.from:x.to] {
		found.Highest, unsure = max(found.Highest, x.Of(e.Last.Key)), unsure || e.Unsure
		c.noteLag(x.assigned, c.latestRaiseTS(e))
	}
	if unsure || x.hasMax {
		c.Unchecked = append(c.Unchecked, found)
	}
	return found
}

// latestRaiseTS returns a time by which TiDB must have raised a counter; 0 if none is known. e has
// rows with ids above the stored counter. TiDB raises a counter before it uses an id, so the older
// row gives that time.
//
// A row counts only if it is newer than the last write to the schema. An older row may be restored
// or imported: its timestamp is from before its ingest, and proves no lag.
func (c *counterCheck) latestRaiseTS(e replicastate.Edges) (ts mvcc.TS) {
	for _, row := range []replicastate.Edge{e.First, e.Last} {
		if row.TS > c.schema.Written {
			ts = min(cmp.Or(ts, row.TS), row.TS)
		}
	}
	return ts
}

// noteLag notes that the range x, which stores a counter, lacks a write from the time ts or
// earlier. It notes nothing if ts is 0, or in a mend. Nor does it if the low counter has another
// explanation: the schema is damaged (Partial), or x lacks no write, so that the rows were
// ingested.
func (c *counterCheck) noteLag(x *decide.AssignedRange, ts mvcc.TS) {
	if ts != 0 && c.Opt.Mend == nil && !c.isKeeping() && !c.schema.Partial &&
		c.doubtsCountersOf(x) {
		c.lags.Add(x, ts)
	}
}
