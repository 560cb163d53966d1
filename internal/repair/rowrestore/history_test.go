package rowrestore

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// gcAt is the safe point of all histories. No lock from before it is open.
const gcAt = 50

// history has all that TiKV ever wrote to one key. Damage can uncover any of it.
type history struct {
	name   string
	locks  [][]byte  // in their order
	writes []version // the same
	now    *row      // without GC
}

// step is what TiKV does with the key for one request.
type step func(*history)

func historyOf(name string, steps ...step) *history {
	h := &history{name: name, now: newRow(mvcc.LockKey([]byte("k")))}
	for _, s := range steps {
		s(h)
	}
	return h
}

func valueOf(start mvcc.TS) []byte { return fmt.Append(nil, "value of ", uint64(start)) }

// lock writes a lock. The value of a Put is in the default column family if start is a multiple of
// 20.
func lock(kind byte, start, minCommit mvcc.TS) step {
	return func(h *history) {
		l := mvcc.Lock{Type: kind, Primary: []byte("p"), StartTS: start, MinCommitTS: minCommit}
		if kind == mvcc.LockPut && start%20 != 0 {
			l.HasShortValue, l.ShortValue = true, valueOf(start)
		}
		h.now.lock = records.Lock(l)
		h.locks = append(h.locks, h.now.lock)
	}
}

// shared writes a shared lock with some holders.
func shared(starts ...mvcc.TS) step {
	return func(h *history) {
		b := []byte{mvcc.LockShared, 'h', byte(len(starts))}
		for _, start := range starts {
			l := records.Lock(mvcc.Lock{Type: mvcc.LockLock, Primary: []byte("p"), StartTS: start})
			b = append(append(b, byte(2*len(l))), l...)
		}
		h.now.lock, h.locks = b, append(h.locks, b)
	}
}

func unlock(h *history) { h.now.lock = nil }

func write(ts mvcc.TS, w mvcc.Write) step {
	return func(h *history) {
		h.now.put(ts, w.Append(nil))
		v, _ := h.now.at(ts)
		h.writes = append(h.writes, v)
	}
}

func commit(ts mvcc.TS) step {
	return func(h *history) {
		l, _ := h.now.parseLock()
		write(ts, l.CommitRecord(ts))(h)
		unlock(h)
	}
}

func rollback(start mvcc.TS) step {
	return write(start, mvcc.Write{Type: mvcc.WriteRollback, StartTS: start})
}

// overlap rolls a transaction back whose start_ts is the commit_ts of another.
func overlap(start mvcc.TS) step {
	return func(h *history) {
		v, _ := h.now.at(start)
		w, _ := mvcc.ParseWrite(v.raw)
		w.OverlappedRollback = true
		write(start, w)(h)
	}
}

// txn prewrites and commits.
func txn(kind byte, start mvcc.TS) step {
	return func(h *history) {
		lock(kind, start, 0)(h)
		commit(start + 1)(h)
	}
}

func histories() []*history {
	const p, d, l, s = mvcc.LockPut, mvcc.LockDelete, mvcc.LockLock, mvcc.LockPessimistic
	return []*history{
		historyOf("deleted", txn(p, 20), txn(d, 30)),
		historyOf("deleted and locked", txn(p, 10), txn(d, 30), lock(s, 70, 0)),
		historyOf("deleted late", txn(p, 10), txn(p, 20), txn(d, 60)),
		historyOf("deleted and written", txn(p, 10), txn(d, 20), txn(p, 60)),
		historyOf("rolled back", txn(p, 20), lock(p, 60, 0), rollback(60), unlock, lock(p, 80, 0)),
		historyOf("across the safe point", txn(d, 40), lock(p, 49, 0), commit(55), lock(d, 70, 0)),
		historyOf("only locked", txn(l, 30), txn(p, 60), txn(l, 65), lock(l, 70, 71)),
		historyOf("pessimistic", txn(p, 10), lock(s, 60, 0), lock(p, 60, 0), lock(p, 60, 75)),
		historyOf("pessimistic rollback", txn(p, 10), lock(s, 70, 0), unlock, lock(p, 60, 0)),
		historyOf("commit over rollback", lock(p, 60, 0), rollback(61), commit(61), overlap(61)),
		historyOf("shared", txn(p, 10), shared(60), shared(60, 62), shared(62),
			write(65, mvcc.Write{Type: mvcc.WriteLock, StartTS: 60})),
	}
}

// collected returns the write records that GC leaves.
func (h *history) collected() (out []version) {
	for _, v := range h.now.writes {
		if v.ts > gcAt || v.Type == mvcc.WritePut {
			out = append(out, v)
		}
		if v.ts <= gcAt && v.changesRow() {
			break
		}
	}
	return out
}

// replicaOf returns a replica with these records. A healed replica has the value of each.
func (h *history) replicaOf(writes []version, lock []byte, whole report.Intact) replicaRow {
	x := newRow(h.now.key)
	for _, v := range writes {
		x.put(v.ts, v.raw)
		if v.hasLongValue {
			x.setValue(v.StartTS, valueOf(v.StartTS))
		}
	}
	x.lock = lock
	if l, ok := x.parseLock(); ok && l.NeedsDefault() {
		x.setValue(l.StartTS, valueOf(l.StartTS))
	}
	return replicaRow{row: x, intact: whole}
}

// replicas returns all that GC and damage can make of a history. Write records with a gap are any
// of those ever written. A lock with a gap is any of those ever written, or none.
func (h *history) replicas() (out []replicaRow) {
	add := func(writes []version, whole bool) {
		out = append(out, h.replicaOf(writes, h.now.lock, report.Intact{Writes: whole,
			Locks: true}))
		for _, l := range append(slices.Clip(h.locks), nil) {
			out = append(out, h.replicaOf(writes, l, report.Intact{Writes: whole}))
		}
	}
	add(h.now.writes, true)
	add(h.collected(), true)
	for set := range 1 << len(h.writes) {
		var some []version
		for i, v := range h.writes {
			if set>>i&1 == 1 {
				some = append(some, v)
			}
		}
		add(some, false)
	}
	return out
}

// left returns the write records that some replicas have: of each timestamp, the last one written.
func (h *history) left(copies []replicaRow) *row {
	var out []version
	for _, v := range h.writes {
		if slices.ContainsFunc(copies, func(c replicaRow) bool { return c.has(v) }) {
			out = append(out, v)
		}
	}
	return h.replicaOf(out, nil, report.Intact{}).row
}

func (x *row) has(v version) bool {
	o, _ := x.at(v.ts)
	return bytes.Equal(o.raw, v.raw)
}

// read returns what a client reads at a time, if nobody resolves a lock.
func (x *row) read(at mvcc.TS) string {
	for _, v := range x.writes {
		switch {
		case v.ts > at || !v.changesRow():
		case v.hasLongValue && x.values[v.StartTS] == nil:
			return "an error"
		case v.hasLongValue:
			return string(x.values[v.StartTS])
		default:
			w, _ := mvcc.ParseWrite(v.raw)
			return string(w.ShortValue)
		}
	}
	return ""
}

func (c replicaRow) String() string {
	out := fmt.Sprintf("whole %+v, lock %q, writes", c.intact, c.lock)
	for _, v := range c.writes {
		out += fmt.Sprintf(" %c@%d", v.Type, v.ts)
	}
	return out
}
