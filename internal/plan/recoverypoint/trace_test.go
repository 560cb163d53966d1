package recoverypoint

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

var tracedRegion = &raftstate.Region{ID: 7, EndKey: mvcc.EncodeBytes(nil, []byte("b"))}

// Keys share prefixes or are empty, and timestamps come in any order.
func TestReplayEqualsTheCalls(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		newKey := func() []byte {
			key := make([]byte, random.IntN(5))
			for i := range key {
				key[i] = "abc"[random.IntN(3)]
			}
			return key
		}
		starts := []mvcc.TS{1, 2, mvcc.TS(random.Uint64()), mvcc.TS(random.Uint64()), mvcc.MaxTS}
		var direct, replayed Logged
		var trace Trace
		for range 30 {
			lock := mvcc.Lock{StartTS: starts[random.IntN(len(starts))], Primary: newKey()}
			for range random.IntN(3) {
				lock.Secondaries = append(lock.Secondaries, newKey())
			}
			direct.Prewrite(tracedRegion, lock)
			trace.Prewrite(tracedRegion, lock)
			key, start := mvcc.EncodeBytes(nil, newKey()), starts[random.IntN(len(starts))]
			commit, applied := mvcc.TS(random.Uint64()), random.IntN(2) == 0
			direct.Commit(tracedRegion.ID, key, start, commit, applied)
			trace.Commit(tracedRegion.ID, key, start, commit, applied)
		}
		trace.Replay(&replayed)
		if len(direct.Txns()) == 0 || !reflect.DeepEqual(direct, replayed) {
			t.Fatalf("seed %d: replayed %+v, want %+v", seed, replayed, direct)
		}
	}
}

// The default --memory gives the traces of a store 64 MiB, which must hold a million commits.
func TestTraceIsSmall(t *testing.T) {
	const commits, mostBytes = 10_000, 64
	var trace Trace
	for i := range commits {
		row, start := []byte{18: byte(i)}, mvcc.TS(i+1)<<18
		trace.Prewrite(tracedRegion,
			mvcc.Lock{StartTS: start, Primary: append([]byte("t"), row...)})
		trace.Commit(tracedRegion.ID, mvcc.EncodeBytes(nil, row), start, start+1, true)
	}
	if each := trace.Bytes() / commits; each == 0 || each > mostBytes {
		t.Errorf("a commit takes %d bytes", each)
	}
}
