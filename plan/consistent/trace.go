package consistent

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Trace records the calls of Logged for a part of one region's log. It keeps only those that can
// have an effect, so it is far smaller than the log. The zero value is empty.
type Trace struct {
	// open has the prewrites that are not committed yet.
	open    Logged
	commits []tracedCommit
	bytes   int64
}

// tracedCommit has the arguments of Logged.Commit, and the keys that the prewrites have named.
type tracedCommit struct {
	named         []raftstate.Key
	key           []byte
	start, commit mvcc.TS
	applied       bool
}

// The memory that a transaction and a key take in a Trace, besides the bytes of the key.
const txnOverhead, keyOverhead = 128, 32

// Prewrite records a call of Logged.Prewrite.
func (t *Trace) Prewrite(r *raftstate.Region, l mvcc.Lock) {
	known := len(t.open.named[l.StartTS])
	t.open.Prewrite(r, l)
	for _, key := range t.open.named[l.StartTS][known:] {
		t.bytes += int64(len(key) + keyOverhead)
	}
}

// Commit records a call of Logged.Commit.
func (t *Trace) Commit(_ uint64, key []byte, start, commit mvcc.TS, applied bool) {
	if named := t.open.named[start]; len(named) > 0 {
		delete(t.open.named, start)
		t.commits = append(t.commits, tracedCommit{named, bytes.Clone(key), start, commit, applied})
		t.bytes += int64(len(key) + txnOverhead)
	}
}

// Bytes is about the memory that the trace takes.
func (t *Trace) Bytes() int64 { return t.bytes + int64(len(t.open.named))*txnOverhead }

// Replay has the effect of the recorded calls. They must be the first ones of their region.
func (t *Trace) Replay(g *Logged) {
	g.region, g.named = t.open.region, map[mvcc.TS][]raftstate.Key{}
	for _, c := range t.commits {
		g.named[c.start] = slices.Clone(c.named)
		g.Commit(g.region, c.key, c.start, c.commit, c.applied)
		delete(g.named, c.start)
	}
	for start, named := range t.open.named {
		g.named[start] = slices.Clone(named)
	}
}
