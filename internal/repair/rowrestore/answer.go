package rowrestore

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the rows that a replica with gaps can get from the others. Its store calls Sums.
// The store of each other replica calls Differing with these sums, and sends its rows where they
// differ. Join then adds the missing records.

// rowsPerSum is the number of rows in one checksum. If one of them differs, the other replica sends
// all its rows of that span.
const rowsPerSum = 128

// Sums returns checksums of the rows of a store in some spans, one for every rowsPerSum rows. The
// stores of the other replicas pass them to Differing.
// The spans of the sums cover q.Spans without holes, so a row that this store has lost still falls
// into one of them.
func Sums(s *scan.Store, q report.SumsQuery) (out report.RowSums, err error) {
	for _, span := range q.Spans {
		c := openCursor(s, span, nil) // nil: only stored rows, without unapplied entries
		var have []*row
		for x := range rowsIn(c, span, nil) {
			if len(have) == rowsPerSum {
				border := x.key[1:] // without the prefix of data keys
				out.Sums = append(out.Sums, report.RowSum{
					Start: span.Start, End: border, Sum: sumOf(have, q.Resolved)})
				span.Start, have = border, nil
			}
			have, out.Runs = append(have, x), x.appendRuns(out.Runs, q.Resolved)
		}
		if err := c.Close(); err != nil {
			return report.RowSums{}, err
		}
		out.Sums = append(out.Sums, report.RowSum{Span: span, Sum: sumOf(have, q.Resolved)})
	}
	return out, nil
}

// sumOf hashes the locks and the needed write records of some rows, without their values in the
// default column family. A replica with the same sum has nothing to add.
func sumOf(rows []*row, resolved mvcc.TS) replicastate.Fingerprint {
	var parts [][]byte
	for _, x := range rows {
		needed := x.neededWrites(resolved)
		if len(needed) == 0 && x.lock == nil {
			continue
		}
		stamps := []byte{}
		for _, v := range needed {
			stamps = binary.BigEndian.AppendUint64(stamps, uint64(v.ts))
		}
		parts = append(parts, x.key, x.lock, stamps)
		for _, v := range needed {
			parts = append(parts, v.raw)
		}
	}
	return replicastate.FingerprintOf(parts...)
}

// neededWrites returns the write records that are worth comparing and sending, newest first.
// resolved is a timestamp before which no open lock began. All later records are needed, because
// they may decide a lock. Of the others, only the newest Put or Delete is needed: readers find it.
//
// For example, with resolved = 25 and Puts at 40, 30, 20 and 10, it omits only the Put at 10.
func (x *row) neededWrites(resolved mvcc.TS) []version {
	firstOld := slices.IndexFunc(x.writes, func(v version) bool { return v.ts <= resolved })
	if firstOld < 0 {
		return x.writes
	}
	out := x.writes[:firstOld:firstOld]
	if i := slices.IndexFunc(x.writes[firstOld:], version.changesRow); i >= 0 {
		out = append(out, x.writes[firstOld+i])
	}
	return out
}

// Differing returns this store's rows of a region, for another replica. The rows include the writes
// of unapplied entries.
//
// For each of q.Sums that differs from the sum here, it returns all rows of that span. For each of
// q.Spans, it compares nothing, and returns only the records of the unapplied entries.
func Differing(s *scan.Store, region scan.Region, q report.DiffQuery) (out []report.Rows,
	err error) {
	spans := slices.Clone(q.Spans)
	for _, c := range q.Sums {
		spans = append(spans, c.Span)
	}
	unapplied, err := readUnapplied(s, region, spans, q)
	if err != nil {
		return nil, err
	}
	send := func(span keyrange.Span, ours []*row) (err error) {
		rows := report.Rows{Span: span, StoreID: s.Ident.StoreID, AllTypes: true}
		for _, x := range ours {
			rows.Records, err = x.appendTo(rows.Records, s, x.writesToSend(q.Resolved, q.Runs))
			if err != nil {
				return err
			}
		}
		out = append(out, rows)
		return nil
	}
	for _, span := range q.Spans {
		c := s.NewCursor(context.Background(), scan.Selection{Log: unapplied}) // no stored records
		logged := slices.Collect(rowsIn(c, span, unapplied))
		sendErr := send(span, logged)
		closeErr := c.Close()
		if err := cmp.Or(sendErr, closeErr); err != nil {
			return nil, err
		}
	}
	d := region.State.Region
	c := openCursor(s, keyrange.Span{Start: d.StartKey, End: d.EndKey}, unapplied)
	for _, theirs := range q.Sums {
		ours := slices.Collect(rowsIn(c, theirs.Span, unapplied))
		if sumOf(ours, q.Resolved) != theirs.Sum {
			if err = send(theirs.Span, ours); err != nil {
				break
			}
		}
	}
	if err = cmp.Or(c.Close(), err); err != nil {
		return nil, err
	}
	return out, nil
}

// appendTo appends some versions of a row and its lock, with their values.
func (x *row) appendTo(out []report.Record, s *scan.Store, writes []version) ([]report.Record,
	error) {
	appendValue := func(start mvcc.TS) error {
		v, err := x.value(s, start)
		if err != nil {
			return err
		}
		if v != nil {
			out = append(out, report.Record{CF: scan.CFDefault, Key: mvcc.AppendTS(x.key, start),
				Value: v})
		}
		return nil
	}
	for _, v := range writes {
		out = append(out, report.Record{CF: scan.CFWrite, Key: mvcc.AppendTS(x.key, v.ts),
			Value: v.raw})
		if v.hasLongValue {
			if err := appendValue(v.StartTS); err != nil {
				return nil, err
			}
		}
	}
	if x.lock != nil {
		out = append(out, report.Record{CF: scan.CFLock, Key: x.key, Value: x.lock})
	}
	// A lock can have a value in the default column family, too.
	if l, ok := x.parseLock(); ok && l.NeedsDefault() {
		err := appendValue(l.StartTS)
		return out, err
	}
	return out, nil
}
