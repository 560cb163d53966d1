package sst

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// salvage opens an SST whose footer or index cannot be read. Without the index, the lengths of the
// blocks are unknown. But each block ends with its checksum. So salvage computes a running CRC from
// the start of a block, until the next four bytes match it. It finds block after block this way, up
// to the first damaged one.
//
// If data blocks may be missing, salvage reports the keys after the last good block to o.Skip,
// which must not be nil. why is the error of the normal open, and becomes the error of that gap.
//
// The method works for CRC32C, which TiKV uses, and for the format versions 2 to 5. If no data
// block is found, salvage returns why.
func salvage(fs fsys.FS, path string, o ReaderOptions, why error) (*Reader, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, openError(path, o.CF, err)
	}
	r := &Reader{path: path, f: f, o: o, props: &Properties{All: map[string]string{}},
		meta: map[string]handle{}, salvaged: true}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, errs.IO("stat", path, err)
	}
	r.size = st.Size()
	r.foot = footer{version: 2, checksum: ChecksumCRC32C, off: uint64(r.size)}
	err = r.findBlocks()
	if err != nil || len(r.index) == 0 {
		f.Close()
		return nil, cmp.Or(err, why)
	}
	if !r.foundAllData {
		o.Skip(Gap{After: bytes.Clone(r.form.user(r.index[len(r.index)-1].sep)), Err: why})
	}
	return r, nil
}

// Salvaged tells whether the table opens only with ReaderOptions.Skip. It may still have no gap.
func (r *Reader) Salvaged() bool { return r.salvaged }

// findBlocks walks the blocks from the start of the file. The data blocks come first, and each gets
// an entry in r.index. Among the later blocks, it looks for the properties and the range
// tombstones. It sets r.foundAllData if the walk has passed the last data block.
func (r *Reader) findBlocks() error {
	var c cursor
	var largest, end uint64 // highest sequence number and end offset of the data blocks so far
	inData, buf := true, make([]byte, min(64<<10, r.size))
	for off := uint64(0); ; {
		h, ok, err := r.findBlockAt(off, buf)
		if err := errs.IgnoreUnreadable(err); err != nil {
			return err
		}
		if !ok {
			break
		}
		payload, err := r.metaBlock(h) // reads a block of any kind
		if err != nil {
			if errs.Unreadable(err) {
				break
			}
			return err
		}
		var seq uint64
		if inData {
			seq, inData = c.scanDataBlock(payload)
		}
		if inData {
			largest = max(largest, seq)
			r.index = append(r.index, indexEntry{sep: bytes.Clone(c.key), h: h})
			end = h.off + h.size + trailerSize
		} else {
			r.foundAllData = true // the end of the data is known
			r.adoptMetaBlock(h, payload)
		}
		off = h.off + h.size + trailerSize
	}
	// If the properties were found, they tell exactly where the data blocks end.
	if n := r.props.DataSize; n > 0 {
		r.foundAllData = n == end
	}
	// All records of an ingested SST share one global sequence number, which their keys do not
	// have.
	if _, external := r.props.All[propExternalVersion]; external {
		return r.readGlobalSeq()
	}
	if known := r.o.LargestSeq; largest == 0 && known > 0 && known < ikey.MaxSeq {
		// All stored sequence numbers are 0, but that in the MANIFEST is not: the table was
		// ingested.
		r.global, r.globalSeq = true, known
	}
	return nil
}

// scanDataBlock tries to read payload as the next data block, and returns its largest sequence
// number. c.key is then its last key. ok is false for a block of another kind. The entries of an
// index look like records, but do not ascend, or have the sequence number of a separator.
func (c *cursor) scanDataBlock(payload []byte) (largest uint64, ok bool) {
	b, bad := parseBlock(payload)
	if bad != "" || len(b.entries) == 0 {
		return 0, false
	}
	last := bytes.Clone(c.key)
	defer func() {
		if !ok {
			c.key = last
		}
	}()
	c.load(b)
	for c.next() {
		k, _ := ikey.Decode(c.key)
		switch k.Kind {
		case ikey.KindPut, ikey.KindDelete, ikey.KindSingleDelete, ikey.KindBlobIndex:
		default:
			return 0, false
		}
		if k.Seq == ikey.MaxSeq {
			return 0, false
		}
		largest = max(largest, k.Seq)
	}
	return largest, c.bad == ""
}

// adoptMetaBlock registers a block in r if its content is that of the properties or of the range
// tombstones. It ignores all other blocks.
func (r *Reader) adoptMetaBlock(h handle, payload []byte) {
	if p, err := decodeProperties(r.path, int64(h.off), payload); err == nil &&
		p.Comparator == comparatorName {
		r.props, r.meta[metaProperties] = p, h
		return
	}
	n, allRangeDels := 0, true
	bad := eachEntry(payload, func(key, _ []byte, _ int) string {
		k, ok := ikey.Decode(key)
		n++
		if !ok || k.Kind != ikey.KindRangeDelete {
			allRangeDels = false
		}
		return ""
	})
	if bad == "" && n > 0 && allRangeDels {
		r.meta[metaRangeDel] = h
	}
}

// findBlockAt finds the end of the block that begins at off. ok is false if no checksum fits. buf
// is memory to use.
func (r *Reader) findBlockAt(off uint64, buf []byte) (h handle, ok bool, err error) {
	crc := ^uint32(0)
	for at := off; at+trailerSize <= uint64(r.size); {
		buf = buf[:min(uint64(cap(buf)), uint64(r.size)-at)]
		if err := r.readAt(buf, at); err != nil {
			return handle{}, false, err
		}
		i := 0
		for ; i+trailerSize <= len(buf); i++ {
			// Extend the CRC by one byte. If that byte is the compression type of a trailer, the
			// checksum follows it.
			crc = castagnoli[byte(crc)^buf[i]] ^ crc>>8
			if maskCRC(^crc) == binary.LittleEndian.Uint32(buf[i+1:]) && buf[i] <= CompressionZSTD {
				return handle{off, at + uint64(i) - off}, true, nil
			}
		}
		at += uint64(i)
	}
	return handle{}, false, nil
}
