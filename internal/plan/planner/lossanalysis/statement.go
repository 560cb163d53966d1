package lossanalysis

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file makes the loss statement. For each affected key range, it tells the operator from which
// time writes are missing after the repair, or may be, and why. It has three sources:
//   - the losses that earlier steps of the planner have put into la.notes.losses;
//   - the doubts: key ranges whose replica may lack the writes after some time (Since);
//   - the missing keys: single keys that a committed transaction has written, and that the result
//     lacks.

// stateLosses appends the doubts and the missing keys to la.notes.losses, and returns the statement
// of all losses. It returns nil if the plan rewinds one store without its cluster (Alone).
func (la *Analysis) stateLosses() *plan.Losses {
	doubts := la.doubts
	la.doubts = nil // there can be one for each region, and the statement needs their memory
	if la.Alone() {
		return nil
	}
	var until mvcc.TS // no missing write is newer; 0: not known
	for _, p := range la.Reports.PD {
		// PD's last timestamp (TSO) bounds the missing writes. That fails if a later timestamp is
		// known: this directory of PD is then old. It also fails if stores are lost: they may have
		// continued with other PD members.
		if p.TSO >= la.MaxTS() && len(la.Opt.FailedStores) == 0 {
			until = max(until, p.TSO)
		}
	}
	la.notes.Losses = slices.Grow(la.notes.Losses, len(doubts))
	for _, d := range doubts {
		d.Until = until
		// Imported rows can have timestamps of any age.
		if d.importing && d.Since < la.LastTS() {
			d.Since = 0
		}
		la.notes.Losses = append(la.notes.Losses, d.Finding)
	}
	for _, t := range la.MissingKeys {
		// Report the missing key as lost, with three exceptions:
		//   - Its range has no replica, so the entire range is reported already.
		//   - A join may bring the key from another replica.
		//   - The transaction has committed after T, so the rewind deletes it anyway.
		if !t.Assigned.HasReplica() || la.Joins[t.Assigned.Survivors] || t.CommitTS > la.LastTS() {
			continue
		}
		key, fate := mvcc.EncodeBytes(nil, t.Key), plan.FateLost
		if la.mayBeDropped(keyrange.TableOf(key)) {
			fate = plan.FatePossible
		}
		la.notes.Losses = append(la.notes.Losses, lossranges.Finding{
			Start: key, End: append(slices.Clip(key), 0),
			Fate: fate, Cause: replicastate.LossPartialTxn, Rows: 1,
			Since: t.CommitTS - 1, Until: t.CommitTS})
	}
	catalog := la.Catalog()
	catalog.OtherData = la.findOtherData(doubts)
	return catalog.OfCluster(la.notes.Losses)
}

// findOtherData returns the lossranges.Catalog.OtherData that the missing keys and the replicas of
// some doubts show. A replica's activity does not tell the schema from other keys outside of
// tables.
func (la *Analysis) findOtherData(doubts []*doubt) []keyrange.Span {
	var written []keyrange.Span
	for _, d := range doubts {
		tables, r := la.Activity(d.assigned).Tables, d.assigned.Replica.Region
		if len(tables) > 0 && tables[0].Table == 0 && !la.SchemaIn(r.StartKey, r.EndKey) {
			written = append(written, d.Span)
		}
	}
	for _, t := range la.MissingKeys {
		written = append(written, keyrange.SpanOfRows(t.Key, t.Key))
	}
	allTables := keyrange.Span{Start: keyrange.TableSpan(0).Start, End: []byte("u")}
	return keyrange.Outside(keyrange.Union(written),
		[]keyrange.Span{keyrange.SchemaSpan, allTables})
}

// rateDamage sets Lost in each problem about a damaged file, if that damage may cost data. It costs
// nothing if other replicas have the records. Lost is set in two cases:
//   - The plan keeps a replica of that store, and the replica still lacks records.
//   - The store has a damaged raft log, and such stores are a majority of some region. A committed
//     entry may then be in no log.
func (la *Analysis) rateDamage() {
	logDamaged := map[uint64]bool{}
	for _, p := range la.notes.Problems {
		if store, d := problem.DamageOf(p); d != nil &&
			d.Name() == (*problem.RaftLogDamage)(nil).Name() {
			logDamaged[store] = true
		}
	}
	majorityDamaged := len(logDamaged) > 0 &&
		slices.ContainsFunc(la.Regions, func(g decide.RegionReplicas) bool {
			return len(g.Peers) > 0 && replicastate.Quorum(la.Latest(g.Peers),
				func(q raftstate.Peer) bool { return logDamaged[q.StoreID] })
		})
	for i, p := range la.notes.Problems {
		store, d := problem.DamageOf(p)
		if d == nil || !la.Store(store).Damaged {
			continue
		}
		mayLoseEntries := majorityDamaged && logDamaged[store]
		d.Lost = la.StoreLacksRecords[store] || mayLoseEntries
		la.notes.Problems[i] = d
	}
}

// describeWindow tells the operator in which period writes may be missing. The period begins at
// the first sign of lag, or else at the newest commit. It ends at PD's last timestamp, if that is
// known. The result is "" if no commit is known.
func (la *Analysis) describeWindow(c *report.Consistency) string {
	last := mvcc.TS(0)
	for _, p := range la.Reports.PD {
		last = max(last, p.TSO)
	}
	since := la.NewestCommit()
	if since == 0 {
		return ""
	}
	s := "the newest surviving commit is from " + since.RFC3339()
	if lag := olderNonZero(c.TS, c.SilentSince); lag != 0 {
		since, s = lag, "commits may be missing from "+lag.RFC3339()+" on"
	}
	if last > since {
		s += fmt.Sprintf("; PD allocated timestamps until %s at the latest, %s later",
			last.RFC3339(), last.Time().Sub(since.Time()).Round(100*time.Millisecond))
	}
	return s
}

// reportOutdatedRows adds one problem for the outdated rows of all regions.
func (la *Analysis) reportOutdatedRows() {
	rows := slices.Clone(la.OutdatedRows)
	if len(rows) == 0 {
		return
	}
	slices.SortFunc(rows, func(a, b decide.OutdatedRow) int { return bytes.Compare(a.Key, b.Key) })
	p, data := &problem.OutdatedRows{Rows: len(rows)}, la.Data()
	for i, r := range rows {
		p.Stores = append(p.Stores, r.Store)
		if table := keyrange.TableOf(r.Key); i == 0 || table != keyrange.TableOf(rows[i-1].Key) {
			data.AddRows(keyrange.Span{Start: r.Key, End: append(slices.Clip(r.Key), 0)})
		}
	}
	slices.Sort(p.Stores)
	p.Stores, p.Data, p.TableIDs = slices.Compact(p.Stores), data.String(), data.Tables()
	p.First, p.Last = describeRow(rows[0].Key), describeRow(rows[len(rows)-1].Key)
	la.notes.AddProblem(p)
}

func describeRow(key []byte) string {
	user, _ := mvcc.UserKey(append([]byte{mvcc.DataPrefix}, key...))
	return mvcc.DescribeUserKey(user).String()
}
