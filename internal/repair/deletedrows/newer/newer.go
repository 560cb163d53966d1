// Package newer lists the committed versions that are newer than a time: those that a rewind
// deletes. It reads them from the stores, or from their undo files.
package newer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Each store sends its own versions (localnewer.go), and the control host merges these streams. So
// a version is found even if damage has taken it from the best replica. If the replicas of a range
// agree, only the best one sends its versions (agreement.go).

// List is the part of a cluster that was committed after a time. Its Snapshot is at the end of
// time.
type List struct {
	*cluster.Snapshot
	t mvcc.TS
}

// Than decides which locks belong to transactions that have committed after t.
func Than(ctx context.Context, c *cluster.Cluster, t mvcc.TS) (List, error) {
	s, err := c.AtEnd(ctx, t)
	return List{s, t}, err
}

// MayLackVersions tells whether a store may hold versions that cannot be listed: in log entries
// that cannot be applied offline, in the log of a region whose records are lost, or in a snapshot
// that TiKV was applying.
func (n List) MayLackVersions() bool {
	return slices.ContainsFunc(n.Ranges(), func(r cluster.RankedRange) bool {
		return len(r.Holders) > 0 && (r.Holders[0].Stopped != "" || r.Holders[0].HasUnknownRows())
	})
}

// Options select the versions of List.Each, and their fields.
type Options struct {
	// OnlyPending selects the versions that are in unapplied entries, or behind locks.
	OnlyPending bool
	// Rows leaves out index entries, and sets Value instead of ValueSize and Existed.
	Rows bool
	// Previous needs Rows. After the versions of a key, it adds the one that the rewind restores,
	// if there is any. Replicas that differ add several. If damage hides it, its CommitTS is 0.
	Previous bool
	// SizeLimit is how many bytes of long values a store reads to set ValueSize. Once it has read
	// them, each further one counts with their mean size. The same holds for restored values.
	SizeLimit int64
	// Agreement is a result of FindAgreement for the same stores and time. If it is nil, all
	// replicas send their versions.
	Agreement *Agreement
	// Vote decides between replicas that differ. DisputesLone is for versions that no vote has
	// seen, and that GC cannot have deleted. It disputes a version that only one replica has,
	// although another has applied the same entries.
	Vote         plan.RowsVote
	DisputesLone bool
}

// Version is a Put or a Delete that a rewind deletes.
type Version struct {
	cluster.Row
	// RecordSize is that of the write record with its key. ValueSize is 0 for an index entry.
	// For a Delete, it is the size of the value that the rewind restores.
	RecordSize, ValueSize int64
	// Existed: a reader at the time of the rewind finds the key.
	Existed bool
	// Replicas counts the replicas that have the version. OnBest: the best one is among them.
	Replicas int64
	OnBest   bool

	// unapplied: the replica has the write record only in its raft log.
	unapplied bool
}

// errEnough ends a merge early.
var errEnough = errors.New("no more versions are needed")

// Each calls fn once for each version: by key, the newest first. join.go says what it gets if the
// replicas differ.
func (n List) Each(ctx context.Context, o Options, fn func(*Version) error) error {
	// A replica that stands for others can still meet damage, in a record that the checksums do not
	// cover. Another replica may have that record, so all of them send from there on.
	var damaged *cluster.Row
	err := n.merge(ctx, o, scan.SpanOf(nil, nil), func(v *Version, isJoined bool) error {
		if v.Err != nil && !isJoined {
			damaged = &cluster.Row{Key: bytes.Clone(v.Key), CommitTS: max(v.CommitTS, n.t)}
			return errEnough
		}
		return fn(v)
	})
	if damaged == nil {
		return err
	}
	o.Agreement = nil
	rest := cluster.Span{Start: mvcc.LockKey(damaged.Key), End: scan.SpanOf(nil, nil).End}
	return n.merge(ctx, o, rest, func(v *Version, _ bool) error {
		if v.CommitTS > damaged.CommitTS && bytes.Equal(v.Key, damaged.Key) {
			return nil // fn has got it already
		}
		return fn(v)
	})
}

// chooseSenders returns the keys for which each store sends its versions.
func (n List) chooseSenders(keys cluster.Span, a *Agreement) map[*cluster.Member][]cluster.Span {
	spans := map[*cluster.Member][]cluster.Span{}
	for _, r := range keyrange.Overlapping(n.Ranges(), keys) {
		senders := r.Holders
		if a.covers(r) {
			senders = senders[:1]
		}
		for _, p := range senders {
			spans[p.On] = keyrange.Append(spans[p.On], r.Within(keys))
		}
	}
	return spans
}

// buffersAhead is how many buffers all stores together may send before merge reads them.
const buffersAhead = 32

// merge calls fn for the versions of some keys. isJoined is false if one replica has stood for all.
func (n List) merge(ctx context.Context, o Options, keys cluster.Span,
	fn func(v *Version, isJoined bool) error) error {
	var advancing []*newerStream
	spans := n.chooseSenders(keys, o.Agreement)
	for _, m := range n.Members {
		if len(spans[m]) == 0 {
			continue
		}
		q := query{After: n.t, Spans: spans[m], OnlyPending: o.OnlyPending,
			Previous: o.Previous, SizeLimit: o.SizeLimit, Indexes: !o.Rows, Values: o.Rows,
			Sizes: !o.Rows}
		s := cluster.NewDecoder(ctx, m, buffersAhead/len(spans),
			func(ctx context.Context, w io.Writer) error { return askNewer.Copy(ctx, m, q, w) })
		defer s.Close()
		advancing = append(advancing, &newerStream{Decoder: s, on: m})
	}
	all := slices.Clone(advancing)
	var current *cluster.RankedRange // that of the last version
	var isAgreed bool                // in current
	var rowKey []byte
	var queue []*newerStream // the streams that have not ended, sorted by their next version
	for {
		for _, s := range advancing {
			more, err := s.advance()
			if err != nil {
				return err
			}
			if more {
				i, _ := slices.BinarySearchFunc(queue, s, (*newerStream).compare)
				queue = slices.Insert(queue, i, s)
			}
		}
		if len(queue) == 0 {
			return nil
		}
		same := 1
		for same < len(queue) && queue[same].compare(queue[0]) == 0 {
			same++
		}
		advancing = append(advancing[:0], queue[:same]...)
		queue = slices.Delete(queue, 0, same)
		v := &advancing[0].head
		rowKey = mvcc.EncodeBytes(append(rowKey[:0], mvcc.DataPrefix), v.Key)
		if current == nil || !current.Has(rowKey) {
			current = keyrange.At(n.Ranges(), rowKey)
			isAgreed = o.Agreement.covers(*current)
		}
		standsForAll := isAgreed && advancing[0].on == current.Holders[0].On
		if standsForAll {
			v.Replicas, v.OnBest = int64(len(current.Holders)), true
		} else if v = o.join(rowKey[1:], current.Holders, advancing); v == nil ||
			v.CommitTS == 0 && v.Err != nil && isSentByIntact(v.Key, current.Holders, all) {
			continue
		}
		o.disputeUnsure(rowKey[1:], v)
		if err := fn(v, !standsForAll); err != nil {
			return err
		}
	}
}

// isSentByIntact tells whether an intact replica has sent all its versions of a key. Then damage in
// another replica hides no previous version that the intact one has not sent.
func isSentByIntact(key []byte, replicas []cluster.StoreReplica, streams []*newerStream) bool {
	return slices.ContainsFunc(streams, func(s *newerStream) bool {
		return bytes.Equal(s.passedKey, key) && !bytes.Equal(s.head.Key, key) &&
			slices.ContainsFunc(replicas,
				func(p cluster.StoreReplica) bool { return p.On == s.on && p.Gaps == "" })
	})
}

// newerStream has the versions of one store.
type newerStream struct {
	*cluster.Decoder
	on   *cluster.Member
	head Version // the next version
	// passedKey is the key of the version before head.
	passedKey []byte
}

func (s *newerStream) compare(o *newerStream) int {
	return cmp.Or(bytes.Compare(s.head.Key, o.head.Key),
		cmp.Compare(o.head.CommitTS, s.head.CommitTS))
}

// advance reads the next version into head. It returns false at the end of the stream.
func (s *newerStream) advance() (bool, error) {
	v := &s.head
	s.passedKey = append(s.passedKey[:0], v.Key...)
	if more, err := s.ReadRow(&v.Row); err != nil {
		return false, err
	} else if !more {
		return false, s.End()
	}
	var facts [4]uint64 // as writeNewer writes them
	if err := s.ReadNumbers(facts[:]); err != nil {
		return false, err
	}
	v.RecordSize, v.ValueSize = int64(facts[0]), int64(facts[1])
	v.Existed, v.unapplied = facts[2] != 0, facts[3] != 0
	return true, nil
}
