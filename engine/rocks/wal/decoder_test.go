package wal

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
)

// largeLogs returns four WALs of several pieces each. Family 0 needs only the last two of them, and
// family 1 needs all. want are the needed records.
func largeLogs(t *testing.T) (files map[string][]byte, in ReplayInput, want []string) {
	files, seq := map[string][]byte{}, uint64(1)
	for n := uint64(1); n <= 4; n++ {
		var batches [][]byte
		for i := range 60 {
			long, short := fmt.Sprint("long", seq), fmt.Sprint("short", seq)
			value := strings.Repeat(long[4:5], 1500*i)
			batches = append(batches, putBatch(seq, long+"="+value), cfPut(seq+1, 1, short))
			if n > 2 {
				want = append(want, fmt.Sprint(0, seq, long, len(value)))
			}
			want, seq = append(want, fmt.Sprint(1, seq+1, short, 1)), seq+2
		}
		files[FileName(n)] = frame(t, batches...)
	}
	return files, ReplayInput{Dir: "/db", MinLog: map[uint32]uint64{0: 3, 1: 1}}, want
}

// Records and report do not depend on how many WALs are decoded ahead.
func TestReadAhead(t *testing.T) {
	for _, damaged := range []uint64{0, 1, 3} {
		files, in, want := largeLogs(t)
		if damaged > 0 {
			files[FileName(damaged)][2<<20] ^= 1
		}
		fs := memFS(t, files)
		var first *Report
		for _, in.ReadAhead = range []int{0, 1, 8} {
			got := []string{}
			rep, err := Replay(fs, in, func(r Record) error {
				got = append(got, fmt.Sprint(r.CF, r.Key.Seq, string(r.Key.User), len(r.Value)))
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if d := gocmp.Diff(want[:len(got)], got); d != "" ||
				(len(got) == len(want)) != (damaged == 0) || rep.Emitted != uint64(len(got)) {
				t.Fatalf("WAL %d damaged: %d of %d records\n%s", damaged, len(got), len(want), d)
			}
			if damaged > 0 && rep.Logs[3].DroppedRecords != 120 {
				t.Errorf("WAL %d damaged: the last one: %+v", damaged, rep.Logs[3])
			}
			if first == nil {
				first = rep
			}
			if d := gocmp.Diff(first, rep, gocmp.AllowUnexported(LogReport{}, Damage{})); d != "" {
				t.Errorf("WAL %d damaged, %d ahead:\n%s", damaged, in.ReadAhead, d)
			}
		}
	}
}

// A replay that ends early leaves no goroutine, and one that needs no record copies none.
func TestReadAheadCosts(t *testing.T) {
	files, in, _ := largeLogs(t)
	fs, enough := memFS(t, files), errors.New("enough")
	in.ReadAhead = 8
	if _, err := Replay(fs, in, func(Record) error { return enough }); err != enough {
		t.Fatal(err)
	}
	stacks := make([]byte, 1<<20)
	if s := string(stacks[:runtime.Stack(stacks, true)]); strings.Contains(s, "(*decoder).fill") {
		t.Errorf("a decoder still works:\n%s", s)
	}
	in.MinLog[0] = 5
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, err := Replay(fs, in, func(Record) error { return nil }); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	n, size := after.TotalAlloc-before.TotalAlloc, 4*len(files[FileName(1)])
	if n > uint64(size/3) {
		t.Errorf("%d bytes allocated for WALs of %d", n, size)
	}
}
