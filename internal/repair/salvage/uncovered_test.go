package salvage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// A row has a Put and then a Delete. GC deletes the Put first, and the damage loses some of that.
// Both proofs must refuse the replica exactly if the row is visible again.
func TestLostBatchOfGC(t *testing.T) {
	const put, del = 10, 20
	for _, c := range []struct {
		collected []mvcc.TS
		visible   bool
	}{{nil, false}, {[]mvcc.TS{put}, false}, {[]mvcc.TS{put, del}, false}, {[]mvcc.TS{del}, true}} {
		s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-clean-stop")), "/data",
			scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		user := []byte("t\x80\x00\x00\x00\x00\x00\x00\x01_r1")
		r, _ := s.RegionFinder().Find(mvcc.LockKey(user))
		sums := func() []report.RowSum {
			out, err := rowrestore.ReplicaSums(s, r, report.ReplicaQuery{Last: r.Apply.AppliedIndex,
				SafePoint: mvcc.MaxTS, Spans: []keyrange.Span{{Start: r.State.Region.StartKey,
					End: r.State.Region.EndKey}}})
			if err != nil || out == nil {
				t.Fatal(out, err)
			}
			return out
		}
		write := func(kind ikey.Kind, ts mvcc.TS, value []byte) {
			ov := s.DB.NewOverlay()
			defer ov.Close()
			if err := ov.Add(scan.CFWrite, kind, mvcc.DataKey(user, ts), value); err != nil {
				t.Fatal(err)
			}
		}
		without := sums()
		write(ikey.KindPut, put, []byte("P\x09v\x01x"))
		write(ikey.KindPut, del, []byte("D\x13"))
		s.DB.Log.Intact = s.DB.LastSeq + 1
		for _, ts := range c.collected {
			write(ikey.KindDelete, ts, nil)
		}
		var lost rowrestore.Lost
		lost.Add(scan.CFWrite, allKeys, s.DB.Log.Intact, ikey.MaxSeq)
		found, err := findUncoveredByGC(s, lost, s.DB.LastSeq)
		if err != nil || found[r.ID] != c.visible || len(found) != replicastate.Btoi(c.visible) {
			t.Errorf("GC has deleted %v: regions %v, %v", c.collected, found, err)
		}
		if same := reflect.DeepEqual(sums(), without); same == c.visible {
			t.Errorf("GC has deleted %v: equal to a replica without the row: %t", c.collected, same)
		}
	}
}

// The GC of RawKV in API V2 works in the same order. It removes the newest version last, if that is
// a deletion or has expired.
func TestLostBatchOfRawGC(t *testing.T) {
	user := []byte("r\x00\x00\x00collected")
	older, newest := mvcc.DataKey(user, 10), mvcc.DataKey(user, 20)
	value := records.AppendRawV2(nil, []byte("x"), 0, false)
	expired := records.AppendRawV2(nil, []byte("y"), 1, false)
	deletion := records.AppendRawV2(nil, nil, 0, true)
	for _, c := range []struct {
		name                    string
		olderValue, newestValue []byte
		collected               [][]byte // after the hole
		visible                 bool
	}{
		{"GC has begun", value, deletion, [][]byte{older}, false},
		{"GC is complete", value, deletion, [][]byte{older, newest}, false},
		{"a deletion is gone", value, deletion, [][]byte{newest}, true},
		{"an expired value is gone", value, expired, [][]byte{newest}, true},
		{"an older deletion is left", deletion, deletion, [][]byte{newest}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			written := []walRecord{{older, c.olderValue}, {newest, c.newestValue}}
			var collected []walRecord
			for _, key := range c.collected {
				collected = append(collected, walRecord{key: key})
			}
			fs := fixtures.Disk(fixtures.Mem(t, "raw-v2"))
			if err := addWALWithHole(fs, written, collected); err != nil {
				t.Fatal(err)
			}

			s, err := scan.Open(fs, "/data", scan.Options{SkipDamage: true, Logs: rocks.LogsIntact})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if _, _, left, err := s.DB.CF(scan.CFDefault).Get(c.collected[0]); left || err != nil {
				t.Fatalf("the tombstone after the hole was not read: %v", err)
			}
			h, err := All(s, 1, nil)
			if err != nil || h == nil {
				t.Fatal(h, err)
			}
			r, _ := s.RegionFinder().Find(older)
			if lacks := h.Lacks(r); (lacks != "") != c.visible {
				t.Errorf("the replica lacks %q, and the row is visible: %t", lacks, c.visible)
			}
		})
	}
}

// walRecord is a put into the default column family, or a deletion if it has no value.
type walRecord struct{ key, value []byte }

// encodeBatch returns a write batch of RocksDB with only this record.
func (r walRecord) encodeBatch(seq uint64) []byte {
	kind, fields := ikey.KindPut, [][]byte{r.key, r.value}
	if r.value == nil {
		kind, fields = ikey.KindDelete, fields[:1]
	}
	batch := binary.LittleEndian.AppendUint64(nil, seq)
	batch = append(binary.LittleEndian.AppendUint32(batch, 1), byte(kind))
	for _, field := range fields {
		batch = append(binary.AppendUvarint(batch, uint64(len(field))), field...)
	}
	return batch
}

// addWALWithHole gives /data a new write-ahead log, with a damaged batch in its middle.
func addWALWithHole(fs fsys.FS, before, after []walRecord) error {
	s, err := scan.Open(fs, "/data", scan.Options{})
	if err != nil {
		return err
	}
	defer s.Close()
	// Damage costs the rest of its block of 32 KiB, so the later batches must be in the next one.
	damaged := walRecord{[]byte("zDAMAGED"), make([]byte, 32<<10)}
	var log bytes.Buffer
	w := record.NewWriter(&log)
	for i, r := range slices.Concat(before, []walRecord{damaged}, after) {
		_, writeErr := w.WriteRecord(r.encodeBatch(s.DB.LastSeq + 1 + uint64(i)))
		err = errors.Join(err, writeErr)
	}
	err = errors.Join(err, w.Close())
	content := bytes.Replace(log.Bytes(), []byte("DAMAGED"), []byte("damaged"), 1)
	path := fmt.Sprintf("/data/db/%06d.log", s.DB.State.NextFile+1)
	return errors.Join(err, fsys.WriteFileSync(fs, path, content, ""))
}
