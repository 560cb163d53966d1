package cluster

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Window selects the Puts and Deletes with a commit_ts in (After, Until].
type Window struct {
	After, Until mvcc.TS
	// Txn, if it is not 0, selects only transactions that began or committed at this time.
	Txn mvcc.TS `json:",omitempty"`
	// Locks adds the writes of committed transactions whose keys still have a lock instead of a
	// write record. They come after the other versions of each span.
	Locks bool `json:",omitempty"`
	// NoValues leaves out the values.
	NoValues bool `json:",omitempty"`
}

func (w Window) has(start, commit mvcc.TS) bool {
	return w.After < commit && commit <= w.Until &&
		(w.Txn == 0 || w.Txn == start || w.Txn == commit)
}

// VersionQuery asks one store for the versions of a Window in Query.Spans. Query.T is the time of
// the Snapshot. With Window.Locks, a lock counts if its transaction has committed by then.
type VersionQuery struct {
	Query
	Window
}

// Versions calls fn for the versions of the window w in the spans: by key, the newest first. It
// reads each range from its best replica, whose store runs writeVersions. GC may have deleted some
// versions.
func (s *Snapshot) Versions(ctx context.Context, spans []Span, w Window,
	fn func(*Row) error) error {
	return readAll(ctx, s.chunks(bestLayer, spans...),
		func(ctx context.Context, m *Member, spans []Span, out io.Writer) error {
			return askVersions.Copy(ctx, m, VersionQuery{Query{s.T, spans}, w}, out)
		}, func(_ byte, r *Row) error { return fn(r) })
}

// writeVersions answers askVersions on the host of a store. It encodes the versions of each span
// into w, followed by an end marker.
func (l *Local) writeVersions(ctx context.Context, q VersionQuery, w io.Writer) error {
	out := NewEncoder(w)
	for _, s := range q.Spans {
		readErr := l.eachVersion(ctx, q, s, nil, out.WriteRow)
		endErr := out.EndSpan()
		if err := errors.Join(readErr, endErr); err != nil {
			return err
		}
	}
	return out.Flush()
}

// eachVersion calls fn for the versions of one span of a query. It reuses the Row between calls. A
// damaged value sets Row.Err, and does not end the scan. track shows the progress, and may be nil.
func (l *Local) eachVersion(ctx context.Context, q VersionQuery, s Span, track *scan.Track,
	fn func(*Row) error) (err error) {
	values := &LongValues{l.store.Values(s.End), l.store}
	defer func() { err = cmp.Or(err, values.Close()) }()
	var r Row
	emitVersion := func(user []byte, w mvcc.Write, commit mvcc.TS) error {
		if !q.has(w.StartTS, commit) {
			return nil
		}
		r = Row{Key: user, CommitTS: commit, StartTS: w.StartTS,
			Deleted: w.Type == mvcc.WriteDelete}
		if !q.NoValues {
			if err := values.Fill(&r, w); err != nil {
				return err
			}
		}
		return fn(&r)
	}
	// First the Puts and Deletes of the write column family. Undecodable records are skipped.
	in, err := l.store.WritesAfter(q.After, s.Start, s.End)
	if err != nil {
		return err
	}
	records := 0
	var interruptErr, emitErr error
	for more := in.First(); more && interruptErr == nil && emitErr == nil; more = in.Next() {
		records++
		if records%recordsPerCheck == 0 {
			track.At(in.User())
			interruptErr = errs.Interrupted(ctx)
		}
		prefix, commit, ok := mvcc.SplitKey(in.User())
		if !ok || commit <= q.After || commit > q.Until {
			continue
		}
		w, err := mvcc.ParseWrite(in.Value())
		if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
			continue
		}
		if user, err := mvcc.UserKey(prefix); err == nil {
			emitErr = emitVersion(user, w, commit)
		}
	}
	track.End()
	if err := errors.Join(interruptErr, emitErr, in.Err(), in.Close()); err != nil {
		return err
	}
	if !q.Locks {
		return nil
	}
	// Then the versions of committed transactions that are still locks.
	v, err := l.View(q.T)
	if err != nil {
		return err
	}
	return v.EachCommit(s.Start, s.End, emitVersion)
}

// recordsPerCheck is how often a scan of versions reports progress, and looks for an interrupt.
const recordsPerCheck = 1024
