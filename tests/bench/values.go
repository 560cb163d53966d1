package main

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// The shape "values" measures what reset pays to keep the deleted rows. Each case has one store
// with empty write-ahead logs. Its old rows are compacted, and the updates are flushed.
var values = shape{name: "values"}

// The goals.
const (
	leastSpeedup = 2    // over the better peer, in processor time, for rows of 2 KB
	mostExtra    = 0.1  // processor seconds above that peer, for all other cases
	mostOldBytes = 0.02 // of the store, for these cases
	mostWritten  = 0.25 // of the deleted values, if all rows were updated
	mostReads    = 5    // system calls for each deleted row, if the updates are scattered
)

// updatedTable has rows of some bytes. Some of them have had one update each.
type updatedTable struct{ rows, bytes, updates int }

type valuesCase struct {
	name, title string
	tables      []updatedTable
}

var valuesCases = []valuesCase{
	{"rows2k", "120,000 rows of 2 KB", []updatedTable{{120_000, 2000, 120_000}}},
	{"rows64k", "3,000 rows of 64 KiB", []updatedTable{{3000, 64<<10 - 2, 3000}}},
	// Most updates have blocks of old rows to themselves.
	{"scattered", "2,000 scattered updates, half of 2 KB",
		[]updatedTable{{600_000, 180, 1000}, {60_000, 2000, 1000}}},
	{"scattered-large", "the same, and 600 rows of 64 KiB",
		[]updatedTable{{600_000, 180, 1000}, {60_000, 2000, 1000}, {600, 64<<10 - 2, 600}}},
}

// write writes the store below dir. load is the program peers/load.cc.
func (c valuesCase) write(load, dir string) error {
	l := layout{regions: len(c.tables), ownTables: true}
	err := writeCompacted(load, filepath.Join(dir, "1"), func(db *bufio.Writer) {
		sendAll(db, schemaOf(l.regions, `"pk_is_handle":true,`, []string{`{"Tp":8,"Flag":515}`,
			`{"Tp":251,"Charset":"utf8mb4","Collate":"utf8mb4_bin"}`}))
		sendAll(db, c.versions(l, false))
	})
	if err != nil {
		return err
	}
	return storeAfterOutage{id: 1, regions: l.split(1), flushed: c.versions(l, true),
		flushesAtEnd: true}.write(load, dir)
}

// versions yields the old rows, or the updates in a random order.
func (c valuesCase) versions(l layout, areUpdates bool) iter.Seq[writes] {
	return func(yield func(writes) bool) {
		var seed [32]byte
		copy(seed[:], fmt.Sprint(areUpdates))
		source := rand.NewChaCha8(seed)
		for n, t := range c.tables {
			handles := rand.New(source).Perm(t.rows)[:t.updates]
			for i := range t.rows {
				handle, at := i, longAgo
				if areUpdates && i == t.updates {
					break
				} else if areUpdates {
					handle = handles[i]
					at = ago(releaseRuns-releaseRuns/time.Duration(t.updates)*time.Duration(i)) +
						mvcc.TS(2*n+2)
				}
				if !yield(commitRow(l.row(n, handle), at, textRow(source, t.bytes))) {
					return
				}
			}
		}
	}
}

// textRow returns a row in TiDB's format 2, with a text that compresses to a half.
func textRow(random *rand.ChaCha8, bytes int) []byte {
	text := make([]byte, bytes/2)
	_, _ = random.Read(text) // it has no end
	row := binary.LittleEndian.AppendUint16([]byte{0x80, 0, 1, 0, 0, 0, 2}, uint16(bytes))
	return hex.AppendEncode(row, text)
}

const valuesHead = "| case | tikv-ctl's way, processor s | BR's way | `reset` | read, of the store " +
	"| written, of the deleted values | reads a row | those of `deleted-rows` |\n" +
	"|---|---|---|---|---|---|---|---|\n"

// values measures all cases.
func (b *runner) values(s shape, _ float64) error {
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	store := filepath.Join(work, "1")
	for _, c := range valuesCases {
		dir, err := b.generateInChild(c.name, 1)
		if err != nil {
			return err
		}
		if b.only == "generate" {
			continue
		}
		side := func(program string, args ...string) func() (usage, error) {
			return func() (usage, error) { return once(dir, work, program, args...) }
		}
		reset := []string{"reset", "--yes", "--progress=none", "--force=most-rows-lost", "--to-ts",
			beforeRelease.String(), "--safe-point", safePoint.String(), store}
		used, err := b.mediansOf(side(b.peer, "ctl", store, beforeRelease.String(), "compact=0"),
			side(b.peer, "br", store, beforeRelease.String(), "compact=0"), side(b.ours, reset...))
		if err != nil {
			return err
		}
		saving, err := run(b.ours, "deleted-rows", "--progress=none", store)
		if err != nil {
			return err
		}
		var rows, bytes float64
		for _, t := range c.tables {
			rows, bytes = rows+float64(t.updates), bytes+float64(t.updates*t.bytes)
		}
		size, err := treeBytes(filepath.Join(dir, "1"))
		if err != nil {
			return err
		}
		ctl, br, ours := used[0], used[1], used[2]
		peer, read := min(ctl.cpu, br.cpu), float64(ours.Read)/float64(size)
		written := float64(ours.Written) / bytes
		reads, laterReads := float64(ours.Reads)/rows, float64(saving.Reads)/rows
		b.table(s.name, valuesHead).add("| %s | %.2f | %.2f | %.2f | %.3f | %.3f | %.2f | %.2f |",
			c.title, ctl.cpu, br.cpu, ours.cpu, read, written, reads, laterReads)
		b.sheet.Usage(c.name+", reset", ours.Usage)
		b.sheet.Usage(c.name+", deleted-rows", saving.Usage)
		b.sheet.Value(c.name+", reset: calls that read", gate.Calls, ours.Reads)
		b.sheet.Value(c.name+", deleted-rows: calls that read", gate.Calls, saving.Reads)
		if c.name == "rows2k" {
			b.sheet.TimeGoal(c.name+": times as fast as the better peer", peer/ours.cpu,
				gate.AtLeast(leastSpeedup))
		} else {
			b.sheet.TimeGoal(c.name+": seconds above the better peer", ours.cpu-peer,
				gate.AtMost(mostExtra))
			b.sheet.Goal(c.name+": read, of the store", read, gate.AtMost(mostOldBytes))
		}
		if c.tables[0].updates == c.tables[0].rows {
			b.sheet.Goal(c.name+": written, of the deleted values", written,
				gate.Below(mostWritten))
		}
		b.sheet.Goal(c.name+": reads a row", max(reads, laterReads), gate.AtMost(mostReads))
	}
	return nil
}
