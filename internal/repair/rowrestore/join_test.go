package rowrestore

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// answered is a replica with its sum, and with the records that it sends if its sum differs.
type answered struct {
	replicaRow
	sum  replicastate.Fingerprint
	sent *row
}

func answer(t *testing.T, c replicaRow, resolved mvcc.TS) answered {
	t.Helper()
	records, err := c.appendTo(nil, nil, c.neededWrites(resolved))
	if err != nil {
		t.Fatal(err)
	}
	a := answered{c, sumOf([]*row{c.row}, resolved), newRow(c.key)}
	for _, r := range records {
		_, ts, _ := split(r.CF, r.Key)
		a.sent.add(r.CF, ts, r.Value)
	}
	return a
}

// Three replicas of a key are in every state that GC and damage can give them. The join may miss
// only records that no replica has, and may keep an old record only if no replica can tell.
func TestJoinRestoresTheKey(t *testing.T) {
	n, every := 0, fixtures.Sample(29, 1) // of the third replicas
	for _, h := range histories() {
		for _, p := range []report.JoinRows{{SafePoint: gcAt, Resolved: gcAt}, {SafePoint: gcAt},
			{SafePoint: 63, Resolved: 15}, {SafePoint: mvcc.MaxTS}} {
			var all []answered
			for _, c := range h.replicas() {
				all = append(all, answer(t, c, p.Resolved))
			}
			for i, own := range all {
				for k, second := range all {
					for m := (i + k + fixtures.Offset(every)) % every; m < len(all); m += every {
						got := exchange(t, p, own, second, all[m])
						copies := []replicaRow{own.replicaRow, second.replicaRow, all[m].replicaRow}
						if why := h.judge(got, copies, p.Resolved); why != "" {
							t.Fatalf("%s, safe points %d and %d: %s\n%v\n%v\n%v\nresult: %v",
								h.name, p.Resolved, p.SafePoint, why, copies[0], copies[1],
								copies[2], replicaRow{row: got})
						}
						n++
					}
				}
			}
		}
	}
	t.Logf("%d cases", n)
}

// exchange joins replicas as a plan does: a replica with the sum of the own one sends nothing.
func exchange(t *testing.T, p report.JoinRows, own answered, others ...answered) *row {
	j := keyJoin{own: own.replicaRow, safePoint: p.SafePoint, lockHorizon: p.Resolved}
	for _, o := range others {
		if o.sum == own.sum {
			j.own.intact = j.own.intact.Or(o.intact)
		} else {
			j.others = append(j.others,
				replicaRow{row: o.sent, intact: o.intact, completeAfter: p.Resolved})
		}
	}
	return result(t, j)
}

// judge returns what is wrong with the result of a join; "" if nothing is.
func (h *history) judge(got *row, copies []replicaRow, resolved mvcc.TS) string {
	var whole report.Intact
	for _, c := range copies {
		whole = whole.Or(c.intact)
	}
	want := h.replicaOf(h.now.writes, nil, whole).row
	if !whole.Writes {
		want = h.left(copies)
	}
	for _, at := range []mvcc.TS{gcAt, 58, 63, 68, 90} {
		if got.read(at) != want.read(at) {
			return fmt.Sprintf("clients read %q at %d, want %q", got.read(at), at, want.read(at))
		}
	}
	for _, v := range want.writes {
		// Only resolved, or an intact replica that has collected it, shows that no lock needs a
		// record.
		if v.ts > resolved && !got.has(v) && !slices.ContainsFunc(copies, func(c replicaRow) bool {
			return c.intact.Writes && !c.has(v)
		}) {
			return fmt.Sprintf("the write record at %d is missing", v.ts)
		}
	}
	l, locked := got.parseLock()
	if locked && l.NeedsDefault() && got.values[l.StartTS] == nil {
		return "the lock has no value"
	}
	holders, _, _ := mvcc.ParseLocks(got.lock)
	for _, l := range holders {
		if slices.ContainsFunc(got.writes, func(v version) bool { return v.StartTS == l.StartTS }) {
			return "a transaction has a lock and a write record"
		}
	}
	truth, _, _ := mvcc.ParseLocks(h.now.lock)
	survives := len(truth) > 0 && !truth[0].Pessimistic() &&
		slices.ContainsFunc(copies, func(c replicaRow) bool {
			return bytes.Equal(c.lock, h.now.lock)
		})
	switch {
	case bytes.Equal(got.lock, h.now.lock):
	case whole.Locks:
		return "the lock is not that of the whole copy"
	case survives && !slices.ContainsFunc(holders, func(l mvcc.Lock) bool {
		return !locked && l.StartTS == truth[0].StartTS // a shared lock may keep a former holder
	}):
		return "the true lock is missing"
	case locked && whole.Writes && l.StartTS < resolved:
		return "a lock is back that GC has resolved"
	}
	return ""
}

// result joins the replicas, and returns the row that the own one then has.
func result(t *testing.T, j keyJoin) *row {
	x := &row{key: j.own.key, writes: slices.Clone(j.own.writes), lock: j.own.lock,
		values: maps.Clone(j.own.values)}
	j.ownValue = func(ts mvcc.TS) ([]byte, error) { return j.own.value(nil, ts) }
	if err := j.join(); err != nil {
		t.Fatal(err)
	}
	for _, c := range j.changes {
		_, ts, _ := split(c.CF, c.Key)
		switch {
		case c.kind == ikey.KindPut:
			x.add(c.CF, ts, c.Value)
		case c.CF == scan.CFLock:
			x.lock = nil
		default:
			x.writes = slices.DeleteFunc(x.writes, func(v version) bool { return v.ts == ts })
		}
	}
	return x
}

// The plans of older versions have only the newest version up to the safe point, and only locks of
// the types Put and Delete. That an intact replica has sent no other record proves nothing.
func TestJoinOfOlderPlans(t *testing.T) {
	for _, kind := range []byte{mvcc.LockPut, mvcc.LockLock} {
		h := historyOf("", txn(mvcc.LockPut, 10), txn(mvcc.LockPut, 20), lock(kind, 60, 0))
		sent := h.replicaOf(h.now.writes[:1], nil, report.Intact{Writes: true, Locks: true})
		sent.completeAfter, sent.onlyPutDeleteLocks = mvcc.MaxTS, true
		got := result(t, keyJoin{own: h.replicaOf(h.now.writes, h.now.lock, report.Intact{}),
			others: []replicaRow{sent}, safePoint: mvcc.MaxTS})
		if len(got.writes) != 2 || (got.lock != nil) != (kind == mvcc.LockLock) {
			t.Errorf("with a lock of type %c: %v", kind, replicaRow{row: got})
		}
	}
}

// A commit record or a lock never comes without its value.
func TestJoinNeedsValues(t *testing.T) {
	h := historyOf("", txn(mvcc.LockPut, 10), txn(mvcc.LockPut, 60), lock(mvcc.LockPut, 80, 0))
	got := result(t,
		keyJoin{own: replicaRow{row: newRow(h.now.key)}, others: []replicaRow{{row: h.now}}})
	if got.read(90) != string(valueOf(10)) || got.lock != nil {
		t.Error(replicaRow{row: got})
	}
}

// The own replica has a Put at 20 that an intact replica lacks, so the join deletes it. The loss
// check must hear of that, unless a later version hides the Put from a reader at the end of the
// repair.
func TestJoinTellsWhatItGivesUp(t *testing.T) {
	rowWith := func(writes map[mvcc.TS]byte) *row {
		x := newRow([]byte("zkey"))
		for ts, kind := range writes {
			w := mvcc.Write{Type: kind, StartTS: ts - 1, HasShortValue: kind == mvcc.WritePut}
			x.put(ts, w.Append(nil))
		}
		return x
	}
	for name, c := range map[string]struct {
		theirs  map[mvcc.TS]byte
		until   mvcc.TS
		givenUp bool
	}{
		"no other version":  {nil, mvcc.MaxTS, true},
		"the same version":  {map[mvcc.TS]byte{20: mvcc.WritePut}, mvcc.MaxTS, false},
		"a later deletion":  {map[mvcc.TS]byte{30: mvcc.WriteDelete}, mvcc.MaxTS, false},
		"deleted after T":   {map[mvcc.TS]byte{30: mvcc.WriteDelete}, 25, true},
		"written after T":   {nil, 15, false},
		"a later lock only": {map[mvcc.TS]byte{30: mvcc.WriteLock}, mvcc.MaxTS, true},
	} {
		j := keyJoin{own: replicaRow{row: rowWith(map[mvcc.TS]byte{20: mvcc.WritePut})},
			others:    []replicaRow{{row: rowWith(c.theirs), intact: report.Intact{Writes: true}}},
			safePoint: mvcc.MaxTS}
		if v, got := j.findGivenUp(c.until); got != c.givenUp || got && v.ts != 20 {
			t.Errorf("%s: gives up %d: %t, want %t", name, v.ts, got, c.givenUp)
		}
	}
}
