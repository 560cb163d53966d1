package rpc

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// A question is one call of a session. Both directions are deflated. The request is the argument as
// JSON. The response is a list of frames:
//
//	kind (1 byte) | length (2 bytes, big endian) | bytes
const (
	frameOutput  = 'o'
	frameMessage = 'm' // a message for the operator, from Say
	frameAnswer  = 'a' // a part of the answer as JSON

	maxFrame = 1<<16 - 1
)

// MaxAnswer is how many bytes a host may send for one question, after decompression.
var MaxAnswer int64 = 1 << 30

// Host turns the paths in an answer into HOST:PATH. A path alone does not tell the operator which
// store is meant, because all hosts may have the same paths.
type Host struct {
	transport.Address
	// Text turns DIR, and the paths below it, into HOST:DIR in a sentence.
	Text func(string) string
}

// HostOf returns the Host of a store on another machine.
func HostOf(s Client) Host {
	at := transport.Parse(s.Dir())
	return Host{at, at.Namer()}
}

// Located is an answer that has paths. Remote calls Locate.
type Located interface{ Locate(Host) }

// Remote returns the Client that sends its questions through a session. On the host, Serve answers
// them.
func Remote(s *transport.Session) Client { return remoteStore{s, Host{s.Address, s.Namer()}} }

// remoteStore is a Client on another host. It does not trust the answers, and checks their size and
// form.
type remoteStore struct {
	session *transport.Session
	host    Host
}

func (f remoteStore) Dir() string  { return f.host.String() }
func (f remoteStore) Host() string { return f.host.Host }

// Ask sends a question to the far end, and waits for the end of the response. It streams the output
// into c.Out, and decodes the answer into c.Answer.
func (f remoteStore) Ask(ctx context.Context, c Call) error {
	arg, err := encodeArg(c.Arg)
	if err != nil {
		return fmt.Errorf("encode the argument of %s: %w", c.Name, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := f.session.Call(ctx, c.Name, bytes.NewReader(arg))
	if err != nil {
		return err
	}
	defer in.Close()
	// A question can return both an answer and an error. So decode the answer even after an error.
	// That error takes precedence over any fault of the answer.
	answer, callErr := f.receive(ctx, c, &endRecorder{Reader: in}, cancel)
	fail := func(why error) error {
		if callErr != nil {
			return callErr
		}
		return f.rejectAnswer(c, why)
	}
	if answer == nil {
		return fail(errors.New("it is empty"))
	}
	if err := json.Unmarshal(answer, c.Answer); err != nil {
		return fail(err)
	}
	if hasNilInList(reflect.ValueOf(c.Answer)) {
		reflect.ValueOf(c.Answer).Elem().SetZero()
		return fail(errors.New("a list has a null"))
	}
	// fits runs the question's own validation of the answer, set with Question.Checked.
	if callErr == nil && !c.fits() {
		return f.rejectAnswer(c, errors.New("it does not match the question"))
	}
	f.locate(c.Answer)
	return callErr
}

// hasNilInList tells whether a slice or a map anywhere in v has a nil pointer as an element. This
// program never sends one, and a caller that uses the element would panic.
func hasNilInList(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Pointer:
		return !v.IsNil() && hasNilInList(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if hasNilInList(v.Field(i)) {
				return true
			}
		}
	case reflect.Slice, reflect.Map:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return false
		}
		for _, e := range v.Seq2() {
			isNil := e.Kind() == reflect.Pointer && e.IsNil()
			if isNil || hasNilInList(e) {
				return true
			}
		}
	}
	return false
}

// locate turns the paths in an answer into HOST:PATH, if the answer implements Located. The
// argument points to the answer, which may be a pointer itself.
func (f remoteStore) locate(answer any) {
	v := reflect.ValueOf(answer)
	if v.Elem().Kind() == reflect.Pointer {
		v = v.Elem()
	}
	if l, ok := v.Interface().(Located); ok && !v.IsNil() {
		l.Locate(f.host)
	}
}

// endRecorder wraps the compressed response, and remembers how it has ended. With that, receive can
// tell a failed call from bytes that do not decompress into frames.
type endRecorder struct {
	io.Reader
	// end is the error of the last Read: nil before the end, io.EOF after a success, or else the
	// error of the question or of the link.
	end error
}

func (w *endRecorder) Read(p []byte) (n int, err error) {
	n, w.end = w.Reader.Read(p)
	return n, w.end
}

// receive reads a response to its end. It passes on output and messages, and returns the JSON of
// the answer. If the output cannot be written, it cancels the question with stop, and reads on
// until the host has ended it.
func (f remoteStore) receive(ctx context.Context, c Call, in *endRecorder,
	stop func()) (answer []byte,
	err error) {
	frames := bufio.NewReader(flate.NewReader(in))
	var writeErr, readErr error
	var frame []byte
	size, limit := int64(0), cmp.Or(c.maxAnswer, MaxAnswer)
	for {
		var kind byte
		if kind, frame, readErr = readFrame(frames, frame); readErr != nil {
			break
		}
		// Each frame counts against the limit, with its 3 bytes of header. The exception is the
		// output of an unlimited question, as long as it can be written.
		exempt := kind == frameOutput && c.unlimited && writeErr == nil
		if !exempt {
			size += int64(len(frame)) + 3
		}
		switch {
		case size > limit:
			return nil, f.rejectAnswer(c, fmt.Errorf("it has more than %d MiB", limit>>20))
		case kind == frameAnswer:
			answer = append(answer, frame...)
		case kind == frameMessage:
			Say(ctx, "%s", f.host.Text(string(frame)))
		case kind != frameOutput || c.Out == nil:
			return nil, f.rejectAnswer(c, fmt.Errorf("it has a frame of kind %d", kind))
		case writeErr == nil:
			if _, writeErr = c.Out.Write(frame); writeErr != nil {
				stop()
			}
		}
	}
	if readErr == io.EOF && in.end == nil { // one more Read tells whether the call has succeeded
		_, _ = io.CopyN(io.Discard, in, 1)
	}
	switch {
	case writeErr != nil:
		return nil, writeErr
	case in.end != nil && in.end != io.EOF:
		// The question or the link has failed. An answer may have arrived before that.
		return answer, in.end
	case readErr != io.EOF || in.end == nil:
		return nil, f.rejectAnswer(c, errors.New("its frames cannot be read"))
	}
	return answer, nil
}

func readFrame(in *bufio.Reader, buf []byte) (kind byte, frame []byte, err error) {
	var head [3]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint16(head[1:]))
	frame = slices.Grow(buf[:0], n)[:n]
	if _, err = io.ReadFull(in, frame); err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return head[0], frame, err
}

// rejectAnswer returns the error for a malformed answer. The session remembers it, for a command
// that goes on without that answer.
func (f remoteStore) rejectAnswer(c Call, why error) error {
	err := transport.Malformed(f.Dir(), "its answer to "+c.Name+" is not one of this program", why)
	f.session.NoteLinkError(err)
	return err
}

// Shared is a large argument that many stores get. It is encoded once.
type Shared[T any] struct {
	Value T

	once sync.Once
	// encoded and err are the result of encoding Value, set when the first remote store is asked.
	encoded []byte
	err     error
}

func (s *Shared[T]) deflated() ([]byte, error) {
	s.once.Do(func() { s.encoded, s.err = encodeArg(struct{ Value T }{s.Value}) })
	return s.encoded, s.err
}

// encodeArg returns an argument as deflated JSON. A Shared argument is encoded only once.
func encodeArg(arg any) ([]byte, error) {
	if s, ok := arg.(interface{ deflated() ([]byte, error) }); ok {
		return s.deflated()
	}
	var b bytes.Buffer
	w := deflater(&b)
	defer deflaters.Put(w)
	encodeErr := json.NewEncoder(w).Encode(arg)
	closeErr := w.Close()
	return b.Bytes(), cmp.Or(encodeErr, closeErr)
}

// JSON deflates to about a tenth. Unlike zstd, the format needs little memory for each of many
// stores.
var deflaters = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	return w
}}

func deflater(to io.Writer) *flate.Writer {
	w := deflaters.Get().(*flate.Writer)
	w.Reset(to)
	return w
}
