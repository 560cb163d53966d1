package check

import (
	"bytes"
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// detectRawMode guesses the form of the raw data if Store.RawMode fails at damage. It skips SSTs
// that cannot be opened.
func (c *checker) detectRawMode() scan.RawMode {
	db := c.s.DB
	if c.s.HasRawV2() {
		return scan.RawV2
	}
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
	for _, name := range []string{scan.CFWrite, scan.CFLock} {
		if cf := db.CF(name); len(cf.Files()) > 0 || cf.Log().Len() > 0 {
			return scan.RawNone
		}
	}
	if n, err := c.s.BareKeys(); err == nil && n > 0 {
		return scan.RawV1
	}
	return scan.RawNone
}

// checkRawV2Key checks the versions of an API V2 raw key.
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

// readStrayPair reads a raw pair of API V1 beside transactional data. It adds the same to the sum
// as checkRawV1Pairs does, because another store with this region may have no transactional data.
func (w *shard) readStrayPair() {
	// The cursor of the pairs runs ahead of the transactional keys, so the summer must look up the
	// region both for the pair and for the next key.
	w.sum.current = nil
	defer func() { w.sum.current = nil }()
	if w.mode == scan.RawNone {
		w.sum.begin(w.defaults.User())
	}
	if w.sum.current == nil {
		// No sum needs the value. A survey still notes a doubtful pointer into a blob file.
		if w.c.survey && w.defaults.Kind() == ikey.KindBlobIndex {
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
	for ; w.isInPart(w.defaults); w.defaults.Next() {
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
