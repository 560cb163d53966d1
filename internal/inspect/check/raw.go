package check

import (
	"bytes"
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks the data of RawKV clients. Their key-value pairs are only in the default column
// family, in one of three forms (scan.RawMode):
//   - RawV1: the key has no timestamp, and the value is arbitrary.
//   - RawV1TTL: the same, but the value ends with an expiry time.
//   - RawV2: the key has a timestamp, and the value has a format of its own.
//
// A shard checks a share of the store's keys. w.writes, w.locks and w.defaults are its cursors in
// the three column families. w.sum computes a checksum for each region, by which replicas are
// compared: begin selects the key and its region, and addRawPair adds a value.

// detectRawMode guesses the form of the raw data after Store.RawMode has failed on a damaged store.
// It skips unreadable files. RawNone means that the data are transactional.
func (c *checker) detectRawMode() scan.RawMode {
	db := c.store.DB
	if c.store.HasRawV2() {
		return scan.RawV2
	}
	// With TTL, TiKV runs an extra properties collector, whose name is in the SSTs.
	for _, f := range db.CF(scan.CFDefault).Files() {
		r, done, err := db.CF(scan.CFDefault).Table(f.FileMeta)
		if err != nil {
			continue
		}
		ttl := strings.Contains(r.Props().Collectors, mvcc.TTLCollectorName)
		_ = done() // the SST was only read, so an error of closing it does not matter
		if ttl {
			return scan.RawV1TTL
		}
	}
	// Plain V1 leaves no such sign. Assume it if the write and lock column families are empty, in
	// SSTs and in the WAL, and some keys are not in the transactional format (BareKeys).
	for _, name := range []string{scan.CFWrite, scan.CFLock} {
		if cf := db.CF(name); len(cf.Files()) > 0 || cf.Log().Len() > 0 {
			return scan.RawNone
		}
	}
	if n, err := c.store.BareKeys(); err == nil && n > 0 {
		return scan.RawV1
	}
	return scan.RawNone
}

// checkRawV2Key checks all versions of w.key, a raw key of API V2, and moves the cursors past it. A
// raw key must have no write record and no lock.
func (w *shard) checkRawV2Key(ctx context.Context) error {
	for w.writes.Valid() && mvcc.IsVersion(w.writes.User(), w.key) {
		w.reportBadRecord(scan.CFWrite, w.writes.User(), scan.ErrRawWrite)
		w.writes.Next()
	}
	if w.locks.Valid() && bytes.Equal(w.locks.User(), w.key) {
		w.reportBadRecord(scan.CFLock, w.locks.User(), scan.ErrRawLock)
		w.locks.Next()
	}
	for ; w.defaults.Valid() && mvcc.IsVersion(w.defaults.User(), w.key); w.defaults.Next() {
		if err := w.countRecords(ctx, 1, w.defaults.User()); err != nil {
			return err
		}
		w.counts.Values++
		v, ok := w.readValue(scan.CFDefault, w.defaults)
		if !ok {
			continue
		}
		w.sum.addRawPair(scan.RawV2, mvcc.KeyTS(w.defaults.User()), v)
		if _, _, _, err := mvcc.ParseRawV2(v); err != nil {
			w.reportBadRecord(scan.CFDefault, w.defaults.User(), err)
		}
	}
	return nil
}

// readStrayPair handles a key at w.defaults that is not transactional, in a store with
// transactional data. It does not move the cursor.
//
// The key may be a raw pair of API V1. Another store with the same region may have only raw data,
// and then reads the pair in checkRawV1Pairs. Both must add the same to the checksum, or equal
// replicas would seem to differ.
func (w *shard) readStrayPair() {
	// w.sum.current caches the checksum of the current region, and relies on ascending keys. But
	// w.defaults may be ahead of the other cursors. So clear the cache before and after the pair.
	w.sum.current = nil
	defer func() { w.sum.current = nil }()
	if w.mode == scan.RawNone {
		w.sum.begin(w.defaults.User())
	}
	if w.sum.current == nil {
		// The pair is part of no checksum, so its value is not read. A survey, which gathers facts
		// for a repair, must still note a pointer into a doubtful blob file of Titan.
		if w.checker.survey && w.defaults.Kind() == ikey.KindBlobIndex {
			w.checkBlobIndex(w.defaults)
		}
		return
	}
	if value, ok := w.readValue(scan.CFDefault, w.defaults); ok {
		w.sum.addRawPair(scan.RawV1, noTimestamp, value)
	}
}

// checkRawV1Pairs checks raw pairs of API V1. Only their expiry time can be wrong.
func (w *shard) checkRawV1Pairs(ctx context.Context) error {
	for ; w.isInSpan(w.defaults); w.defaults.Next() {
		if err := w.countRecords(ctx, 1, w.defaults.User()); err != nil {
			return err
		}
		w.counts.Values++
		w.sum.begin(w.defaults.User())
		v, ok := w.readValue(scan.CFDefault, w.defaults)
		if !ok {
			continue
		}
		w.sum.addRawPair(w.mode, noTimestamp, v)
		if w.mode != scan.RawV1TTL {
			continue
		}
		if _, _, err := mvcc.ParseRawV1TTL(v); err != nil {
			w.reportBadRecord(scan.CFDefault, w.defaults.User(), err)
		}
	}
	return nil
}
