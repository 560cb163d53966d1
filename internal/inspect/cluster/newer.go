package cluster

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file lists the committed versions that are newer than a time: those that a rewind deletes.
// Each store sends its own (localnewer.go), and the control host merges these streams. So a version
// is found even if damage has taken it from the best replica. If the replicas of a range agree,
// only the best one sends its versions (agreement.go).

// Newer is the part of a cluster that was committed after a time. Its Snapshot is at the end of
// time.
type Newer struct{ *Snapshot }

// NewerThan decides which locks belong to transactions that have committed after t.
func (c *Cluster) NewerThan(ctx context.Context, t mvcc.TS) (Newer, error) {
	s, err := c.resolveLocks(ctx, mvcc.MaxTS, t)
	return Newer{s}, err
}

// MayLackVersions tells whether a store may hold versions that cannot be listed: in log entries
// that cannot be applied offline, in the log of a region whose records are lost, or in a snapshot
// that TiKV was applying.
func (n Newer) MayLackVersions() bool {
	return slices.ContainsFunc(n.ranges, func(r rankedRange) bool {
		return len(r.replicas) > 0 &&
			(r.replicas[0].Stopped != "" || r.replicas[0].hasUnknownRows())
	})
}

// NewerOptions select the versions of Newer.Each, and their fields.
type NewerOptions struct {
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
}

// NewerVersion is a Put or a Delete that a rewind deletes.
type NewerVersion struct {
	Row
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

// Each calls fn once for each version: by key, the newest first. If replicas have different values
// for it, most of them decide, and then the best one.
func (n Newer) Each(ctx context.Context, o NewerOptions, fn func(*NewerVersion) error) error {
	// A replica that stands for others can still meet damage, in a record that the checksums do not
	// cover. Another replica may have that record, so all of them vote from there on.
	var damaged *Row
	err := n.merge(ctx, o, scan.SpanOf(nil, nil), func(v *NewerVersion, isVoted bool) error {
		if v.Err != nil && !isVoted {
			damaged = &Row{Key: bytes.Clone(v.Key), CommitTS: max(v.CommitTS, n.commitsAfter)}
			return errEnough
		}
		return fn(v)
	})
	if damaged == nil {
		return err
	}
	o.Agreement = nil
	rest := Span{Start: mvcc.LockKey(damaged.Key), End: scan.SpanOf(nil, nil).End}
	return n.merge(ctx, o, rest, func(v *NewerVersion, _ bool) error {
		if v.CommitTS > damaged.CommitTS && bytes.Equal(v.Key, damaged.Key) {
			return nil // fn has got it already
		}
		return fn(v)
	})
}

// chooseSenders returns the keys for which each store sends its versions.
func (n Newer) chooseSenders(keys Span, a *Agreement) map[*Member][]Span {
	spans := map[*Member][]Span{}
	for _, r := range keyrange.Overlapping(n.ranges, keys) {
		senders := r.holders
		if a.covers(r) {
			senders = senders[:1]
		}
		for _, p := range senders {
			spans[p.on] = keyrange.Append(spans[p.on], r.Within(keys))
		}
	}
	return spans
}

// buffersAhead is how many buffers all stores together may send before merge reads them.
const buffersAhead = 32

// merge calls fn for the versions of some keys. isVoted is false if one replica has stood for all.
func (n Newer) merge(ctx context.Context, o NewerOptions, keys Span,
	fn func(v *NewerVersion, isVoted bool) error) error {
	var advancing []*newerStream
	spans := n.chooseSenders(keys, o.Agreement)
	for _, m := range n.Members {
		if len(spans[m]) == 0 {
			continue
		}
		q := newerQuery{After: n.commitsAfter, Spans: spans[m], OnlyPending: o.OnlyPending,
			Previous: o.Previous, SizeLimit: o.SizeLimit, Indexes: !o.Rows, Values: o.Rows,
			Sizes: !o.Rows}
		s := newStream(ctx, m, buffersAhead/len(spans),
			func(ctx context.Context, w io.Writer) error { return askNewer.Copy(ctx, m, q, w) })
		defer s.Close()
		advancing = append(advancing, &newerStream{decoder: decoder{Stream: s}, on: m})
	}
	all := slices.Clone(advancing)
	var current *rankedRange // that of the last version
	var isAgreed bool        // in current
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
			current = keyrange.At(n.ranges, rowKey)
			isAgreed = o.Agreement.covers(*current)
		}
		standsForAll := isAgreed && advancing[0].on == current.holders[0].on
		if standsForAll {
			v.Replicas, v.OnBest = int64(len(current.holders)), true
		} else if v = joinReplicas(current.holders, advancing); v == nil ||
			v.CommitTS == 0 && v.Err != nil && isSentByIntact(v.Key, current.holders, all) {
			continue
		}
		if err := fn(v, !standsForAll); err != nil {
			return err
		}
	}
}

// isSentByIntact tells whether an intact replica has sent all its versions of a key. Then damage in
// another replica hides no previous version that the intact one has not sent.
func isSentByIntact(key []byte, replicas []storeReplica, streams []*newerStream) bool {
	return slices.ContainsFunc(streams, func(s *newerStream) bool {
		return bytes.Equal(s.passedKey, key) && !bytes.Equal(s.head.Key, key) &&
			slices.ContainsFunc(replicas,
				func(p storeReplica) bool { return p.on == s.on && p.Gaps == "" })
	})
}

// joinReplicas makes one version of those at which some streams stand. replicas are those of its
// key, the best one first. It returns nil if none of them has the version, or if it was never
// committed.
func joinReplicas(replicas []storeReplica, streams []*newerStream) *NewerVersion {
	const usualReplicas = 5                          // so that found needs no allocation
	found := make([]*NewerVersion, 0, usualReplicas) // the best replica first
	onBest := false
	for rank, r := range replicas {
		i := slices.IndexFunc(streams, func(s *newerStream) bool { return s.on == r.on })
		if i < 0 {
			continue
		}
		onBest = onBest || rank == 0
		if v := &streams[i].head; onBest || !v.unapplied || !replicas[0].overwritesLogOf(r) {
			found = append(found, v)
		}
	}
	if len(found) == 0 {
		return nil
	}
	countVotes := func(v *NewerVersion) (votes int) {
		if v.Err != nil || v.StartTS > v.CommitTS { // such a record is certainly wrong
			return 0
		}
		for _, o := range found {
			votes += replicastate.Btoi(o.Err == nil && v.Deleted == o.Deleted &&
				v.StartTS == o.StartTS &&
				bytes.Equal(v.Value, o.Value))
		}
		return votes
	}
	v := slices.MaxFunc(found,
		func(a, b *NewerVersion) int { return countVotes(a) - countVotes(b) })
	v.Replicas, v.OnBest = int64(len(found)), onBest
	return v
}

// overwritesLogOf tells whether the best replica p proves that an entry of another replica was
// never committed, by lacking its writes. A deposed leader keeps such entries of an older term.
func (p storeReplica) overwritesLogOf(o storeReplica) bool {
	return p.Gaps == "" && p.Stopped == "" &&
		(p.Term > o.Term || p.Region.Epoch.Version > o.Region.Epoch.Version)
}

// newerStream has the versions of one store.
type newerStream struct {
	decoder
	on   *Member
	head NewerVersion // the next version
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
	kind, err := s.next(&v.Row)
	if err != nil {
		return false, err
	}
	if kind == kindEnd {
		return false, s.End()
	}
	var facts [4]uint64 // as writeNewer writes them
	if err := s.readNumbers(facts[:]); err != nil {
		return false, err
	}
	v.RecordSize, v.ValueSize = int64(facts[0]), int64(facts[1])
	v.Existed, v.unapplied = facts[2] != 0, facts[3] != 0
	return true, nil
}
