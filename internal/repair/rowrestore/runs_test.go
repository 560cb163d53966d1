package rowrestore

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// rowOfTypes has a version at 2, 4, 6, … for each type of record that is not 0.
func rowOfTypes(types []byte) *row {
	x := newRow([]byte("zkey"))
	for i := len(types); i > 0; i-- {
		if kind, ts := types[i-1], mvcc.TS(2*i); kind != 0 {
			w := mvcc.Write{Type: kind, StartTS: ts - 1, HasShortValue: kind == mvcc.WritePut}
			x.put(ts, w.Append(nil))
		}
	}
	return x
}

func TestOnlyTheLostRunsOfAHotRowAreSent(t *testing.T) {
	types := make([]byte, 40*versionsPerRun)
	for i := range types {
		types[i] = mvcc.WritePut
	}
	theirs := rowOfTypes(types)
	clear(types[3000:3100])
	sent := theirs.writesToSend(0, rowOfTypes(types).appendRuns(nil, 0))
	if len(sent) < 100 || len(sent) > 100+2*versionsPerRun {
		t.Errorf("%d versions are sent for 100 lost ones", len(sent))
	}
}

// A join changes the same records, whether the other replicas leave out the shared runs or not.
func TestRunsChangeNoJoin(t *testing.T) {
	defer limits.Shrink(2)()
	random, omitted := rand.New(rand.NewPCG(1, 2)), 0
	kinds := []byte{mvcc.WritePut, mvcc.WritePut, mvcc.WriteDelete, mvcc.WriteLock}
	for range 5000 {
		var replicas [3]replicaRow
		var types [len(replicas)][12]byte
		for i := range types[0] {
			kind := kinds[random.IntN(len(kinds))]
			for r := range types {
				if random.IntN(6) > 0 {
					types[r][i] = kind
				}
			}
		}
		safePoint := mvcc.TS(random.IntN(30))
		resolved := mvcc.TS(random.IntN(int(safePoint) + 1))
		for r := range replicas {
			replicas[r] = replicaRow{row: rowOfTypes(types[r][:]),
				intact: report.Intact{Writes: random.IntN(3) == 0}}
		}
		until := mvcc.TS(random.IntN(30))
		joinWith := func(runs []report.RunSum) (result []any, sent int) {
			j := keyJoin{own: replicas[0], safePoint: safePoint, lockHorizon: resolved}
			for _, c := range replicas[1:] {
				c.row = &row{key: c.key, writes: c.writesToSend(resolved, runs)}
				c.completeAfter = resolved
				j.others, sent = append(j.others, c), sent+len(c.writes)
			}
			if err := j.join(); err != nil {
				t.Fatal(err)
			}
			givenUp, _ := j.findGivenUp(until)
			return []any{j.changes, givenUp}, sent
		}
		want, all := joinWith(nil)
		got, some := joinWith(replicas[0].appendRuns(nil, resolved))
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q, safe points %d and %d:\n got %v\nwant %v", types, resolved, safePoint,
				got, want)
		}
		omitted += all - some
	}
	if omitted < 10_000 {
		t.Errorf("only %d versions were left out", omitted)
	}
}
