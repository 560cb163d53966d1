package export

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Pairs counts the key-value pairs that PrintPairs has printed or skipped.
type Pairs struct {
	Rows  int64
	Bytes int64 // of keys and values
	Bad   int64 // rows that cannot be read, and are not in the output
}

// pairSpans returns the keys that PrintPairs reads: those from Lower to Upper. With a keyspace,
// they are only its raw and its transactional keys.
func (c *Cluster) pairSpans() []cluster.Span {
	bounds := c.Span(c.Lower, c.Upper)
	if c.prefix == nil {
		return []cluster.Span{bounds}
	}
	var out []cluster.Span
	// A key begins with one byte for its mode, and three bytes for the id of its keyspace.
	const rawMode, transactionalMode = 'r', 'x'
	for _, mode := range []uint32{rawMode, transactionalMode} {
		prefix := mode<<24 | keyspaceOf(c.prefix)
		lower := binary.BigEndian.AppendUint32(nil, prefix)
		upper := binary.BigEndian.AppendUint32(nil, prefix+1)
		out = append(out, bounds.Within(c.Span(lower, upper)))
	}
	return out
}

// batch is a part of the output for one chunk of keys. sendBatches fills it in a reading thread,
// and PrintPairs prints the batches in key order.
type batch struct {
	Pairs
	// lines has the formatted rows, and bad an error for each row that cannot be read.
	lines []byte
	bad   []error
	last  bool // of its chunk
}

const (
	// A batch is full with batchSize bytes of lines, or with batchErrors unreadable rows.
	batchSize   = 256 << 10
	batchErrors = 64
	// batchesAhead is how many batches a thread may prepare before the output takes them.
	batchesAhead = 16
)

// lane carries the batches of one thread to the output.
type lane struct {
	batches chan batch
	// room bounds the lines in batches. Each lane has its own, because the output waits for a
	// certain lane.
	room *fsys.Budget
}

// PrintPairs prints the rows as TSV or JSONL, sorted by key. Keys of a keyspace are printed without
// its prefix, as clients use them. It leaves out each row that cannot be read, and passes the error
// to bad.
func (c *Cluster) PrintPairs(ctx context.Context, o Options, w io.Writer,
	bad func(error)) (all Pairs, err error) {
	chunks, err := c.Cut(ctx, o.ChunkSize, c.pairSpans()...)
	if err != nil {
		return all, err
	}
	for _, k := range chunks {
		o.Meter.Total.Add(k.Size)
	}
	// Threads read the chunks in parallel, and chunk i goes through lane i modulo their number. One
	// writer takes the lanes in turn, which keeps the keys in order.
	threads, err := c.threadsFor(ctx, chunks, o)
	if err != nil {
		return all, err
	}
	lanes := make([]lane, threads)
	for i := range lanes {
		room := fsys.NewBudget(o.Memory / 8 / int64(threads))
		lanes[i] = lane{make(chan batch, batchesAhead), room}
	}
	g, ctx := fsys.NewGroup(ctx)
	g.Go(func() error {
		defer func() {
			for _, lane := range lanes {
				close(lane.batches)
			}
		}()
		return c.readInParallel(ctx, chunks, len(lanes), func(ctx context.Context, i int,
			r *cluster.Reader) error {
			return c.sendBatches(ctx, o.Format, r, lanes[i%len(lanes)])
		})
	})
	g.Go(func() error {
		for i := 0; i < len(chunks); {
			from := lanes[i%len(lanes)]
			b, ok := <-from.batches
			if !ok {
				return nil // the threads have the error
			}
			if _, err := w.Write(b.lines); err != nil {
				return errs.IO("write", "the output", err)
			}
			from.room.Release(int64(len(b.lines)))
			for _, err := range b.bad {
				bad(err)
			}
			all = Pairs{all.Rows + b.Rows, all.Bytes + b.Bytes, all.Bad + int64(len(b.bad))}
			o.Meter.Rows.Add(b.Rows)
			if b.last {
				o.Meter.Done.Add(chunks[i].Size)
				i++
			}
		}
		return errs.Interrupted(ctx)
	})
	err = g.Wait()
	if all.Bad > 0 {
		c.note(Doubt{Reason: unreadableRows, Rows: all.Bad, Next: afterUnreadableRows,
			What: humanize.Plural(all.Bad, "row is", "rows are") +
				" not in the output, because the value could not be read"})
	}
	return all, err
}

// sendBatches formats the rows of the reader's next chunk, and sends them in batches.
func (c *Cluster) sendBatches(ctx context.Context, f Format, r *cluster.Reader, to lane) error {
	var b batch
	var keys mvcc.PrefixCache
	send := func() error {
		if err := to.room.Take(ctx, int64(len(b.lines))); err != nil {
			return err
		}
		select {
		case to.batches <- b:
			b = batch{}
			return nil
		case <-ctx.Done():
			return errs.Interrupted(ctx)
		}
	}
	err := r.Next(func(row *cluster.Row) (err error) {
		if row.Err != nil {
			b.bad = append(b.bad, row.Err)
		} else {
			key := row.Key[len(c.prefix):]
			b.Rows, b.Bytes = b.Rows+1, b.Bytes+int64(len(key)+len(row.Value))
			b.lines = appendPair(b.lines, f, &keys, key, row)
		}
		if len(b.lines) < batchSize && len(b.bad) < batchErrors {
			return nil
		}
		err = send()
		b.lines = make([]byte, 0, batchSize+batchSize/8)
		return err
	})
	// Send the remaining rows even after an error. The chunk then does not count as finished.
	b.last = err == nil
	sendErr := send()
	return cmp.Or(err, sendErr)
}

// appendPair appends the line of a row. key is the row's key as it is printed.
func appendPair(b []byte, f Format, keys *mvcc.PrefixCache, key []byte, r *cluster.Row) []byte {
	const otherFields = 300
	b = slices.Grow(b, 4*len(key)+2*len(r.Value)+otherFields)
	if f == TSV {
		b = append(mvcc.AppendHex(b, key), '\t')
		return append(mvcc.AppendHex(b, r.Value), '\n')
	}
	keys.Advance(r.Key)
	b = mvcc.AppendHex(append(b, `{"key":"`...), key)
	b = keys.AppendJSON(append(b, `","key_decoded":`...), r.Key)
	b = append(mvcc.AppendHex(append(b, `},"value":"`...), r.Value), '"')
	if t := r.CommitTS; t != 0 {
		b = strconv.AppendUint(append(b, `,"commit_ts":"`...), uint64(t), 10)
		b = append(t.AppendRFC3339(append(b, `","commit_time":"`...)), '"')
	}
	if t := r.StartTS; t != 0 {
		b = strconv.AppendUint(append(b, `,"start_ts":"`...), uint64(t), 10)
		b = append(t.AppendRFC3339(append(b, `","start_time":"`...)), '"')
	}
	if r.Expire != 0 {
		b = strconv.AppendUint(append(b, `,"expire_unix_seconds":`...), r.Expire, 10)
	}
	return append(b, "}\n"...)
}

// PrintKeys prints the keys from Lower to Upper that differ, with their values in hex. It needs no
// tables.
func PrintKeys(ctx context.Context, from, to *Cluster, w io.Writer) (*Changes, error) {
	out, c := bufio.NewWriter(w), &Changes{}
	err := to.eachChange(ctx, from, nil, c, func(what Change, was, now *cluster.Row) error {
		shown := cmp.Or(now, was)
		fmt.Fprintf(out, "%c %s:", changeSigns[what], mvcc.DescribeUserKey(shown.Key))
		if what == Changed {
			fmt.Fprintf(out, " %s ->", hex.EncodeToString(was.Value))
		}
		_, err := fmt.Fprintf(out, " %s\n", hex.EncodeToString(shown.Value))
		return err
	})
	return c, errors.Join(err, errs.IO("write", "the output", out.Flush()))
}
