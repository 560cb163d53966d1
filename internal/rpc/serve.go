package rpc

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Serve runs on the host of a store, and answers the questions of Remote until the link ends. It
// calls currentDir again for each question, because an earlier question may have chosen the
// directory.
func Serve(s *transport.Server, pipes io.ReadWriteCloser, currentDir func() *Local) {
	s.Serve(pipes, func(call context.Context, name string, in io.Reader, out *bufio.Writer) error {
		q := questions[name]
		if q == nil {
			return fmt.Errorf("%w: %q", ErrUnknown, name)
		}
		arg, err := io.ReadAll(flate.NewReader(in))
		if err != nil {
			return fmt.Errorf("read the argument of %s: %w", name, err)
		}
		// The store may use ctx after the call has returned. So ctx ends with the call's context
		// only while this function runs.
		ctx, cancel := context.WithCancel(s.Context())
		detach := context.AfterFunc(call, cancel)
		defer detach()
		r := &response{out: out, w: deflater(out)}
		answer, err := q.do(WithSay(ctx, r.say), currentDir(), arg, output{r, ctx})
		sendErr := r.end(answer) // a question can return both an answer and an error
		return cmp.Or(err, sendErr)
	})
}

// response writes the frames of one call.
type response struct {
	mu  sync.Mutex
	out *bufio.Writer
	// w deflates the frames into out. end sets it to nil, because a store may keep the context, and
	// call Say after the end of the call.
	w *flate.Writer
}

// write sends p as frames of one kind. It flushes a message, so that the operator sees it at once.
func (r *response) write(kind byte, p []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.w == nil {
		return io.ErrClosedPipe
	}
	for frame := range slices.Chunk(p, maxFrame) {
		header := []byte{kind, byte(len(frame) >> 8), byte(len(frame))}
		if _, err := r.w.Write(header); err != nil {
			return err
		}
		if _, err := r.w.Write(frame); err != nil {
			return err
		}
	}
	if kind == frameMessage {
		if err := r.w.Flush(); err != nil {
			return err
		}
		return r.out.Flush()
	}
	return nil
}

// say sends a message for the operator. It ignores errors: if the link is cut, the context ends.
func (r *response) say(format string, args ...any) {
	_ = r.write(frameMessage, fmt.Appendf(nil, format, args...))
}

// end sends the answer, and closes the deflated stream even if that fails.
func (r *response) end(answer any) error {
	b, encodeErr := json.Marshal(answer)
	writeErr := r.write(frameAnswer, b)
	r.mu.Lock()
	defer r.mu.Unlock()
	defer deflaters.Put(r.w)
	w := r.w
	r.w = nil
	closeErr := w.Close()
	return cmp.Or(encodeErr, writeErr, closeErr)
}

// output is the writer of a question. It fails when the call is cancelled.
type output struct {
	*response
	ctx context.Context
}

func (o output) Write(p []byte) (int, error) {
	if err := errs.Interrupted(o.ctx); err != nil {
		return 0, err
	}
	return len(p), o.write(frameOutput, p)
}
