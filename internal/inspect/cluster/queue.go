package cluster

import (
	"bytes"
	"cmp"
	"io"
)

// queue is a pipe that holds some writes. With io.Pipe, a store waits after each write until the
// reader has had its turn on a core. That idles the store for much of its time if the reader shares
// the cores with other work.
type queue struct {
	// full has the writes that are not read yet, and empty has buffers for reuse.
	full, empty chan *bytes.Buffer
	closed      <-chan struct{} // the reader has left
	// err ends the reading. It is set before full is closed.
	err     error
	reading *bytes.Buffer // the write that is partly read; may be nil
}

// newQueue returns a queue for a number of writes. Writing fails once closed is closed.
func newQueue(writes int, closed <-chan struct{}) *queue {
	return &queue{full: make(chan *bytes.Buffer, writes), empty: make(chan *bytes.Buffer, writes+1),
		closed: closed}
}

// Write divides a large p, so that the queue takes at most streamBuffer bytes for each write.
func (q *queue) Write(p []byte) (n int, _ error) {
	for n < len(p) {
		var b *bytes.Buffer
		select {
		case b = <-q.empty:
		default:
			b = new(bytes.Buffer)
		}
		size, _ := b.Write(p[n:min(len(p), n+streamBuffer)])
		select {
		case q.full <- b:
			n += size
		case <-q.closed:
			return n, io.ErrClosedPipe
		}
	}
	return n, nil
}

// end lets Read return err, or io.EOF if that is nil, after the last write.
func (q *queue) end(err error) {
	q.err = cmp.Or(err, io.EOF)
	close(q.full)
}

func (q *queue) Read(p []byte) (int, error) {
	if q.reading == nil {
		if q.reading = <-q.full; q.reading == nil {
			return 0, q.err
		}
	}
	n, _ := q.reading.Read(p)
	if q.reading.Len() == 0 {
		q.reading.Reset()
		select {
		case q.empty <- q.reading:
		default:
		}
		q.reading = nil
	}
	return n, nil
}
