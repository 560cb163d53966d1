package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The cluster of these tests has one row in each of the tables 1 and 2. Each table has the region
// of its number. The first transaction writes both rows, and the second one only row1.
var (
	row1, row2 = firstRowOf(1), firstRowOf(2)
	oldPut     = version{start: 9, commit: 10, value: "first"}
	newPut     = version{start: 29, commit: 30, value: "second"}
)

func firstRowOf(table byte) string {
	const high = "\x80\x00\x00\x00\x00\x00\x00" // the first seven bytes of a small id
	key := fmt.Appendf(nil, "t%s%c_r%s\x01", high, table, high)
	return string(mvcc.EncodeBytes(nil, key))
}

// hearing is a verdict on a made-up repair.
type hearing struct {
	*verdict
	said statement
}

// newHearing returns a repair that knows the safe point 20, and has said nothing yet.
func newHearing(t *testing.T) *hearing {
	l := &life{origin: new(origin), safePoint: 20,
		history: rows{row1: {newPut, oldPut}, row2: {oldPut}}}
	p := &person{site: &site{t: t, outage: &outage{life: l}, falsified: map[string]bool{}}}
	h := &hearing{verdict: &verdict{person: p, at: mvcc.MaxTS, served: rows{}}}
	p.withPD = true
	// This summary covers each loss, so that only the loss statement is judged.
	must(t, json.Unmarshal([]byte(`{"tables": [{}]}`), &h.summary))
	p.repairs = []doneRepair{{statement: func() string {
		text, err := json.Marshal(h.said)
		must(t, err)
		return string(text)
	}}}
	return h
}

func (h *hearing) addDisk(applied uint64, has rows) {
	d := &disk{rows: has, salvageable: has}
	for _, id := range []uint64{1, 2} {
		keys := keyrange.TableSpan(int64(id))
		d.replicas = append(d.replicas,
			replica{raftstate.Region{ID: id, StartKey: keys.Start, EndKey: keys.End}, applied})
	}
	h.disks = append(h.disks, d)
}

// nameLosses states one loss for table 1, and perhaps one for table 2.
func (h *hearing) nameLosses(losses ...plan.MissingWrites) {
	h.said.Losses = new(plan.Losses)
	for i, m := range losses {
		h.said.Losses.Ranges = append(h.said.Losses.Ranges,
			plan.LossRange{Span: keyrange.TableSpan(int64(i + 1)), Name: fmt.Sprint(i + 1),
				MissingWrites: m})
	}
}

// force lets the repair state a problem, and the operator accept it.
func (h *hearing) force(p problem.Problem) {
	details, err := json.Marshal(p)
	must(h.t, err)
	h.said.Plan.Problems = []problem.Record{{Name: p.Name(), Details: details}}
	h.forced = []string{p.Name()}
}

// expect judges once, and demands exactly some findings.
func (h *hearing) expect(judge func(), want ...findingKind) {
	h.t.Helper()
	h.findings, h.statements = nil, nil
	judge()
	if !slices.EqualFunc(h.findings, want,
		func(f finding, kind findingKind) bool { return f.kind == kind }) {
		h.t.Errorf("got %v, want %v", h.findings, want)
	}
}

// expectOfRow is expect for a row that the cluster serves.
func (h *hearing) expectOfRow(row string, got version, want ...findingKind) {
	h.t.Helper()
	h.expect(func() {
		if right := h.life.history.at(row, h.at); !h.isRight(row, right, got) {
			h.judgeRow(row, right, got)
		}
	}, want...)
}

// expectDifference compares a replica that has some versions of row1 with an intact one.
func (h *hearing) expectDifference(want bool, versions ...version) {
	h.t.Helper()
	recordsOf := func(versions []version) map[slot]string {
		records := map[slot]string{}
		for _, x := range versions {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: x.start, HasShortValue: true,
				ShortValue: []byte(x.value)}
			records[writeSlot(row1, x.commit)] = string(w.Append(nil))
		}
		return records
	}
	got := h.differing(recordsOf(h.life.history[row1]), recordsOf(versions))
	if (len(got) > 0) != want {
		h.t.Errorf("the replicas differ in %v, want a difference: %t", got, want)
	}
}

func (h *hearing) expectFlagged(p problem.Problem, want bool) {
	h.t.Helper()
	h.force(p)
	if h.flagged() != want {
		h.t.Errorf("%s %+v counts as a flag: %t", p.Name(), p, !want)
	}
}

func deletedIn(table int64) *problem.RowsDeleted {
	keys := keyrange.TableSpan(table)
	return &problem.RowsDeleted{
		Ranges: []problem.KeyRows{{Start: keys.Start, End: keys.End, Rows: 1}}}
}

var possibleLoss = plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossStores}

func TestExcuseOfDroppedTable(t *testing.T) {
	h := newHearing(t)
	h.addDisk(1, h.life.history)
	h.life.dropped, h.life.droppedAt = 1, 40
	for _, c := range []struct {
		safePoint        mvcc.TS
		fault            string
		hasPD, isExcused bool
	}{{35, "", false, false}, {35, "write/missing", false, true},
		{35, "write/missing", true, false}, {35, "write/undecodable", false, false},
		{35, "value/wrong", false, false}, {40, "", true, true}} {
		h.life.safePoint, h.withPD = c.safePoint, c.hasPD
		h.falsified[row1], h.landed = c.fault != "", []blow{{fault: fault{name: c.fault}}}
		h.expectDifference(!c.isExcused)
		if h.isRight(row1, newPut, version{}) != c.isExcused {
			t.Errorf("a missing row is misjudged: %+v", c)
		}
	}
}

func TestExcuseOfValueWithoutVersion(t *testing.T) {
	h := newHearing(t)
	h.life.safePoint = 15
	long := mvcc.Write{Type: mvcc.WritePut, StartTS: 9}
	newer := mvcc.Write{Type: mvcc.WriteDelete, StartTS: 19}
	replica := func(value string, hasVersion, isOutdated bool) map[slot]string {
		records := map[slot]string{valueSlot(row1, 9): value}
		if hasVersion {
			records[writeSlot(row1, 10)] = string(long.Append(nil))
		}
		if isOutdated {
			records[writeSlot(row1, 20)] = string(newer.Append(nil))
		}
		return records
	}
	for _, c := range []struct{ hasVersion, isOutdated, hasPD, differs bool }{
		{false, true, false, false}, {true, true, false, true}, {false, false, false, true},
		{false, true, true, true}} {
		h.withPD = c.hasPD
		got := h.differing(replica("a", true, c.isOutdated),
			replica("b", c.hasVersion, c.isOutdated))
		if (len(got) > 0) != c.differs {
			t.Errorf("%+v: the replicas differ in %v", c, got)
		}
	}
}

func TestExcuseOfLostStore(t *testing.T) {
	h := newHearing(t)
	h.failed = []uint64{3}
	h.expectDifference(false, newPut)
	h.expectDifference(true, newPut, version{start: 9, commit: 10, value: "wrong"})

	// Only a replica that lags has the rows. GC can have taken a deletion of the older one.
	h.addDisk(1, h.life.history)
	h.addDisk(2, rows{})
	h.falsified[row1], h.falsified[row2] = true, true
	h.expectOfRow(row2, version{})
	h.expectOfRow(row1, version{}, commitGone, lossNotNamed)
}

func TestExcuseOfFlag(t *testing.T) {
	for _, accept := range []func(*hearing){
		func(h *hearing) { h.force(deletedIn(1)) },
		func(h *hearing) { h.force(&problem.CertainLoss{Region: 1}) },
		func(h *hearing) { h.force(&problem.NoMajority{Replicas: problem.Replicas{Region: 1}}) },
		func(h *hearing) {
			h.prefersWinner, h.winners = true, map[uint64]uint64{}
			h.addWinner("--winner 1=7")
		},
	} {
		h := newHearing(t)
		h.addDisk(1, h.life.history)
		h.nameLosses(possibleLoss, possibleLoss)
		accept(h)
		h.expectOfRow(row1, version{})
		h.expectOfRow(row2, version{}, commitGone)
	}
}

func TestExcuseOfPartialTxn(t *testing.T) {
	h := newHearing(t)
	h.served[row1] = h.life.history[row1]
	h.nameLosses(possibleLoss, possibleLoss)
	h.said.Plan.Consistency.Silent = report.Tables{Regions: 1, IDs: []int64{1}}
	h.expectOfRow(row2, version{}, lossNotNamed)
	h.said.Plan.Consistency.Silent.IDs = []int64{2}
	h.expectOfRow(row2, version{})
}

func TestExcuseOfReturnedRow(t *testing.T) {
	h := newHearing(t)
	h.life.history.add(row2, version{start: 14, commit: 15, deleted: true})
	h.addDisk(1, rows{row2: {oldPut}})
	h.addDisk(2, rows{})
	h.nameLosses(possibleLoss, possibleLoss)
	h.expectOfRow(row2, oldPut, lossNotNamed)
	h.nameLosses(possibleLoss, plan.MissingWrites{Fate: plan.FatePossible, Since: 12})
	h.expectOfRow(row2, oldPut)
}

func TestExcuseOfWarningAboutGC(t *testing.T) {
	h := newHearing(t)
	h.at, h.life.safePoint, h.said.Plan.Consistency.Collected = 15, 35, true
	h.expectOfRow(row1, version{})
	h.expectOfRow(row2, version{}, lossNotNamed)
}

func TestExcuseOfCertainLoss(t *testing.T) {
	h := newHearing(t)
	h.served = rows{row1: {oldPut}, row2: {oldPut}}
	certain := plan.MissingWrites{Fate: plan.FateLost, Cause: replicastate.LossEntries}
	h.nameLosses(certain, possibleLoss)
	h.expect(h.judgeCertainty)
	h.nameLosses(certain, certain)
	h.expect(h.judgeCertainty, falseLoss)
	certain.Since = newPut.commit
	h.nameLosses(certain, possibleLoss)
	h.expect(h.judgeCertainty, falseLoss)
}

func TestExcuseOfT(t *testing.T) {
	h := newHearing(t)
	aboutT := []problem.Problem{&problem.SafePointAboveT{}, &problem.PDBehindStore{},
		&problem.MostRowsLost{}, &problem.NothingLeft{}, &problem.PartialTransactions{Since: 4},
		&problem.IngestedAfterT{Oldest: 7}}
	h.repair.toTS = 25
	for _, p := range aboutT {
		h.expectFlagged(p, true)
	}
	h.repair.toTS, h.life.oldPD, h.life.end = 5, true, 4
	h.life.history.add(row2, version{start: 7, commit: 7})
	for _, p := range aboutT {
		h.expectFlagged(p, false)
	}
}

func TestExcuseOfRefusalDueToGC(t *testing.T) {
	h := newHearing(t)
	h.toTS, h.life.safePoint = 15, 35
	h.life.age = age{valuesFirst: true, longDown: true, caps: 1}
	unreadable := func(row string) problem.Problem {
		key := "z" + valueSlot(row, oldPut.start).key
		return &problem.UnreadableRows{Rows: 1, Keys: []string{fmt.Sprintf("%X", key)}}
	}
	h.expectFlagged(unreadable(row1), false)
	h.expectFlagged(unreadable(row2), true)
	h.expectFlagged(deletedIn(1), false)
	h.expectFlagged(deletedIn(2), true)
}

func TestExcuseOfRecentGC(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	minute := func(n time.Duration) mvcc.TS {
		return mvcc.FromTime(start.Add(n*time.Minute), false)
	}
	garbage, visible := version{commit: minute(1)}, version{commit: minute(2)}
	for _, c := range []struct {
		newest, collected mvcc.TS
		stored            []version
		hasPD, isExcused  bool
	}{{minute(5), minute(3), []version{visible}, false, true},
		{minute(5), minute(3), []version{visible}, true, false},
		{minute(5), minute(3), []version{visible, garbage}, false, false},
		{minute(5), minute(3), []version{garbage}, false, false},
		{minute(5), 0, []version{visible}, false, false},
		{minute(12), minute(3), []version{visible}, false, false}} {
		h := newHearing(t)
		h.life.history, h.life.safePoint = rows{row1: {visible, garbage}}, minute(3)
		h.life.history[row2] = []version{{commit: c.newest}}
		h.life.now, h.life.stores = minute(60), []storeLife{{collectsUpTo: c.collected}}
		h.given, h.withPD = []int{0}, c.hasPD
		h.addDisk(1, rows{row1: c.stored})
		if h.isUnknownGarbage(h.life.safePoint-1) != c.isExcused {
			t.Errorf("misjudged: %+v", c)
		}
	}
}
