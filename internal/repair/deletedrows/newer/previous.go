package newer

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file completes undo files with Kept.LacksPrevious. It looks up the rows at T in a cluster
// that was rewound to T, and may have served since. Each row comes from the store that has its best
// replica now.
//
// GC deletes a version only if a newer one is not after the safe point. It can leave an older one
// behind, or nothing at all. So if the safe point has passed T, a result is proven only if it is a
// version, and the row has no other one between T and the safe point.

// Previous replaces the placeholders of kept.go.
type Previous struct {
	// Cluster has the repaired stores, which must answer by AttachPrevious. It may be nil.
	Cluster *cluster.Cluster
	T       mvcc.TS
	// SafePoint is the highest one that GC may have used since the rewind; 0: no store has run.
	SafePoint mvcc.TS
	// MayDiffer is plan.RowsNote.ComparesPrevious. The version that one replica has sent is then no
	// substitute for that of another.
	MayDiffer bool
	// Lost are the user keys whose versions a later repair may have lost: a result of Union.
	Lost []keyrange.Span
	// Unproven counts the rows whose previous version the last call of Fill could not prove.
	Unproven int64
}

// rowsAtT answers askPrevious. It is no cluster.Local, because the undo files have that.
type rowsAtT struct{ store *scan.Store }

// AttachPrevious makes an opened store answer Previous.Fill.
func AttachPrevious(to *rpc.Local, s *scan.Store) { to.Attach(rowsAtT{s}) }

// previousQuery has ascending user keys. The answer is a stream with one record for each.
type previousQuery struct {
	T, SafePoint mvcc.TS
	Keys         [][]byte
}

var askPrevious = rpc.NewStream("read/previous", rpc.Writes(rowsAtT.write))

func (a rowsAtT) write(ctx context.Context, q previousQuery, w io.Writer) (err error) {
	atT, atSafePoint := a.store.NewRowProbe(q.T), a.store.NewRowProbe(q.SafePoint)
	values := cluster.NewLongValues(a.store)
	defer func() { err = cmp.Or(err, atT.Close(), atSafePoint.Close(), values.Close()) }()
	out := cluster.NewEncoder(w)
	var key []byte
	for _, user := range q.Keys {
		key = mvcc.EncodeBytes(append(key[:0], mvcc.DataPrefix), user)
		// If the version at the safe point is not after T, it is also the one at T.
		probe := atT
		if q.SafePoint > q.T {
			probe = atSafePoint
		}
		row, err := findVersion(probe, values, key, user)
		if err != nil {
			return err
		}
		switch {
		case row.Err != nil || row.CommitTS > q.T || row.Key == nil && q.SafePoint > q.T:
			row = cluster.Row{Deleted: true, CommitTS: placeholder}
		case row.Key == nil:
			row = cluster.Row{Deleted: true, CommitTS: provenAbsent}
		}
		row.Key = nil // the caller knows it
		if err := out.WriteRow(&row); err != nil {
			return err
		}
	}
	if err := errs.Interrupted(ctx); err != nil {
		return err
	}
	return out.Flush()
}

// findVersion returns the version that a probe finds, with its value; the zero Row if there is
// none. If damage hides it, Row.Err is set. key is the database key of user, without a timestamp.
func findVersion(probe *scan.RowProbe, values *cluster.LongValues,
	key, user []byte) (cluster.Row, error) {
	commit, record, err := probe.Find(key)
	if commit == 0 && err == nil || errs.IgnoreUnreadable(err) != nil {
		return cluster.Row{}, err
	}
	if err != nil {
		return cluster.Row{Key: user, Err: err}, nil
	}
	row := cluster.Row{Key: user, CommitTS: commit, Deleted: record == nil}
	if record == nil {
		return row, nil
	}
	var write mvcc.Write
	if write, row.Err = mvcc.ParseWrite(record); row.Err != nil {
		return row, nil
	}
	err = values.Fill(&row, write)
	return row, err
}

// lookupWeight is about the memory of the versions whose rows are looked up together. rowWeight is
// that of a version without its key and its value.
const lookupWeight, rowWeight = 1 << 20, 96

// lookup has consecutive versions. The stores look up their placeholders in the background.
type lookup struct {
	versions []cluster.Row
	data     []byte // their keys and values
	// asked has the previous versions to look up, and keys their keys for each store.
	asked   []askedVersion
	keys    map[*cluster.Member][][]byte
	answers map[*cluster.Member]*cluster.Decoder
}

func (l *lookup) close() {
	for _, answer := range l.answers {
		answer.Close()
	}
}

// askedVersion is a place in lookup.versions. on is nil if no store can answer.
type askedVersion struct {
	place int
	on    *cluster.Member
}

var errUnproven = errs.Corruptf("", 0, "the previous version may be gone")

// Fill passes the versions of list on to add, and replaces each placeholder by the previous
// version. If that cannot be proven, Row.Err is set.
//
// The newest previous version of all replicas counts. So a placeholder is looked up even if another
// replica has sent a version: GC or a fault may have taken a newer one from that replica. The
// same holds for provenAbsent, which can stand for a newer Delete.
func (p *Previous) Fill(ctx context.Context, list func(add func(*cluster.Row) error) error,
	add func(*cluster.Row) error) error {
	p.Unproven = 0
	// While the stores answer for one lookup, the next one is filled.
	running, filling := new(lookup), new(lookup)
	defer func() { running.close(); filling.close() }()
	advance := func() error {
		p.start(ctx, filling)
		err := p.finish(running, add)
		running, filling = filling, running
		return err
	}
	var answered []byte // the last key that has got a previous version
	err := list(func(v *cluster.Row) error {
		isPrevious := v.CommitTS <= p.T
		if !isPrevious && len(filling.data)+rowWeight*len(filling.versions) >= lookupWeight {
			if err := advance(); err != nil {
				return err
			}
		}
		isSecond := isPrevious && bytes.Equal(v.Key, answered)
		if !isSecond {
			filling.collect(v)
		}
		if isPrevious {
			answered = append(answered[:0], v.Key...)
		}
		if isPlaceholder(v) || isSecond && v.CommitTS == provenAbsent {
			filling.askForLast(p.chooseStore(v.Key))
		}
		return nil
	})
	if err == nil {
		err = advance()
	}
	if err != nil {
		return err
	}
	return p.finish(running, add)
}

// collect copies a version into l. If l.data grows, the earlier versions keep its old array.
func (l *lookup) collect(v *cluster.Row) {
	key := len(l.data)
	value := key + len(v.Key)
	l.data = append(append(l.data, v.Key...), v.Value...)
	copied := *v
	copied.Key, copied.Value = l.data[key:value], l.data[value:]
	l.versions = append(l.versions, copied)
}

// askForLast lets m look up the row of the last version.
func (l *lookup) askForLast(m *cluster.Member) {
	last := len(l.versions) - 1
	if n := len(l.asked); n > 0 && l.asked[n-1].place == last {
		return
	}
	l.asked = append(l.asked, askedVersion{last, m})
	if m != nil {
		if l.keys == nil {
			l.keys = map[*cluster.Member][][]byte{}
		}
		l.keys[m] = append(l.keys[m], l.versions[last].Key)
	}
}

// chooseStore returns the store with the best replica of a row; nil if that may be missing rows.
func (p *Previous) chooseStore(user []byte) *cluster.Member {
	if p.Cluster == nil || keyrange.HasKey(p.Lost, user) {
		return nil
	}
	for _, r := range keyrange.At(p.Cluster.Ranges(), mvcc.LockKey(user)).Readable() {
		if !r.HasUnknownRows() && (r.Gaps == "" || p.SafePoint == 0) {
			return r.On
		}
	}
	return nil
}

func (p *Previous) start(ctx context.Context, l *lookup) {
	l.answers = map[*cluster.Member]*cluster.Decoder{}
	for m, keys := range l.keys {
		q := previousQuery{T: p.T, SafePoint: p.SafePoint, Keys: keys}
		l.answers[m] = cluster.NewDecoder(ctx, m, buffersAhead/len(l.keys),
			func(ctx context.Context, w io.Writer) error { return askPrevious.Copy(ctx, m, q, w) })
	}
}

// finish passes the versions of l to add, and empties l.
func (p *Previous) finish(l *lookup, add func(*cluster.Row) error) error {
	asked := l.asked
	var found cluster.Row
	for i := range l.versions {
		v := &l.versions[i]
		if key := v.Key; len(asked) > 0 && asked[0].place == i {
			found = cluster.Row{Deleted: true, CommitTS: placeholder}
			if m := asked[0].on; m != nil {
				if _, err := l.answers[m].ReadRow(&found); err != nil {
					return err
				}
			}
			if v.CommitTS <= found.CommitTS && found.CommitTS <= p.T ||
				p.MayDiffer && isPlaceholder(&found) {
				*v = found
			}
			if isPlaceholder(v) {
				*v = cluster.Row{Err: errUnproven}
				p.Unproven++
			}
			v.Key, asked = key, asked[1:]
		}
		if err := add(v); err != nil {
			return err
		}
	}
	for _, answer := range l.answers {
		if err := answer.End(); err != nil {
			return err
		}
	}
	l.close()
	*l = lookup{versions: l.versions[:0], data: l.data[:0], asked: l.asked[:0]}
	return nil
}
