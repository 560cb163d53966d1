package cluster

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file carries rows from the stores to the control host. The wanted keys are divided into
// chunks: spans that one store (Chunk.on) serves. Each store gets one query for all its chunks, and
// answers with one stream. readAll goes through the chunks in order, and takes the records of each
// from the stream of its store.
//
// A stream has the records of each span of its query, in the order of the query, and after each
// span a record of kind kindEnd. Only one build of the program writes and reads it. All records
// have one form, with numbers as uvarints:
//
//	kind (1 byte) | commit_ts | start_ts | expiry | length of key | length of value | key | value
const (
	kindEnd        = 'n'
	kindPut        = 'p'
	kindDelete     = 'd'
	kindUnreadable = 'u' // a Put whose value is the error, a errs.Portable as JSON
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
	// Err says why the value cannot be read; errs.Unreadable is true for it.
	Err error
}

// Encoder writes a stream. The first error stays, so callers may check only the last call.
type Encoder struct{ *bufio.Writer }

const streamBuffer = 64 << 10

// NewEncoder returns an Encoder that the caller must flush.
func NewEncoder(w io.Writer) Encoder { return Encoder{bufio.NewWriterSize(w, streamBuffer)} }

func (e Encoder) writeRecord(kind byte, r *Row) error {
	b := append(e.AvailableBuffer(), kind)
	for _, n := range [...]uint64{uint64(r.CommitTS), uint64(r.StartTS), r.Expire,
		uint64(len(r.Key)), uint64(len(r.Value))} {
		b = binary.AppendUvarint(b, n)
	}
	_, _ = e.Write(append(b, r.Key...))
	_, err := e.Write(r.Value)
	return err
}

// WriteRow writes a row with the kind that its fields call for.
func (e Encoder) WriteRow(r *Row) (err error) {
	switch {
	case r.Deleted:
		return e.writeRecord(kindDelete, r)
	case r.Err == nil:
		return e.writeRecord(kindPut, r)
	}
	failed := *r
	if failed.Value, err = json.Marshal(errs.Pack(r.Err)); err != nil {
		return err
	}
	return e.writeRecord(kindUnreadable, &failed)
}

// EndSpan writes the record that ends a span.
func (e Encoder) EndSpan() error { return e.writeRecord(kindEnd, &Row{}) }

// Stream is the output of a call that runs in the background.
type Stream struct {
	*bufio.Reader
	dir  string
	stop func()
}

// NewStream starts a call to a store. A read returns the error of the call in place of io.EOF.
func NewStream(ctx context.Context, from rpc.Client,
	call func(context.Context, io.Writer) error) *Stream {
	return newStream(ctx, from, 0, call)
}

// newStream is NewStream for a call that may be some buffers ahead of the reader.
func newStream(ctx context.Context, from rpc.Client, ahead int,
	call func(context.Context, io.Writer) error) *Stream {
	ctx, cancel := context.WithCancel(ctx)
	closed, done := make(chan struct{}), make(chan struct{})
	q := newQueue(ahead, closed)
	go func() {
		defer close(done)
		q.end(fsys.Catch(func() error { return call(ctx, q) }))
	}()
	return &Stream{bufio.NewReaderSize(q, streamBuffer), from.Dir(), sync.OnceFunc(func() {
		cancel()
		close(closed)
		<-done
	})}
}

// Close ends the call, and waits for it.
func (s *Stream) Close() { s.stop() }

// Number reads a uvarint.
func (s *Stream) Number() (uint64, error) {
	b, err := s.Peek(binary.MaxVarintLen64)
	n, size := binary.Uvarint(b)
	if size <= 0 {
		return 0, s.explainEOF(cmp.Or(err, io.EOF))
	}
	_, _ = s.Discard(size)
	return n, nil
}

// ReadNumbers fills a list with uvarints. It decodes those in the buffer in one step.
func (s *Stream) ReadNumbers(list []uint64) (err error) {
	buffered, _ := s.Peek(s.Buffered())
	used := 0
	for ; len(list) > 0; list = list[1:] {
		n, size := binary.Uvarint(buffered[used:])
		if size <= 0 {
			break
		}
		list[0], used = n, used+size
	}
	_, _ = s.Discard(used)
	for ; len(list) > 0 && err == nil; list = list[1:] {
		list[0], err = s.Number()
	}
	return err
}

// Bytes reads n bytes into buf. It takes memory only for bytes that have arrived.
func (s *Stream) Bytes(buf []byte, n uint64) ([]byte, error) {
	if n > uint64(rpc.MaxAnswer) {
		return nil, s.Malformed(fmt.Sprintf("a record has %d bytes", n))
	}
	buf = buf[:0]
	for len(buf) < int(n) {
		from, more := len(buf), min(int(n)-len(buf), 1<<20)
		buf = slices.Grow(buf, more)[:from+more]
		if _, err := io.ReadFull(s.Reader, buf[from:]); err != nil {
			return buf, s.explainEOF(err)
		}
	}
	return buf, nil
}

// End fails if the call fails after its last record, or sends more.
func (s *Stream) End() error {
	_, err := s.ReadByte()
	if err == io.EOF {
		return nil
	}
	return cmp.Or(err, s.Malformed("it continues after its end"))
}

// explainEOF replaces the error of a stream that ends too early.
func (s *Stream) explainEOF(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return s.Malformed("a record is incomplete")
	}
	return err
}

// Malformed is the error of a stream that this program has not written.
func (s *Stream) Malformed(why string) error {
	return transport.Malformed(s.dir, "its rows cannot be read: "+why, nil)
}

// flawSize is an upper bound of the memory, without the keys, that the caller needs to remember one
// record of kindDamage as a Flaw.
const flawSize = 1 << 10

// Decoder reads the stream of one store.
type Decoder struct {
	*Stream
	// spansLeft counts the spans that streams.read has not finished yet.
	spansLeft int
	// damageBytes estimates the memory that the caller needs for the damaged spans so far. next
	// limits it, so that a store cannot exhaust the memory.
	damageBytes int64
	// buf holds the key and the value of the last record.
	buf []byte
}

// NewDecoder is NewStream for a call that writes rows, and may be some buffers ahead of the reader.
func NewDecoder(ctx context.Context, from rpc.Client, ahead int,
	call func(context.Context, io.Writer) error) *Decoder {
	return &Decoder{Stream: newStream(ctx, from, ahead, call)}
}

// ReadRow reads a row that is valid until the next call. It returns false at the end of a span.
func (d *Decoder) ReadRow(r *Row) (bool, error) {
	kind, err := d.next(r)
	return err == nil && kind != kindEnd, err
}

// next reads one record into r, whose slices are valid until the next call.
func (d *Decoder) next(r *Row) (kind byte, err error) {
	if kind, err = d.ReadByte(); err != nil {
		return 0, d.explainEOF(err)
	}
	var head [5]uint64
	if err := d.ReadNumbers(head[:]); err != nil {
		return 0, err
	}
	commit, start, expiry, keyLen, valueLen := head[0], head[1], head[2], head[3], head[4]
	// If the sum overflows, one of the lengths is huge, and Bytes refuses it.
	if d.buf, err = d.Bytes(d.buf, max(keyLen, valueLen, keyLen+valueLen)); err != nil {
		return 0, d.explainEOF(err)
	}
	if kind == kindDamage {
		if d.damageBytes += int64(len(d.buf)) + flawSize; d.damageBytes > rpc.MaxAnswer {
			return 0, d.Malformed("it has too many damaged blocks")
		}
	}
	*r = Row{CommitTS: mvcc.TS(commit), StartTS: mvcc.TS(start), Expire: expiry,
		Key: d.buf[:keyLen:keyLen], Value: d.buf[keyLen:], Deleted: kind == kindDelete}
	if kind == kindUnreadable {
		var p errs.Portable
		if json.Unmarshal(r.Value, &p) != nil {
			return 0, d.Malformed("an error is not JSON")
		}
		// The advice of the error must name the directory with its host.
		p.Next = p.Next.MapDirs(func(string) string { return d.dir })
		r.Value, r.Err = nil, p.Unpack()
	}
	return kind, nil
}

// streams has the open stream of each store that takes part in a read.
type streams map[*Member]*Decoder

// openStreams starts one call for all chunks of each store.
func openStreams(ctx context.Context, chunks []Chunk,
	call func(context.Context, *Member, []Span, io.Writer) error) streams {
	all := streams{}
	for m, mine := range SpansByStore(chunks) {
		all[m] = &Decoder{spansLeft: len(mine), Stream: NewStream(ctx, m,
			func(ctx context.Context, w io.Writer) error { return call(ctx, m, mine, w) })}
	}
	return all
}

// read calls fn for the records of a chunk. The chunks must come in the order that openStreams got.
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
	if d.spansLeft--; d.spansLeft > 0 {
		return nil
	}
	return d.End()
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
	all := openStreams(ctx, chunks, call)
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
