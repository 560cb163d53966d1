package sst

import "github.com/tikv-repair/tikv-repair/engine/rocks/ikey"

// In a table that was made for ingestion, all records share one "global" sequence number. The
// MANIFEST has it. Old releases also patched it into the table's properties, without updating the
// checksum of that block.

// hasPatchedGlobalSeq tells whether the checksum of the properties block is correct if the global
// sequence number is zeroed.
func (r *Reader) hasPatchedGlobalSeq(h handle, raw []byte) bool {
	at, ok := globalSeqIn(raw[:h.size])
	if !ok {
		return false
	}
	zeroed := append([]byte(nil), raw...)
	clear(zeroed[at : at+8])
	return r.checksumError(h, zeroed) == nil
}

// globalSeqIn returns the offset of the 8-byte global sequence number in an uncompressed properties
// block.
func globalSeqIn(block []byte) (at int, ok bool) {
	bad := eachEntry(block, func(key, value []byte, off int) string {
		if string(key) == propGlobalSeqno && len(value) == 8 {
			at, ok = off, true
		}
		return ""
	})
	return at, ok && bad == ""
}

// GlobalSeqOffset returns the file offset of the 8-byte global sequence number in a file made for
// ingestion. It returns false if the file has none, or if its properties are compressed. No other
// bytes of a table are ever changed in place.
func (r *Reader) GlobalSeqOffset() (off int64, ok bool) {
	h, there := r.meta[metaProperties]
	if !there {
		return 0, false
	}
	raw, err := r.rawBlock(h, nil)
	if err != nil || raw[h.size] != CompressionNone {
		return 0, false
	}
	at, ok := globalSeqIn(raw[:h.size])
	return int64(h.off) + int64(at), ok
}

// readGlobalSeq decides whether all records of the file have one global sequence number, and which.
// Source: tikv/rocksdb 8.10.tikv table/block_based/block_based_table_reader.cc
// (GetGlobalSequenceNumber).
func (r *Reader) readGlobalSeq() error {
	off := r.meta[metaProperties].off
	_, hasVersion := r.props.All[propExternalVersion]
	_, hasSeq := r.props.All[propGlobalSeqno]
	v := r.props.ExternalVersion
	// Only a file for ingestion has an external version. From version 2 on, it has a global number.
	switch {
	case !hasVersion && hasSeq:
		return r.corruptError(off, "property %s in a file that was not made for ingestion",
			propGlobalSeqno)
	case !hasVersion:
		return nil
	case v < 2 && (hasSeq || v != 1):
		return r.corruptError(off, "property %s is %d, with a global sequence number: %v",
			propExternalVersion, v, hasSeq)
	case v < 2:
		return nil
	}
	r.global, r.globalSeq = true, r.props.GlobalSeqno
	if known := r.o.LargestSeq; known < ikey.MaxSeq { // the MANIFEST's number is given
		if r.globalSeq == 0 || r.o.IgnoreStoredSeq {
			r.globalSeq = known
		}
		if r.globalSeq != known {
			return r.corruptError(off, "global sequence number is %d, the MANIFEST says %d", r.globalSeq,
				known)
		}
	}
	if r.globalSeq > ikey.MaxSeq {
		return r.corruptError(off, "global sequence number %d is too large", r.globalSeq)
	}
	return nil
}
