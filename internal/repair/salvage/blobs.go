package salvage

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Titan keeps large values in blob files, and the SSTs point to them. This file replaces the
// pointers into damaged blob files, in the view of the store.

// emptyBlobs takes Titan's damaged files out of use: values that can be read move into the SSTs,
// and pointers to the others are deleted. Titan reads an entire file when it collects garbage, and
// TiKV stops if that fails.
func (h *Plan) emptyBlobs() error {
	if h.Store.Titan == nil {
		return h.checkNoBlobPointers()
	}
	// Missing also lists the damaged blob files. These still exist, and must be removed.
	var files []string
	for _, f := range h.Store.Titan.Missing {
		files = append(files, h.Store.Titan.Path(f.Number))
	}
	files, err := fsys.Existing(h.Store.FS, files)
	h.Remove = append(h.Remove, files...)
	if h.blobsDamaged() {
		defer progress.Begin(h.Store.FS, "moving values out of damaged blob files").End()
	}
	// blobRanges are the rows that may point into blob files that are damaged or not live.
	if err != nil || len(h.blobRanges) == 0 {
		return err
	}
	for from := allData.Start; from != nil; {
		if from, err = h.moveValues(from); err != nil {
			return err
		}
	}
	return nil
}

// moveValues copies about 16 MiB of values out of damaged blob files into the view, and deletes the
// pointers to unreadable ones. It returns the key at which to go on; nil at the end.
func (h *Plan) moveValues(from []byte) (next []byte, err error) {
	iter, err := h.recordsIn(scan.CFDefault, h.blobRanges, from)
	if err != nil {
		return nil, err
	}
	moved, next, err := h.readBlobBatch(iter)
	if err := errors.Join(err, iter.Err(), iter.Close()); err != nil {
		return nil, err
	}
	ov := h.Store.DB.NewOverlay()
	defer ov.Close()
	regions := h.Store.RegionFinder()
	for _, r := range moved {
		if r.kind == ikey.KindDelete {
			h.noteLostBlob(regions.ID(r.user), r.user)
		}
		if err := ov.Add(scan.CFDefault, r.kind, r.user, r.value); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// movedValue replaces a pointer: with a put of the value, or with a delete if that is unreadable.
type movedValue struct {
	kind        ikey.Kind
	user, value []byte
}

// readBlobBatch reads the next values whose blob files are damaged or not live, and notes these
// files as damaged. next is the key at which to go on; nil at the end.
func (h *Plan) readBlobBatch(iter *rangeStream) (moved []movedValue, next []byte, err error) {
	const batchBytes = 16 << 20
	size := 0
	for ok := iter.First(); ok && err == nil; ok = iter.Next() {
		if size > batchBytes {
			next = bytes.Clone(iter.User())
			break
		}
		if iter.Kind() != ikey.KindBlobIndex {
			continue
		}
		pointer, parseErr := titan.ParseIndex(iter.Value())
		if _, live := h.Store.Titan.Manifest().Files[pointer.File]; live && parseErr == nil &&
			!h.damagedBlobs[pointer.File] {
			continue
		}
		h.damagedBlobs[pointer.File] = true
		r := movedValue{kind: ikey.KindPut, user: bytes.Clone(iter.User())}
		r.value, err = h.Store.Value(scan.CFDefault, iter.Kind(), r.user, iter.Value())
		if errs.Unreadable(err) {
			r.kind, err = ikey.KindDelete, nil
		}
		moved, size = append(moved, r), size+len(r.user)+len(r.value)
	}
	return moved, next, err
}

// noteLostBlob notes a key whose value in a Titan blob file is lost. lostBlobs has one span for
// each region, from its first such key to its last. The keys must come in ascending order.
func (h *Plan) noteLostBlob(region uint64, key []byte) {
	s := rowrestore.SpanOf(key, key)
	if first, ok := h.lostBlobs[region]; ok {
		s.Start = first.Start
	} else if h.lostBlobs == nil {
		h.lostBlobs = map[uint64]keyrange.Span{}
	}
	h.lostBlobs[region] = s
}

// findCollectedBlobs counts a blob file as damaged if Titan has deleted it, and a row of a live
// region points into it.
func (h *Plan) findCollectedBlobs() error {
	if h.Store.Titan == nil || len(h.blobRanges) == 0 {
		return nil
	}
	iter, err := h.recordsIn(scan.CFDefault, h.blobRanges, nil)
	if err != nil {
		return err
	}
	regions := h.Store.RegionFinder()
	for ok := iter.First(); ok; ok = iter.Next() {
		if iter.Kind() != ikey.KindBlobIndex || regions.ID(iter.User()) == 0 {
			continue
		}
		pointer, parseErr := titan.ParseIndex(iter.Value())
		if _, live := h.Store.Titan.Manifest().Files[pointer.File]; !live || parseErr != nil {
			h.damagedBlobs[pointer.File] = true
		}
	}
	return errors.Join(iter.Err(), iter.Close())
}

// checkNoBlobPointers returns an error if SSTs point to blob files, but Titan's directory is not
// known. All large values would look lost.
func (h *Plan) checkNoBlobPointers() error {
	cf := h.Store.DB.CF(scan.CFDefault)
	for _, f := range cf.Files() {
		t, done, err := cf.Table(f.FileMeta)
		if errs.Unreadable(err) {
			continue
		}
		if err != nil {
			return err
		}
		_, points := t.Props().All[sst.PropBlobDiscardableSize]
		if err := done(); err != nil {
			return err
		}
		if points {
			// Without Titan, reading any pointer fails. Return that error.
			_, err := h.Store.Value(scan.CFDefault, ikey.KindBlobIndex, nil, nil)
			return err
		}
	}
	return nil
}
