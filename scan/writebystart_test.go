package scan

import (
	"math/rand/v2"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Each transaction of a hot row is found, in any order of the questions, and the later questions
// read only a few runs.
func TestWriteByStartOfAHotRow(t *testing.T) {
	const versions = 20 * versionsPerRun
	s, user := openForCursor(t, "single-default"), []byte("hot")
	ov, commits := s.DB.NewOverlay(), map[mvcc.TS]mvcc.TS{}
	put := func(commit mvcc.TS, record []byte) {
		if err := ov.Add(CFWrite, ikey.KindPut, mvcc.DataKey(user, commit), record); err != nil {
			t.Fatal(err)
		}
	}
	for i := range mvcc.TS(versions) {
		commit := 100 + 4*i
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1}
		switch {
		case i == versions-5: // it has run all the time
			w.StartTS = 50
		case i%7 == 0:
			w = mvcc.Write{Type: mvcc.WriteRollback, StartTS: commit}
		}
		if w.Type == mvcc.WritePut {
			commits[w.StartTS] = commit
		}
		put(commit, w.Append(nil))
	}
	ov.Close()
	ev, err := s.Evidence()
	if err != nil {
		t.Fatal(err)
	}
	defer ev.Close()
	ask := func(start mvcc.TS) {
		t.Helper()
		commit, w, found, err := ev.WriteByStart(user, start)
		if err != nil || commit != commits[start] || found != (commit != 0) ||
			found && w.StartTS != start {
			t.Fatalf("start %d: commit %d, want %d: %v", start, commit, commits[start], err)
		}
	}
	for start := mvcc.TS(4*versions + 200); start > 4*versions-2000; start-- {
		ask(start)
	}
	for _, start := range rand.New(rand.NewPCG(1, 2)).Perm(4*versions + 200) {
		ask(mvcc.TS(start))
	}

	// A search that still walks the middle of the row fails at this record.
	runs := ev.runs
	ov = s.DB.NewOverlay()
	put(100+4*versions/2, []byte("?"))
	ov.Close()
	if ev, err = s.Evidence(); err != nil {
		t.Fatal(err)
	}
	defer ev.Close()
	if _, _, _, err := ev.WriteByStart(user, 103); err == nil {
		t.Error("the first search has not met the bad record")
	}
	ev.runs = runs
	ask(103)
	ask(104)
}
