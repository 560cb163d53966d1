package scan

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

func TestEdgesAreThoseOfAScan(t *testing.T) {
	s := openForCursor(t, "tidb-tables")
	newest, err := s.NewestCommit()
	if err != nil {
		t.Fatal(err)
	}
	spans := []keyrange.Span{{}, keyrange.SchemaSpan}
	for id := range int64(200) {
		spans = append(spans, keyrange.TableSpan(id))
	}
	found := 0
	for _, at := range []mvcc.TS{471397435989295105, newest} {
		view, err := s.NewPlainView(at)
		if err != nil {
			t.Fatal(err)
		}
		for _, span := range spans {
			lower, upper := Bounds(span)
			rows, err := view.openRows(view.segments(lower, upper))
			if err != nil {
				t.Fatal(err)
			}
			var want replicastate.Edges
			for rows.Next() {
				e := replicastate.Edge{Key: bytes.Clone(rows.UserKey()), TS: rows.CommitTS()}
				want.Append(replicastate.Edges{First: e, Last: e})
			}
			rows.Close()
			got, err := s.Edges(t.Context(), span, replicastate.Seek{At: at}, nil)
			if err != nil || got.Unsure || !bytes.Equal(got.First.Key, want.First.Key) ||
				!bytes.Equal(got.Last.Key, want.Last.Key) || got.Last.TS != want.Last.TS {
				t.Fatalf("%v at %d: %v, %v; want %v", span, at, got, err, want)
			}
			found += replicastate.Btoi(got.Found())
		}
	}
	if found < 40 {
		t.Fatalf("only %d spans have rows", found)
	}
}

func TestEdgesOfLocksAndDeletedRows(t *testing.T) {
	s := openForCursor(t, "tidb-tables")
	const table = 9000
	key := func(handle int64) []byte { return mvcc.LockKey(recordKey(table, handle)) }
	write := func(kind byte) []byte { return mvcc.Write{Type: kind, StartTS: 5}.Append(nil) }
	lock := func(kind byte) []byte {
		return records.Lock(mvcc.Lock{Type: kind, StartTS: 30, Primary: []byte("p")})
	}
	o := s.DB.NewOverlay()
	for _, r := range []struct {
		cf         string
		key, value []byte
	}{
		{CFWrite, mvcc.AppendTS(key(1), 10), write(mvcc.WritePut)},
		{CFWrite, mvcc.AppendTS(key(2), 10), write(mvcc.WritePut)},
		{CFWrite, mvcc.AppendTS(key(2), 20), write(mvcc.WriteDelete)},
		{CFLock, key(3), lock(mvcc.LockPut)},
		{CFLock, key(4), lock(mvcc.LockPessimistic)},
		{CFWrite, mvcc.AppendTS(key(5), 10), write(mvcc.WriteRollback)},
	} {
		if err := o.Add(r.cf, ikey.KindPut, r.key, r.value); err != nil {
			t.Fatal(err)
		}
	}
	o.Close()
	for _, c := range []struct {
		seek      replicastate.Seek
		committed []mvcc.TS
		last      int64
	}{
		{replicastate.Seek{At: 15}, nil, 2},
		{replicastate.Seek{At: 40}, nil, 1},
		{replicastate.Seek{At: 40, Deleted: true}, nil, 2},
		{replicastate.Seek{At: 40, Deleted: true, DeletedAfter: 19}, nil, 2},
		{replicastate.Seek{At: 40, Deleted: true, DeletedAfter: 20}, nil, 1},
		{replicastate.Seek{At: 15, Deleted: true, DeletedAfter: 20}, nil, 2},
		{replicastate.Seek{At: 40}, []mvcc.TS{30}, 3},
		{replicastate.Seek{At: mvcc.MaxTS}, nil, 3},
	} {
		got, err := s.Edges(t.Context(), keyrange.TableSpan(table), c.seek, c.committed)
		if err != nil || !bytes.Equal(got.Last.Key, recordKey(table, c.last)) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}

func recordKey(table, handle int64) []byte {
	k := binary.BigEndian.AppendUint64([]byte("t"), uint64(table)^1<<63)
	return binary.BigEndian.AppendUint64(append(k, "_r"...), uint64(handle)^1<<63)
}
