package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// This file writes two survivors of five stores, at the size of a small production cluster. Each
// region has one table. Its old rows are in SSTs of the lowest level, which this program writes,
// because stock RocksDB knows no Titan. Real RocksDB writes the last ten minutes.

const (
	regionBytes = 96 << 20 // before compression
	// partsOfRegion is the number of SSTs with the old values of a region.
	partsOfRegion = 6
	// siteRegions fill 10 GB, together with the recent writes.
	siteRegions = 138
	// recentBytes are in the raft logs. One region in busyEvery has them.
	recentBytes, busyEvery = 1e9, 4
	recentTime             = 10 * time.Minute
	blobBytes              = 32 << 10 // TiKV's min-blob-size
)

// valueSizes has the size of the rows of the tables, in turn: they are in the write column family,
// in the default one, and in Titan's blob files.
var valueSizes = [...]int{200, rowBytes, blobBytes}

// writeSite writes the stores 1 and 2 below dir, at some percent of the full size.
func writeSite(load string, percent int, dir string) error {
	l := layout{regions: max(len(valueSizes), siteRegions*percent/100), ownTables: true}
	first := filepath.Join(dir, "1")
	empty := storeAfterOutage{id: 1, regions: l.split(5), compacted: oldSchema(l.regions)}
	if err := errors.Join(empty.write(load, dir), addOldRows(first, l),
		os.RemoveAll(filepath.Join(first, "raft-engine"))); err != nil {
		return err
	}
	// Hard links would let the second store read from the cache of the first.
	if err := os.CopyFS(filepath.Join(dir, "2"), os.DirFS(first)); err != nil {
		return err
	}
	regions := l.split(5)
	addRecentWrites(l, regions, recentBytes*percent/100)
	return errors.Join(storeAfterOutage{id: 1, regions: regions}.write(load, dir),
		storeAfterOutage{id: 2, regions: regions}.write(load, dir))
}

// addRecentWrites adds transactions that insert one row each.
func addRecentWrites(l layout, regions []*loggedRegion, bytes int) {
	const firstHandle, overhead = 1 << 23, 400 // bytes of two entries, besides the value
	busy, value := (l.regions+busyEvery-1)/busyEvery, textValues(1, rowBytes)
	n := bytes / (rowBytes + overhead)
	for i := range n {
		region := i % busy * busyEvery
		key := l.row(region, firstHandle+i)
		at := ago(recentTime*time.Duration(n-i)/time.Duration(n)) + mvcc.TS(2+2*(i%1000))
		row := commitRow(key, at, asRow(value()))
		lock := mvcc.Lock{Type: mvcc.LockPut, Primary: key, StartTS: at - 1, TTL: 3000}
		regions[1+region].append(at-1,
			writes{row[0], put(scan.CFLock, mvcc.LockKey(key), records.Lock(lock))})
		regions[1+region].append(at, writes{row[1], remove(scan.CFLock, mvcc.LockKey(key))})
	}
}

// asRow overwrites the beginning of a value with TiDB's row header, so that diff can decode it. The
// rest becomes a column that the table has dropped.
func asRow(value []byte) []byte {
	const version, droppedColumn, headerBytes = 128, 11, 9
	header := []byte{version, 0, 1, 0, 0, 0, droppedColumn} // no flags, one column, no NULLs
	copy(value, binary.LittleEndian.AppendUint16(header, uint16(len(value)-headerBytes)))
	return value
}

// textValues returns a source of values that ZSTD shrinks to about half: random letters alternate
// with a fixed text.
func textValues(seed uint64, size int) func() []byte {
	const fixed = `","name":"`
	random := randomValues(seed, size)
	return func() []byte {
		value := random()
		for i, c := range value {
			value[i] = 'a' + c%26
		}
		for i := 0; i < size; i += 4 * len(fixed) {
			copy(value[i:], fixed)
		}
		return value
	}
}

// addOldRows fills the regions of a store.
func addOldRows(dir string, l layout) error {
	titanDir := filepath.Join(dir, "db", "titandb")
	if err := os.MkdirAll(titanDir, 0o755); err != nil {
		return err
	}
	created := outageTime.Add(-30 * 24 * time.Hour)
	err := many.AddOldSSTs(fsys.NewOS(), dir, created, l.regions*partsOfRegion,
		func(part int) (many.OldRows, error) { return makeOldRows(titanDir, l, part) })
	if err != nil {
		return err
	}
	return writeTitanManifest(titanDir)
}

// makeOldRows returns one part of a region, and writes its blob file if it has one.
func makeOldRows(titanDir string, l layout, part int) (rows many.OldRows, err error) {
	const keyBytes = 50
	region := part / partsOfRegion
	size := valueSizes[region%len(valueSizes)]
	n := regionBytes / partsOfRegion / (size + keyBytes)
	value := textValues(uint64(part), size)
	if size >= blobBytes {
		value = randomValues(uint64(part), size) // such values are often compressed already
	}
	rng := rand.New(rand.NewPCG(uint64(part), 0))
	for i := range n {
		at := longAgo + mvcc.TS(rng.Int64N(time.Hour.Milliseconds()))<<18
		rows = withRecords(rows, commitRow(l.row(region, part%partsOfRegion*n+i), at, value()))
	}
	if size >= blobBytes {
		rows.InBlobs = true
		err = moveToBlobFile(titanDir, uint64(10+part), rows.Values)
	}
	return rows, err
}

// withRecords appends the records of a committed version to rows.
func withRecords(rows many.OldRows, version writes) many.OldRows {
	for _, w := range version {
		r := many.Record{Key: w.Put.Key, Value: w.Put.Value}
		if w.Put.Cf == scan.CFWrite {
			rows.Writes = append(rows.Writes, r)
		} else {
			rows.Values = append(rows.Values, r)
		}
	}
	return rows
}

// moveToBlobFile writes the values to a new blob file, and replaces each by its blob index. See
// engine/titan for the format.
func moveToBlobFile(dir string, number uint64, records []many.Record) error {
	const headerMagic, footerMagic, version, uncompressed = 0x2be0a614, 0x2be0a6148e39edc6, 1, 0
	le, castagnoli := binary.LittleEndian, crc32.MakeTable(crc32.Castagnoli)
	f, err := os.Create(filepath.Join(dir, titan.File{Number: number}.Name()))
	if err != nil {
		return err
	}
	out := bufio.NewWriter(f) // it keeps its first error until Flush
	offset, _ := out.Write(le.AppendUint32(le.AppendUint32(nil, headerMagic), version))
	for i, r := range records {
		payload := appendSized(appendSized(nil, r.Key), r.Value)
		body := append(append(le.AppendUint32(nil, uint32(len(payload))), uncompressed), payload...)
		checksum := le.AppendUint32(nil, crc32.Checksum(body, castagnoli))
		size, _ := out.Write(append(checksum, body...))
		index := binary.AppendUvarint(binary.AppendUvarint([]byte{1}, number), uint64(offset))
		records[i].Value = binary.AppendUvarint(index, uint64(size))
		offset += size
	}
	footer := le.AppendUint64(make([]byte, 20), footerMagic)
	_, _ = out.Write(le.AppendUint32(footer, crc32.Checksum(footer, castagnoli)))
	return errors.Join(out.Flush(), f.Close())
}

// writeTitanManifest makes all blob files of a directory live.
func writeTitanManifest(dir string) error {
	s, err := titan.Salvage(fsys.NewOS(), dir)
	if err != nil {
		return err
	}
	const number = 1
	var manifest bytes.Buffer
	w := record.NewWriter(&manifest)
	for _, edit := range s.Manifest().Records(nil, number) {
		_, werr := w.WriteRecord(edit)
		err = errors.Join(err, werr)
	}
	if err := errors.Join(err, w.Close(), s.Close()); err != nil {
		return err
	}
	name := fmt.Sprintf("MANIFEST-%06d", number)
	return errors.Join(os.WriteFile(filepath.Join(dir, name), manifest.Bytes(), 0o644),
		os.WriteFile(filepath.Join(dir, "CURRENT"), []byte(name+"\n"), 0o644))
}
