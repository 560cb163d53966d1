package check

import (
	"bytes"
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// rawMode does the same as Store.RawMode, but skips tables that cannot be opened.
func (c *checker) rawMode() scan.RawMode {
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
		_ = done() // closes an idle file at most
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

// rawVersions checks the versions of an API V2 raw key.
func (w *shard) rawVersions(ctx context.Context) error {
	for w.writes.Valid() && mvcc.IsVersion(w.writes.User(), w.key) {
		w.badRecord(scan.CFWrite, w.writes.User(), scan.ErrRawWrite)
		w.writes.Next()
	}
	if w.locks.Valid() && bytes.Equal(w.locks.User(), w.key) {
		w.badRecord(scan.CFLock, w.locks.User(), scan.ErrRawLock)
		w.locks.Next()
	}
	for ; w.defaults.Valid() && mvcc.IsVersion(w.defaults.User(), w.key); w.defaults.Next() {
		if err := w.step(ctx, 1, w.defaults.User()); err != nil {
			return err
		}
		w.counts.Values++
		v, ok := w.value(scan.CFDefault, w.defaults)
		if !ok {
			continue
		}
		w.sum.pair(scan.RawV2, mvcc.KeyTS(w.defaults.User()), v)
		if _, _, _, err := mvcc.ParseRawV2(v); err != nil {
			w.badRecord(scan.CFDefault, w.defaults.User(), err)
		}
	}
	return nil
}

// strayPair reads a raw pair of API V1 beside transactional data. It adds the same to the sum as
// bare does, because another store with this region may have no transactional data.
func (w *shard) strayPair() {
	// The cursor of the pairs runs ahead of the transactional keys, so the summer must look up the
	// region both for the pair and for the next key.
	w.sum.to = nil
	defer func() { w.sum.to = nil }()
	if w.mode == scan.RawNone {
		w.sum.begin(w.defaults.User())
	}
	if w.sum.to == nil {
		if w.c.survey && w.defaults.Kind() == ikey.KindBlobIndex {
			w.passesBlob(w.defaults)
		}
		return
	}
	if value, ok := w.value(scan.CFDefault, w.defaults); ok {
		w.sum.pair(scan.RawV1, 0, value)
	}
}

// bare checks raw pairs of API V1. Only their expiry time can be wrong.
func (w *shard) bare(ctx context.Context) error {
	for ; w.in(w.defaults); w.defaults.Next() {
		if err := w.step(ctx, 1, w.defaults.User()); err != nil {
			return err
		}
		w.counts.Values++
		w.sum.begin(w.defaults.User())
		v, ok := w.value(scan.CFDefault, w.defaults)
		if ok {
			w.sum.pair(w.mode, 0, v)
		}
		if !ok || w.mode != scan.RawV1TTL {
			continue
		}
		if _, _, err := mvcc.ParseRawV1TTL(v); err != nil {
			w.badRecord(scan.CFDefault, w.defaults.User(), err)
		}
	}
	return nil
}
