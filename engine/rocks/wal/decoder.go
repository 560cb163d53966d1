package wal

import (
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

const (
	// pieceBytes is the memory after which a piece ends, and aheadPieces is how many of them a
	// decoder may have ready.
	pieceBytes  = 1 << 20
	aheadPieces = 6
	// DecoderMemory is about the memory of each WAL that is decoded ahead.
	DecoderMemory = 2 * (aheadPieces + 2) * pieceBytes
	readBytes     = 8 * BlockSize
)

// decoder reads one WAL for a replay. It needs no other WAL, so several decoders can work ahead of
// the replay in parallel. It checks each write batch, and keeps only the "needed" records: those
// that their column family has not flushed yet. Most WALs have few, because one unflushed column
// family keeps all WALs alive.
//
// The replay calls next for each write batch (an entry), and then neededRecords for its records.
// fill decodes the entries in pieces of about pieceBytes. It runs in a goroutine if start has made
// one, and otherwise inside next.
type decoder struct {
	fs  fsys.FS
	log *LogReport
	// minLog has the first WAL that each column family needs.
	minLog map[uint32]uint64

	// f and rd read the WAL. The first fill opens them.
	f  vfs.File
	rd *Reader

	// start makes these channels for its goroutine; without one they are nil. ready carries filled
	// pieces to next, free returns used ones, and closing quit stops the goroutine.
	ready, free chan *piece
	quit        chan struct{}

	// current is the piece that next is reading.
	current *piece
	at      int // of the next entry in current
	// records and data are the rest of current's slices, from the entry that next returned last.
	records []keptRecord
	data    []byte
}

// piece is a run of entries. records and data have the needed records of all of them, in order.
type piece struct {
	entries []entry
	records []keptRecord
	data    []byte
}

// memory returns the bytes that the piece uses.
func (p *piece) memory() int {
	return len(p.data) + len(p.records)*int(unsafe.Sizeof(keptRecord{})) +
		len(p.entries)*int(unsafe.Sizeof(entry{}))
}

// entry is one result of Reader.Next: a write batch, a damaged place, or the error that ends the
// WAL.
type entry struct {
	off  int64
	err  error       // of Reader.Next
	bad  *errs.Error // why the payload is no write batch
	size int         // of the payload
	// seq and count are the header of the batch. kept and bytes count its needed records.
	seq         uint64
	count, kept uint32
	bytes       int
}

// keptRecord describes a record whose key and value are in piece.data. index is its position in its
// batch.
type keptRecord struct {
	cf, index, key, value uint32 // key and value are lengths
	kind                  ikey.Kind
}

// isLast tells whether no entry can follow. The reader goes on after a *Damage, but after no other
// error.
func (e *entry) isLast() bool {
	if e.err == nil {
		return false
	}
	_, damage := errors.AsType[*Damage](e.err)
	return !damage
}

// start lets a goroutine decode the WAL, unless it is small.
func (d *decoder) start() {
	if d.log.Size <= readBytes || d.ready != nil {
		return
	}
	d.ready, d.free = make(chan *piece, aheadPieces), make(chan *piece, aheadPieces+2)
	d.quit = make(chan struct{})
	go func() {
		defer close(d.ready)
		for more := true; more; {
			p := new(piece)
			select {
			case p = <-d.free:
			default:
			}
			panicked := fsys.Catch(func() error {
				more = d.fill(p)
				return nil
			})
			if panicked != nil { // next raises the panic again, in the goroutine of the replay
				p.entries, more = []entry{{err: panicked}}, false
			}
			select {
			case d.ready <- p:
			case <-d.quit:
				return
			}
		}
	}()
}

// close ends the goroutine and closes the file.
func (d *decoder) close() {
	if d.ready != nil {
		close(d.quit)
		for range d.ready {
		}
	}
	if d.f != nil {
		d.f.Close()
	}
	*d = decoder{}
}

// next returns the next entry. It must not be called after the last one.
func (d *decoder) next() *entry {
	if d.current == nil || d.at == len(d.current.entries) {
		d.nextPiece()
		d.at, d.records, d.data = 0, d.current.records, d.current.data
	} else {
		before := &d.current.entries[d.at-1]
		d.records, d.data = d.records[before.kept:], d.data[before.bytes:]
	}
	d.at++
	e := &d.current.entries[d.at-1]
	if p, ok := e.err.(*fsys.Panic); ok {
		panic(p)
	}
	return e
}

// nextPiece makes the next piece the current one. Without a goroutine, it fills the piece itself.
func (d *decoder) nextPiece() {
	if d.ready == nil {
		if d.current == nil {
			d.current = new(piece)
		}
		d.fill(d.current)
		return
	}
	if d.current != nil {
		d.free <- d.current
	}
	d.current = <-d.ready
}

// neededRecords yields the needed records of the current entry.
func (d *decoder) neededRecords(yield func(Record) bool) {
	e, data := &d.current.entries[d.at-1], d.data
	for _, r := range d.records[:e.kept] {
		end := r.key + r.value
		if !yield(Record{CF: r.cf, Value: data[r.key:end:end], Key: ikey.Key{
			User: data[:r.key:r.key], Seq: e.seq + uint64(r.index), Kind: r.kind}}) {
			return
		}
		data = data[end:]
	}
}

// fill makes the next piece, and tells whether another one follows.
func (d *decoder) fill(p *piece) (more bool) {
	p.entries, p.records, p.data = p.entries[:0], p.records[:0], p.data[:0]
	if d.f == nil {
		f, err := d.fs.Open(d.log.Path, vfs.SequentialReadsOption)
		if err != nil {
			p.entries = append(p.entries, entry{err: errs.IO("open", d.log.Path, err)})
			return false
		}
		d.f = f
		d.rd = newReader(f, min(readBytes, (d.log.Size/BlockSize+1)*BlockSize), d.log.Path,
			d.log.Number)
	}
	for p.memory() < pieceBytes {
		payload, off, err := d.rd.Next()
		e := entry{off: off, err: err, size: len(payload)}
		if len(payload) >= batchHeader {
			e.seq = binary.LittleEndian.Uint64(payload)
			e.count = binary.LittleEndian.Uint32(payload[8:])
			d.keep(p, &e, payload)
		}
		p.entries = append(p.entries, e)
		if e.isLast() {
			return false
		}
	}
	return true
}

// keep appends the needed records of the write batch in payload to p, and counts them in e. It sets
// e.bad if the batch is malformed.
func (d *decoder) keep(p *piece, e *entry, payload []byte) {
	recordsBefore, bytesBefore := len(p.records), len(p.data)
	// Cache the answer for the last column family, to save a map lookup for each record.
	cf, needed := uint32(0), d.needs(0)
	_, e.bad = walkBatch(payload, func(r Record) {
		if r.CF != cf {
			cf, needed = r.CF, d.needs(r.CF)
		}
		if needed {
			p.data = append(append(p.data, r.Key.User...), r.Value...)
			p.records = append(p.records, keptRecord{cf, uint32(r.Key.Seq - e.seq),
				uint32(len(r.Key.User)), uint32(len(r.Value)), r.Key.Kind})
		}
	})
	e.kept, e.bytes = uint32(len(p.records)-recordsBefore), len(p.data)-bytesBefore
}

// needs tells whether a column family exists, and has not flushed its records in this WAL.
func (d *decoder) needs(cf uint32) bool {
	first, known := d.minLog[cf]
	return known && d.log.Number >= first
}
