package sst

import (
	"cmp"
	"slices"
	"strings"
)

// These say whether verify reads the data blocks.
const withData, withoutData = true, false

// VerifyChecksums reads every block of the file, meta blocks included. It verifies the checksum of
// each block and decompresses it.
func (r *Reader) VerifyChecksums() error { return r.verify(withData, nil) }

// VerifyMetaChecksums is VerifyChecksums without the data blocks.
func (r *Reader) VerifyMetaChecksums() error { return r.verify(withoutData, nil) }

// VerifySteps is VerifyChecksums without decompressing what a checksum covers. Whenever it has
// verified a part of the file, it calls step with the number of stored bytes.
// An error of step ends the verification.
func (r *Reader) VerifySteps(step func(n int) error) error { return r.verify(withData, step) }

// blocks returns the handles of the blocks, by offset. The data blocks are left out unless data is
// set.
func (r *Reader) blocks(data bool) ([]handle, error) {
	var all []handle
	for _, e := range r.index {
		if data {
			all = append(all, e.h)
		}
	}
	for _, e := range r.partitions { // the blocks of a partitioned index
		all = append(all, e.h)
	}
	// Before format_version 6, the footer points to the index block. From then on, the metaindex
	// does, so the loop over r.meta adds it.
	if r.foot.version < 6 {
		all = append(all, r.foot.index)
	}
	all = append(all, r.foot.meta) // the metaindex block
	for name, h := range r.meta {
		switch {
		case name == metaProperties || name == metaPropertiesLegacy:
			continue // Open has verified it, allowing for a patched global sequence number
		case strings.HasPrefix(name, metaPartFilter):
			// The meta block of a partitioned filter is an index of the filter blocks.
			filterBlocks, err := r.indexBlock(h,
				indexForm{userKey: r.form.userKey, delta: r.form.delta})
			if err != nil {
				return nil, err
			}
			for _, e := range filterBlocks {
				all = append(all, e.h)
			}
		}
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b handle) int { return cmp.Compare(a.off, b.off) })
	return all, nil
}

// verify checks the checksum of each block. data says whether that includes the data blocks. If
// step is nil, it also decompresses them.
// Neighbouring blocks are fetched with one read, so that most of
// the time goes into checksums.
func (r *Reader) verify(data bool, step func(n int) error) error {
	all, err := r.blocks(data)
	if err != nil {
		return err
	}
	// buf.ahead takes the stored bytes, and buf.dec a decompressed block.
	buf := batchPool.Get().(*batchBuffers)
	defer func() {
		if cap(buf.ahead) <= maxPooled && cap(buf.dec) <= maxPooled {
			batchPool.Put(buf)
		}
	}()
	for len(all) > 0 {
		run, end, err := r.nextReadRun(all)
		if err != nil {
			return err
		}
		start := run[0].off
		n := int(end - start)
		if cap(buf.ahead) < n {
			buf.ahead = make([]byte, max(n, min(2*n, readAhead)))
		}
		raw := buf.ahead[:n]
		if err := r.readAt(raw, start); err != nil {
			return err
		}
		for _, h := range run {
			b := raw[h.off-start:][:h.size+trailerSize]
			if err := r.checksumError(h, b); err != nil {
				return err
			}
			if step != nil && r.foot.checksum != ChecksumNone {
				continue
			}
			if _, buf.dec, err = r.decompressBlock(h, b, buf.dec); err != nil {
				return err
			}
		}
		if step != nil {
			if err := step(n); err != nil {
				return err
			}
		}
		all = all[len(run):]
	}
	return nil
}

// nextReadRun returns the first blocks of all that lie close enough to each other for one read. end
// is the offset after them.
func (r *Reader) nextReadRun(all []handle) (run []handle, end uint64, err error) {
	for i, h := range all {
		if bad := r.foot.check(h); bad != "" {
			if i > 0 {
				break // verify the blocks before it first
			}
			return nil, 0, r.corruptError(min(h.off, uint64(r.size)), "%s", bad)
		}
		to := h.off + h.size + trailerSize
		joinsRun := h.off >= end && h.off-end < maxReadGap && to <= all[0].off+readAhead
		if i > 0 && !joinsRun {
			break
		}
		run, end = all[:i+1], to
	}
	return run, end, nil
}
