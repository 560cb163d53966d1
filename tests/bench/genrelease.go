package main

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"iter"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file writes the stores of the shape "release": three equal replicas of 20 tables, in which a
// bad release has updated random rows. The updates are in level 0, or compacted into the old rows.

const (
	releaseTables = 20
	// releaseRuns is how long the release has run.
	releaseRuns = 8 * time.Minute
)

// beforeRelease is the T of the rewind.
var beforeRelease = ago(releaseRuns + time.Second)

// releaseCase has twice as many old rows as updates.
type releaseCase struct {
	updates   int
	compacted bool
}

// name is that of the case's directory, without the size.
func (c releaseCase) name() string {
	if c.compacted {
		return "compacted"
	}
	return "flushed"
}

// write writes the three stores below dir. load is the program peers/load.cc.
func (c releaseCase) write(load, dir string) error {
	l := layout{regions: releaseTables, ownTables: true}
	storeDir := func(id int) string { return filepath.Join(dir, fmt.Sprint(id)) }
	// Compressing the old rows takes longest, so the stores share these SSTs.
	err := writeCompacted(load, storeDir(1), func(db *bufio.Writer) {
		sendAll(db, schemaOf(releaseTables, `"pk_is_handle":true,`, releaseColumns))
		sendAll(db, c.oldRows(l))
	})
	flushed := c.updatedRows(l)
	if c.compacted && err == nil {
		err = feed(load, storeDir(1), ago(0), func(db *bufio.Writer) {
			sendAll(db, flushed)
			send(db, 'c', nil)
		})
		flushed = nil
	}
	for id := 2; id <= replicas && err == nil; id++ {
		err = clone(storeDir(1), storeDir(id))
	}
	for id := 1; id <= replicas && err == nil; id++ {
		store := storeAfterOutage{id: uint64(id), regions: l.split(replicas), flushed: flushed}
		err = store.write(load, dir)
	}
	return err
}

// releaseColumns are those of releaseRow: the row id, a number, and a text.
var releaseColumns = []string{`{"Tp":8,"Flag":515}`, `{"Tp":8}`,
	`{"Tp":15,"Flen":200,"Charset":"utf8mb4","Collate":"utf8mb4_bin"}`}

// releaseRow returns a random row of 190 bytes, in TiDB's format 2.
func releaseRow(random *rand.ChaCha8) []byte {
	var text [87]byte
	_, _ = random.Read(text[:]) // it has no end
	row := []byte{0x80, 0, 2, 0, 0, 0, 2, 3, 4, 0, 4 + 2*byte(len(text)), 0}
	row = binary.LittleEndian.AppendUint32(row, uint32(random.Uint64()>>34))
	return hex.AppendEncode(row, text[:])
}

func (c releaseCase) oldRows(l layout) iter.Seq[writes] {
	return func(yield func(writes) bool) {
		random, perTable := rand.NewChaCha8([32]byte{1}), 2*c.updates/releaseTables
		for i := range perTable * releaseTables {
			if !yield(commitRow(l.row(i/perTable, i%perTable), longAgo, releaseRow(random))) {
				return
			}
		}
	}
}

// updatedRows yields one transaction for each update. Each call yields the same.
func (c releaseCase) updatedRows(l layout) iter.Seq[writes] {
	return func(yield func(writes) bool) {
		source := rand.NewChaCha8([32]byte{2})
		random := rand.New(source)
		for i := range c.updates {
			// The logical part keeps the timestamps of one millisecond apart.
			at := ago(releaseRuns-releaseRuns/time.Duration(c.updates)*time.Duration(i)) +
				mvcc.TS(2*(i%1000)+2)
			key := l.row(random.IntN(releaseTables), random.IntN(2*c.updates/releaseTables))
			if !yield(commitRow(key, at, releaseRow(source))) {
				return
			}
		}
	}
}
