package cluster

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// This file lists the committed versions that are newer than a time: those that a rewind deletes.
// Each store sends its own (localnewer.go), and the control host merges these streams. So a version
// is found even if damage has taken it from the best replica.

// Newer is the part of a cluster that was committed after a time. Its Snapshot is at the end of
// time.
type Newer struct{ *Snapshot }

// NewerThan decides which locks belong to transactions that have committed after t.
func (c *Cluster) NewerThan(ctx context.Context, t mvcc.TS) (Newer, error) {
	s, err := c.resolveLocks(ctx, mvcc.MaxTS, t)
	return Newer{s}, err
}

// MayLackVersions tells whether a store may hold versions that cannot be listed: in log entries
// that cannot be applied offline, or in a snapshot that TiKV was applying.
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
	// them, each further one counts with their mean size.
	SizeLimit int64
}

// NewerVersion is a Put or a Delete that a rewind deletes.
type NewerVersion struct {
	Row
	// RecordSize is that of the write record with its key. ValueSize is 0 for an index entry.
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
	var advancing []*newerStream
	for _, m := range n.Members {
		s := NewStream(ctx, m, func(ctx context.Context, w io.Writer) error {
			return askNewer.Copy(ctx, m, newerQuery{n.commitsAfter, o}, w)
		})
		defer s.Close()
		advancing = append(advancing, &newerStream{decoder: decoder{Stream: s}, on: m})
	}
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
		if v := n.joinReplicas(advancing); v != nil {
			if err := fn(v); err != nil {
				return err
			}
		}
	}
}

// joinReplicas makes one version of those at which some streams stand. It returns nil if the
// version is in no live replica, or was never committed.
func (n Newer) joinReplicas(streams []*newerStream) *NewerVersion {
	replicas := overlapping(n.ranges, keySpan(mvcc.LockKey(streams[0].head.Key)))[0].replicas
	var found []*NewerVersion // the best replica first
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
			votes += plan.Btoi(o.Err == nil && v.Deleted == o.Deleted && v.StartTS == o.StartTS &&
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
}

func (s *newerStream) compare(o *newerStream) int {
	return cmp.Or(bytes.Compare(s.head.Key, o.head.Key),
		cmp.Compare(o.head.CommitTS, s.head.CommitTS))
}

// advance reads the next version into head. It returns false at the end of the stream.
func (s *newerStream) advance() (bool, error) {
	v := &s.head
	kind, err := s.next(&v.Row)
	if err != nil {
		return false, err
	}
	if kind == kindEnd {
		return false, s.End()
	}
	var facts [4]uint64 // as newerWriter.encode writes them
	for i := range facts {
		if facts[i], err = s.Number(); err != nil {
			return false, err
		}
	}
	v.RecordSize, v.ValueSize = int64(facts[0]), int64(facts[1])
	v.Existed, v.unapplied = facts[2] != 0, facts[3] != 0
	return true, nil
}
