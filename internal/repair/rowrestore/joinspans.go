package rowrestore

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A replica with gaps gets rows from the other replicas, span by span. This file pairs these rows
// with the store's own, and writes the result to the view. keyJoin decides each single key.

// Joined is the result of Join.
type Joined struct {
	Added int64 // records
	// GivenUp are the rows that only the kept replica had, and that the join has deleted, in key
	// order. An intact replica may also lack a row by a fault, so the loss check has to judge them.
	GivenUp []report.Row

	// changes collects the changes of all keys in joinSpan. Join writes them to the store's view at
	// the end.
	changes []change
}

// Join gives the replica of a store the records that only other replicas have, and deletes those
// that the damage has uncovered. until is the newest timestamp that the repair keeps.
func Join(s *scan.Store, p *report.JoinRows, until mvcc.TS) (*Joined, error) {
	out := new(Joined)
	// p.Rows has one element for each span and sender, sorted by start key.
	for i := 0; i < len(p.Rows); {
		n := i + 1 // p.Rows[i:n] will be the senders of one span
		for n < len(p.Rows) && bytes.Equal(p.Rows[n].Start, p.Rows[i].Start) {
			n++
		}
		if err := out.joinSpan(s, p.Rows[i:n], p, until); err != nil {
			return nil, err
		}
		i = n
	}
	ov := s.DB.NewOverlay()
	defer ov.Close()
	for _, c := range out.changes {
		if c.kind == ikey.KindPut {
			out.Added++
		}
		if err := ov.Add(c.CF, c.kind, c.Key, c.Value); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// joinSpan plans the changes for a span of which other replicas have sent their rows.
func (out *Joined) joinSpan(s *scan.Store, sent []report.Rows, p *report.JoinRows,
	until mvcc.TS) error {
	rowsBySender := make([]map[string]*row, len(sent))
	for i, r := range sent {
		rowsBySender[i] = groupByKey(r.Records)
	}
	ownRows, err := readOwn(s, sent, rowsBySender)
	if err != nil {
		return err
	}
	for _, x := range ownRows {
		j := keyJoin{
			own:         replicaRow{row: x, intact: sent[0].KeptIntactIn},
			safePoint:   p.SafePoint,
			lockHorizon: p.Resolved,
			ownValue:    func(ts mvcc.TS) ([]byte, error) { return x.value(s, ts) },
		}
		for i, r := range sent {
			theirs := rowsBySender[i][string(x.key)]
			if theirs == nil {
				theirs = newRow(x.key)
			}
			j.others = append(j.others, describeSentRow(theirs, r, p))
		}
		if err := j.join(); err != nil {
			return err
		}
		out.changes = append(out.changes, j.changes...)
		if v, found := j.findGivenUp(until); found {
			out.GivenUp = append(out.GivenUp, report.Row{Key: x.key[1:],
				Versions: []report.RowVersion{{Commit: v.ts, Start: v.StartTS}}})
		}
	}
	return nil
}

// groupByKey groups the records of one sender into rows.
func groupByKey(records []report.Record) map[string]*row {
	byKey := map[string]*row{}
	for _, rec := range records {
		key, ts, ok := split(rec.CF, rec.Key)
		if !ok {
			continue
		}
		if byKey[string(key)] == nil {
			byKey[string(key)] = newRow(key)
		}
		byKey[string(key)].add(rec.CF, ts, rec.Value)
	}
	return byKey
}

// describeSentRow returns a row together with the facts that tell how complete it is.
func describeSentRow(x *row, sent report.Rows, p *report.JoinRows) replicaRow {
	if sent.AllTypes {
		return replicaRow{row: x, intact: sent.IntactIn, completeAfter: p.Resolved}
	}
	// The store has sent only Put and Delete locks, and has left out records up to the safe point.
	return replicaRow{row: x, intact: sent.IntactIn, completeAfter: p.SafePoint,
		onlyPutDeleteLocks: true}
}

// readOwn returns this store's rows in the span of sent, in key order. It adds an empty row for
// each key that only the senders have.
//
// If no replica is intact in any column family, readOwn reads only the sent keys. Otherwise it
// reads the entire span. An own record may then have to be deleted just because an intact replica
// lacks it.
func readOwn(s *scan.Store, sent []report.Rows, rowsBySender []map[string]*row) ([]*row, error) {
	ownRows := map[string]*row{}
	for _, theirs := range rowsBySender {
		for key, x := range theirs {
			ownRows[key] = newRow(x.key)
		}
	}
	spans := []keyrange.Span{sent[0].Span}
	if !slices.ContainsFunc(sent, func(r report.Rows) bool {
		return r.IntactIn.Or(r.KeptIntactIn).Any()
	}) {
		spans = nil
		for _, x := range sortedRows(ownRows) {
			// This span has only the key of x. Spans lack the prefix 'z' of database keys.
			spans = append(spans, keyrange.Span{Start: x.key[1:], End: append(x.key[1:], 0)})
		}
	}
	cursor := openCursor(s, sent[0].Span, nil)
	for _, span := range spans {
		for x := range rowsIn(cursor, span, nil) {
			ownRows[string(x.key)] = x
		}
	}
	if err := cursor.Close(); err != nil {
		return nil, err
	}
	return sortedRows(ownRows), nil
}
