package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A stream has the records of each span of its query, in the order of the query, and after each
// span a record of kind kindEnd. Only one build of the program writes and reads it. All records
// have one form, with numbers as uvarints:
//
//	kind (1 byte) | commit_ts | start_ts | expiry | length of key | length of value | key | value
const (
	kindEnd        = 'n'
	kindPut        = 'p'
	kindDelete     = 'd'
	kindUnreadable = 'u' // a Put whose value is the error, a base.Portable as JSON
	kindOld        = 'o' // the earlier value of the Put that follows
	kindDamage     = 'g' // key and value are a Span with damaged blocks
)

// Row is a row, or one version of it. Its slices are valid only during the call that gets it.
type Row struct {
	// Key is the user key.
	Key, Value        []byte
	CommitTS, StartTS mvcc.TS
	// Expire is when a raw pair expires, in seconds since 1970; 0 means never.
	Expire uint64
	// Deleted marks a version that deletes the row.
	Deleted bool
	// Err says why the value cannot be read; base.Unreadable is true for it.
	Err error
}

// encoder writes a stream. The first error stays, so callers may check only the last call.
type encoder struct{ *bufio.Writer }

const streamBuffer = 64 << 10

func newEncoder(w io.Writer) encoder { return encoder{bufio.NewWriterSize(w, streamBuffer)} }

func (e encoder) record(kind byte, r *Row) error {
	b := append(e.AvailableBuffer(), kind)
	for _, n := range [...]uint64{uint64(r.CommitTS), uint64(r.StartTS), r.Expire,
		uint64(len(r.Key)), uint64(len(r.Value))} {
		b = binary.AppendUvarint(b, n)
	}
	_, _ = e.Write(append(b, r.Key...))
	_, err := e.Write(r.Value)
	return err
}

// row writes a row with the kind that its fields call for.
func (e encoder) row(r *Row) (err error) {
	switch {
	case r.Deleted:
		return e.record(kindDelete, r)
	case r.Err == nil:
		return e.record(kindPut, r)
	}
	failed := *r
	if failed.Value, err = json.Marshal(base.Pack(r.Err)); err != nil {
		return err
	}
	return e.record(kindUnreadable, &failed)
}

func (e encoder) end() error { return e.record(kindEnd, &Row{}) }

// Stream is the output of a call that runs in the background.
type Stream struct {
	*bufio.Reader
	stop func()
}

// NewStream starts a call. A read returns the error of the call in place of io.EOF.
func NewStream(ctx context.Context, call func(context.Context, io.Writer) error) *Stream {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(base.Catch(func() error { return call(ctx, w) }))
	}()
	return &Stream{bufio.NewReaderSize(r, streamBuffer), func() {
		cancel()
		r.Close()
		<-done
	}}
}

// Close ends the call, and waits for it.
func (s *Stream) Close() { s.stop() }

// decoder reads the stream of one store.
type decoder struct {
	*Stream
	dir  string
	left int // spans
	buf  []byte
}

func (d *decoder) next(r *Row) (kind byte, err error) {
	kind, err = d.ReadByte()
	var n [5]uint64
	for i := 0; i < len(n) && err == nil; i++ {
		n[i], err = binary.ReadUvarint(d.Reader)
	}
	if err == nil {
		d.buf = slices.Grow(d.buf[:0], int(n[3]+n[4]))[:n[3]+n[4]]
		_, err = io.ReadFull(d.Reader, d.buf)
	}
	if err == io.EOF {
		err = fmt.Errorf("read the rows of a store: %w", io.ErrUnexpectedEOF)
	}
	if err != nil {
		return 0, err
	}
	*r = Row{CommitTS: mvcc.TS(n[0]), StartTS: mvcc.TS(n[1]), Expire: n[2],
		Key: d.buf[:n[3]:n[3]], Value: d.buf[n[3]:], Deleted: kind == kindDelete}
	if kind == kindUnreadable {
		var p base.Portable
		err = json.Unmarshal(r.Value, &p)
		p.Next = p.Next.MapDirs(func(string) string { return d.dir }) // with its host
		r.Value, r.Err = nil, p.Unpack()
	}
	return kind, err
}

// streams has one stream from each store that serves one of some chunks.
type streams map[*Member]*decoder

// open starts one call for all chunks of each store.
func open(ctx context.Context, chunks []Chunk,
	call func(context.Context, *Member, []Span, io.Writer) error) streams {
	spans := map[*Member][]Span{}
	for _, k := range chunks {
		spans[k.on] = append(spans[k.on], k.Span)
	}
	all := streams{}
	for m, mine := range spans {
		all[m] = &decoder{dir: m.Dir(), left: len(mine), Stream: NewStream(ctx,
			func(ctx context.Context, w io.Writer) error { return call(ctx, m, mine, w) })}
	}
	return all
}

// read calls fn for the records of a chunk. The chunks must come in the order that open got.
func (all streams) read(k Chunk, fn func(kind byte, r *Row) error) error {
	d := all[k.on]
	var r Row
	for {
		kind, err := d.next(&r)
		if err != nil {
			return err
		}
		if kind == kindEnd {
			break
		}
		if err := fn(kind, &r); err != nil {
			return err
		}
	}
	if d.left--; d.left > 0 {
		return nil
	}
	_, err := io.Copy(io.Discard, d.Reader) // the call can still fail
	return err
}

func (all streams) close() {
	for _, d := range all {
		d.Close()
	}
}

// readAll calls fn for the records of all chunks.
func readAll(ctx context.Context, chunks []Chunk,
	call func(context.Context, *Member, []Span, io.Writer) error,
	fn func(kind byte, r *Row) error) error {
	all := open(ctx, chunks, call)
	defer all.close()
	for _, k := range chunks {
		if err := all.read(k, fn); err != nil {
			return err
		}
	}
	return nil
}

// errEnough ends a read early.
var errEnough = errors.New("no more rows are needed")
