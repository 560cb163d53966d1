package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

type shelf struct {
	books   []string
	running atomic.Bool
}

type book struct{ Title, Path string }

func (b *book) Locate(h Host) { b.Path = h.Locate(b.Path) }

var (
	find = New("test/find", func(s *shelf, ctx context.Context, i int) (*book, error) {
		Say(ctx, "looking in /data/db")
		if i >= len(s.books) {
			return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "find", Reason: "no such book"}
		}
		return &book{s.books[i], "/data/db"}, nil
	})
	recite  = NewOutput("test/recite", (*shelf).recite)
	stream  = NewStream("test/stream", (*shelf).recite)
	measure = New("test/measure",
		func(_ *shelf, _ context.Context, s *Shared[string]) (int, error) {
			return len(s.Value), nil
		})
	unready = New("test/unready", func(*book, context.Context, Empty) (Empty, error) {
		return Empty{}, nil
	})
)

// recite writes n times 100,000 bytes; without end if n is negative.
func (s *shelf) recite(_ context.Context, n int, out io.Writer) (i int, err error) {
	s.running.Store(true)
	defer s.running.Store(false)
	for ; i != n && err == nil; i++ {
		_, err = out.Write(bytes.Repeat([]byte{byte(i)}, 100_000))
	}
	return i, err
}

// overLink returns the directory /data of a host, at which l answers.
func overLink(t *testing.T, l *Local) Client {
	near, far := net.Pipe()
	go Serve(transport.NewServer(t.Context()), far, func() *Local { return l })
	s := transport.NewSession(transport.Parse("tikv1:/data"), transport.Options{
		Link: func(transport.Address) (io.ReadWriteCloser, error) { return near, nil }})
	if err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return Remote(s)
}

type full struct{}

func (full) Write([]byte) (int, error) { return 0, io.ErrShortWrite }

func TestLocalAndRemoteAgree(t *testing.T) {
	books := &shelf{books: []string{"Raft"}}
	l := NewLocal("/data", books)
	for host, s := range map[string]Client{"": l,
		"tikv1:": overLink(t, l)} {
		var said []string
		ctx := WithSay(t.Context(), func(format string, args ...any) {
			said = append(said, fmt.Sprintf(format, args...))
		})
		b, err := find.Of(ctx, s, 0)
		if err != nil || *b != (book{"Raft", host + "/data/db"}) ||
			!slices.Equal(said, []string{"looking in " + host + "/data/db"}) {
			t.Errorf("%s: %+v, %v; said %q", s.Dir(), b, err, said)
		}
		if b, err = find.Of(ctx, s, 1); b != nil || !errors.Is(err, errs.ErrCorrupt) {
			t.Errorf("%s: %+v, %v", s.Dir(), b, err)
		}
		var out bytes.Buffer
		if n, err := recite.To(ctx, s, 3, &out); err != nil || n != 3 || out.Len() != 300_000 ||
			out.Bytes()[299_999] != 2 {
			t.Errorf("%s: %d, %v, %d bytes", s.Dir(), n, err, out.Len())
		}
		if _, err := stream.To(ctx, s, -1, full{}); err != io.ErrShortWrite ||
			books.running.Load() {
			t.Errorf("%s: %v; the function still runs: %v", s.Dir(), err, books.running.Load())
		}
		if n, err := measure.Of(ctx, s, &Shared[string]{Value: "plan"}); n != 4 || err != nil {
			t.Errorf("%s: %d, %v", s.Dir(), n, err)
		}
		if err := unready.Do(ctx, s, Empty{}); err == nil {
			t.Errorf("%s answers without the state", s.Dir())
		}
	}
	if got, err := l.Answer(t.Context(), "test/find", []byte("0")); err != nil ||
		string(got) != `{"Title":"Raft","Path":"/data/db"}` {
		t.Errorf("from a file: %s, %v", got, err)
	}
	if _, err := l.Answer(t.Context(), "test/dance", nil); !errors.Is(err, ErrUnknown) {
		t.Errorf("from a file: %v", err)
	}
}

func TestLimitOfAnswers(t *testing.T) {
	defer func(old int64) { MaxAnswer = old }(MaxAnswer)
	MaxAnswer = 1 << 20
	s := overLink(t, NewLocal("/data", new(shelf)))
	if err := recite.Do(t.Context(), s, -1); err == nil ||
		!strings.Contains(err.Error(), "more than 1 MiB") {
		t.Errorf("endless output: %v", err)
	}
	if err := recite.UpTo(2<<20).Do(t.Context(), s, -1); err == nil ||
		!strings.Contains(err.Error(), "more than 2 MiB") {
		t.Errorf("endless output, with a limit of its own: %v", err)
	}
	if err := stream.Do(t.Context(), s, 20); err != nil {
		t.Errorf("a stream: %v", err)
	}
}

func FuzzResponse(f *testing.F) {
	for _, frames := range []string{"", "a\x00\x02{}", "a\x00\x03{}", "x\x00\x00", "a\x00\x01[",
		"m\x00\x01!o\x00\x01!a\x00\x04null"} {
		f.Add([]byte(frames))
	}
	f.Fuzz(func(t *testing.T, frames []byte) {
		var b bytes.Buffer
		w := deflater(&b)
		w.Write(frames)
		w.Close()
		at := remoteStore{session: new(transport.Session), host: Host{Text: strings.ToUpper}}
		answer, err := at.receive(t.Context(), Call{Out: io.Discard}, &endRecorder{Reader: &b}, nil)
		if len(answer) > len(frames) || err != nil && !errors.Is(err, errs.ErrIO) {
			t.Errorf("%q, %v", answer, err)
		}
	})
}
