package recoverypoint

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Trace records the calls of Logged for a part of one region's log. It keeps only those that can
// have an effect, so it is far smaller than the log. The zero value is empty.
type Trace struct {
	// open has the prewrites that are not committed yet.
	open Logged
	// commits has a record for each commit. A busy store has millions, so they are packed:
	//
	//	+---------------------+----------------------+---------+----------------+------+
	//	| start_ts - previous | commit_ts - start_ts | applied | number of keys | keys |
	//	+---------------------+----------------------+---------+----------------+------+
	//	key: shared length | own length | own bytes. All numbers are signed varints.
	//
	// The first key is that of the commit record, and the others are those that the prewrites have
	// named. Each key omits the prefix that it shares with the same key of the previous record.
	commits []byte
	last    tracedCommit
}

// tracedCommit has the arguments of Logged.Commit, and the keys that the prewrites have named.
type tracedCommit struct {
	keys          []raftstate.Key
	start, commit mvcc.TS
	applied       bool
}

// Prewrite records a call of Logged.Prewrite.
func (t *Trace) Prewrite(r *raftstate.Region, l mvcc.Lock) { t.open.Prewrite(r, l) }

// Commit records a call of Logged.Commit.
func (t *Trace) Commit(region uint64, key []byte, start, commit mvcc.TS, applied bool) {
	t.open.enter(region)
	t.open.begins = cmp.Or(t.open.begins, commit)
	if named := t.open.named[start]; len(named) > 0 {
		delete(t.open.named, start)
		c := tracedCommit{slices.Insert(named, 0, bytes.Clone(key)), start, commit, applied}
		t.commits, t.last = c.pack(t.commits, t.last), c
	}
}

// Bytes is about the memory that the trace takes.
func (t *Trace) Bytes() int64 {
	const txnOverhead, keyOverhead = 128, 32
	n := cap(t.commits) + len(t.open.named)*txnOverhead
	for _, named := range t.open.named {
		for _, key := range named {
			n += len(key) + keyOverhead
		}
	}
	return int64(n)
}

// Replay has the effect of the recorded calls. They must be the first ones of their region.
func (t *Trace) Replay(g *Logged) {
	g.region, g.begins, g.named = t.open.region, t.open.begins, map[mvcc.TS][]raftstate.Key{}
	var c tracedCommit
	for rest := t.commits; len(rest) > 0; {
		c, rest = unpackCommit(rest, c)
		if g.level.Keeps(c.start) {
			g.named[c.start] = slices.Clone(c.keys[1:])
			g.Commit(g.region, c.keys[0], c.start, c.commit, c.applied)
		}
	}
	for start, named := range t.open.named {
		g.named[start] = slices.Clone(named)
	}
}

// keyAt returns nil if the commit has fewer keys.
func (c tracedCommit) keyAt(i int) raftstate.Key {
	if i < len(c.keys) {
		return c.keys[i]
	}
	return nil
}

// pack appends the record of c to b.
func (c tracedCommit) pack(b []byte, previous tracedCommit) []byte {
	put := func(n int64) { b = binary.AppendVarint(b, n) }
	put(int64(c.start - previous.start))
	put(int64(c.commit - c.start))
	put(int64(replicastate.Btoi(c.applied)))
	put(int64(len(c.keys)))
	for i, key := range c.keys {
		shared, old := 0, previous.keyAt(i)
		for shared < min(len(key), len(old)) && key[shared] == old[shared] {
			shared++
		}
		put(int64(shared))
		put(int64(len(key) - shared))
		b = append(b, key[shared:]...)
	}
	return b
}

// unpackCommit reads the first record of b. Only pack has written b, so it cannot be malformed.
func unpackCommit(b []byte, previous tracedCommit) (c tracedCommit, rest []byte) {
	next := func() int64 {
		n, size := binary.Varint(b)
		b = b[size:]
		return n
	}
	c.start = previous.start + mvcc.TS(next())
	c.commit = c.start + mvcc.TS(next())
	c.applied = next() == 1
	c.keys = make([]raftstate.Key, next())
	for i := range c.keys {
		shared, own := next(), next()
		c.keys[i], b = slices.Concat(previous.keyAt(i)[:shared], b[:own]), b[own:]
	}
	return c, b
}
