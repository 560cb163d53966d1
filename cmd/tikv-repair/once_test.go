package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// oldTable describes rows in SSTs of their own, in the last region of the two survivors of
// multi5-lost3. All times count from T, the newest commit of that fixture.
type oldTable struct {
	rows, bytes        int
	committed, written time.Duration
	ingested           bool
	// updates is the number of these rows that have a version after T.
	updates int
}

// rewind runs a command with --to-ts T, and returns the bytes that it has read from SSTs. size is
// that of the SSTs with the old rows.
func (o oldTable) rewind(t *testing.T, command string) (read, size int64) {
	t.Helper()
	fs, dirs := memfs.New(fixtures.Mem(t, "multi5-lost3")), []string{"/store0", "/store1"}
	s := must(scan.Open(fs, dirs[1], scan.Options{}))
	at := must(s.NewestCommit())
	s.Close()
	old, rng := mvcc.FromTime(at.Time().Add(o.committed), false), rand.NewChaCha8([32]byte{})
	const ssts = 4
	parts, updates := make([]many.OldRows, ssts), []report.Record{}
	for i := range o.rows {
		key, value := fmt.Appendf(nil, "y%07d", i), make([]byte, o.bytes)
		_, _ = rng.Read(value) // it has no end
		write, part := mvcc.Write{Type: mvcc.WritePut, StartTS: old}, &parts[i*ssts/o.rows]
		if write.HasShortValue = o.bytes < 256; write.HasShortValue {
			write.ShortValue = value
		} else {
			part.Values = append(part.Values,
				many.Record{Key: mvcc.DataKey(key, old), Value: value})
		}
		part.Ingested = o.ingested
		part.Writes = append(part.Writes,
			many.Record{Key: mvcc.DataKey(key, old+1), Value: write.Append(nil)})
		if i%(o.rows/o.updates) == 0 {
			updates = append(updates, report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, at+2),
				Value: mvcc.Write{Type: mvcc.WriteDelete, StartTS: at + 1}.Append(nil)})
		}
	}
	for _, dir := range dirs {
		err := many.AddOldSSTs(fs, dir, at.Time().Add(o.written), ssts,
			func(part int) (many.OldRows, error) { return parts[part], nil })
		if err := errors.Join(err, many.Put(fs, dir, updates...)); err != nil {
			t.Fatal(err)
		}
		for _, name := range must(fs.List(dir + "/db")) {
			if strings.HasSuffix(name, ".sst") {
				size += must(fs.Stat(dir + "/db/" + name)).Size()
			}
		}
	}
	var out strings.Builder
	env, counted := memEnv(nil, &out, &out), &many.SSTReads{FS: fs, SkipsKeptRows: true}
	env.FS = counted
	line := fmt.Sprint(command, " --yes --deleted-rows /rows --failed-stores 1,5,9 --to-ts ", at,
		" ", strings.Join(dirs, " "))
	if status := newApp(env).Run(t.Context(), strings.Fields(line)); status != 0 {
		t.Fatalf("%s: status %d\n%s", line, status, &out)
	}
	return counted.Bytes.Load(), size
}

// A full repair reads the old rows once, and a quick one reads only the blocks of changed rows.
func TestRewindReadsOldRowsOnce(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const (
		month            = 30 * 24 * time.Hour
		full, quick      = "recover --safe-point 1", "recover --safe-point 1 --quick"
		withoutSafePoint = "recover --force=unknown-safe-point"
	)
	for _, c := range []struct {
		name, command      string
		committed, written time.Duration
		most               float64
	}{
		{"old", full, -month, -month, 1.1},
		{"old", withoutSafePoint, -month, -month, 1.1},
		{"old", withoutSafePoint + " --quick", -month, -month, 1.1},
		{"compacted after T", quick, -month, time.Hour, 0.02},
		{"compacted with a row of today", quick, -time.Hour, -time.Hour / 2, 0.02},
		{"ingested after T", quick, -month, time.Hour, 0.02},
		{"ingested with the rows of today", quick, -time.Hour, -time.Hour / 2, 0.02},
	} {
		o := oldTable{rows: 12_000, bytes: 200, committed: c.committed, written: c.written,
			updates: 1, ingested: strings.HasPrefix(c.name, "ingested")}
		fewRead, fewSize := o.rewind(t, c.command) // the fixture and each SST have fixed costs
		o.rows *= 2
		read, size := o.rewind(t, c.command)
		passes := float64(read-fewRead) / float64(size-fewSize)
		t.Logf("%s, %s: %.3f passes", c.name, c.command, passes)
		if passes > c.most {
			t.Errorf("%s, %s: %.3f passes, want at most %v", c.name, c.command, passes, c.most)
		}
	}
}

// The data loss, the deleted-rows file and the undo files all need the previous rows. Here, each
// block of old rows has one.
func TestPreviousRowsAreReadOnce(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const command, month = "recover --safe-point 1 --quick", 30 * 24 * time.Hour
	for _, bytes := range []int{200, 2000} {
		o := oldTable{rows: 20, bytes: bytes, committed: -month, written: -month, updates: 1}
		fixed, _ := o.rewind(t, command)
		o.rows, o.updates = 2_000_000/bytes, 1000
		read, size := o.rewind(t, command)
		if passes := float64(read-fixed) / float64(size); passes > 1.2 {
			t.Errorf("rows of %d bytes: %.2f passes", bytes, passes)
		}
	}
}

// TestOutagesWithFences plays outages in which SSTs that a rewind skips have a gc_fence.
func TestOutagesWithFences(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("fence:1-", fixtures.Sample(6, 60)))
	simulatePinned(t, "young:nolull:fence:27/2,3,4")
}
