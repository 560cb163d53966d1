package deletedrows

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// plainLine is a line without a schema, for encoding/json. The tests of the commands have columns.
type plainLine struct {
	CommitTS         mvcc.TS         `json:"commit_ts"`
	CommitTime       string          `json:"commit_time"`
	Transaction      mvcc.TS         `json:"transaction"`
	Table            string          `json:"table"`
	Partition        string          `json:"partition,omitempty"`
	Change           string          `json:"change"`
	Key              string          `json:"key"`
	KeyDecoded       mvcc.KeyInfo    `json:"key_decoded"`
	Value            *string         `json:"value,omitempty"`
	Unreadable       bool            `json:"unreadable,omitempty"`
	Before           json.RawMessage `json:"before,omitempty"`
	BeforeValue      *string         `json:"before_value,omitempty"`
	BeforeUnreadable bool            `json:"before_unreadable,omitempty"`
	Handle           *int64          `json:"handle,omitempty,string"`
	Partial          bool            `json:"partial,omitempty"`
	OnlyIndexes      bool            `json:"only_indexes_missing,omitempty"`
	End              json.RawMessage `json:"end,omitempty"`
}

// encodePlainly returns the file of some versions, from one thread and encoding/json.
func encodePlainly(t *testing.T, c *Content, versions []cluster.Row) []byte {
	var lines []plainLine
	for i, v := range versions {
		if v.CommitTS <= c.T {
			continue
		}
		key := mvcc.DescribeUserKey(v.Key)
		l := plainLine{CommitTS: v.CommitTS, CommitTime: v.CommitTS.RFC3339(),
			Transaction: v.StartTS, Table: key.Space(), Change: "put",
			Key: fmt.Sprintf("%X", v.Key), KeyDecoded: key, Handle: key.Handle,
			Partial: c.Partial[v.StartTS], OnlyIndexes: c.OnlyIndexesMissing[v.StartTS]}
		if name, ok := c.Reported[key.TableID]; ok && key.KeyspaceID == nil {
			l.Table, l.Partition = name.DB+"."+name.Name, name.Partition
		}
		if v.Deleted {
			l.Change = "delete"
		} else if l.Unreadable = v.Err != nil; !l.Unreadable {
			l.Value = new(fmt.Sprintf("%X", v.Value))
		}
		if i+1 == len(versions) || versions[i+1].Deleted || !bytes.Equal(versions[i+1].Key, v.Key) {
			l.Before = json.RawMessage("null")
		} else if l.BeforeUnreadable = versions[i+1].Err != nil; !l.BeforeUnreadable {
			l.BeforeValue = new(fmt.Sprintf("%X", versions[i+1].Value))
		}
		lines = append(lines, l)
	}
	lines[len(lines)-1].End = fmt.Appendf(nil, `{"to_ts":"%d","lines":%d,"doubts":["other-loss"]}`,
		uint64(c.T), len(lines))
	var out bytes.Buffer
	for _, l := range lines {
		if err := json.NewEncoder(&out).Encode(l); err != nil {
			t.Fatal(err)
		}
	}
	return out.Bytes()
}

// randomVersions returns versions of keys of all forms, in the order of List.Each. Some values
// fill more than a batch.
func randomVersions(random *rand.Rand, at mvcc.TS) (versions []cluster.Row) {
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	randomBytes := func(n int) (b []byte) {
		for len(b) < n {
			b = binary.LittleEndian.AppendUint64(b, random.Uint64())
		}
		return b[:n]
	}
	for range 2000 {
		key := []byte(pick("", "", "", "x\x00\x00\x01", "x\x00\x00\x02", "r\x00\x00\x01") +
			pick("t\x80\x00\x00\x00\x00\x00\x00", "t\x80\x00\x00\x00\x00\x00\x00",
				"mDB:<1>\x00\x00\xfd\x00\x00\x00\x00\x00\x00\x00") +
			pick("\x00", "\x01", "\x02", "h") + pick("_r", "_r", "_i", ""))
		key = append(key, randomBytes(4*random.IntN(4))...)
		previous := random.IntN(3) // replicas that differ send several
		for n := -previous; n < 3; n += 1 + random.IntN(2) {
			v := cluster.Row{Key: key, CommitTS: at - mvcc.TS(random.IntN(9)),
				StartTS: mvcc.TS(random.IntN(9))}
			if n >= 0 {
				v.CommitTS = at + 1 + mvcc.TS(random.Uint64N(1<<62))
			}
			switch chance := random.IntN(1000); {
			case chance < 100:
				v.Deleted = true
			case chance < 200:
				v.Err = errs.ErrCorrupt
			case chance < 202:
				v.Value = randomBytes(random.IntN(5 * batchWeight))
			default:
				v.Value = randomBytes(random.IntN(300))
			}
			versions = append(versions, v)
		}
	}
	slices.SortStableFunc(versions, func(a, b cluster.Row) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(b.CommitTS, a.CommitTS))
	})
	return versions
}

func TestLinesEqualThoseOfEncodingJSON(t *testing.T) {
	for seed := range uint64(6) {
		c := &Content{T: 1 << 58, Threads: 1 << seed, Memory: int64(seed%2) * 64 * mib,
			OnlyIndexesMissing: map[mvcc.TS]bool{4: true},
			Doubts:             func(Marked) []Doubt { return []Doubt{OtherLoss} },
			Partial:            map[mvcc.TS]bool{3: true, 4: true},
			Reported: map[int64]report.TableName{
				1: {DB: "shop", Name: "a<b\n\xff"}, 2: {DB: "店", Name: `"`, Partition: "p&0"}}}
		versions := randomVersions(rand.New(rand.NewPCG(seed, 0)), c.T)
		var got bytes.Buffer
		var lines int64
		err := c.encode(t.Context(), &got, func(n int64) { lines += n },
			func(_ context.Context, add func(*cluster.Row) error) error {
				for _, v := range versions {
					if err := add(&v); err != nil {
						return err
					}
				}
				return nil
			})
		want := slices.Collect(bytes.Lines(encodePlainly(t, c, versions)))
		if err != nil || int(lines) != len(want) ||
			bytes.Count(got.Bytes(), []byte("\n")) != len(want) {
			t.Fatalf("seed %d: %d of %d lines, %v", seed, lines, len(want), err)
		}
		for i, line := range slices.Collect(bytes.Lines(got.Bytes())) {
			if !bytes.Equal(line, want[i]) {
				t.Fatalf("seed %d, line %d:\n%.2000s\nwant\n%.2000s", seed, i, line, want[i])
			}
		}
	}
}

// While the disk is stuck, the versions in memory stay within the limit. Its error ends the work.
func TestSlowDiskHoldsBackTheStores(t *testing.T) {
	for _, valueSize := range []int64{100, 4 * mib} {
		synctest.Test(t, func(t *testing.T) {
			c := &Content{Threads: 1000, Memory: 64 * mib}
			disk, file := io.Pipe()
			var listed atomic.Int64
			ended := make(chan error)
			go func() {
				ended <- c.encode(t.Context(), file, func(int64) {},
					func(_ context.Context, add func(*cluster.Row) error) (err error) {
						v := cluster.Row{CommitTS: 1, Value: make([]byte, valueSize)}
						for ; err == nil; err = add(&v) {
							listed.Add(valueSize)
						}
						return err
					})
			}()
			synctest.Wait()
			if n := listed.Load(); n > max(mib, 3*valueSize) {
				t.Errorf("%d bytes in values of %d bytes wait for the disk", n, valueSize)
			}
			disk.CloseWithError(syscall.ENOSPC)
			if err := <-ended; !errors.Is(err, syscall.ENOSPC) || EndsRepair(err) {
				t.Error(err)
			}
		})
	}
}
