package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

type place string

func (place) Ask(context.Context, Call) error { return nil }

func (p place) Dir() string  { return string(p) }
func (p place) Host() string { return strings.Split(string(p), ":")[0] }

// Whichever step ends first, the operator sees the messages and the error of a run in order.
func TestEach(t *testing.T) {
	places := []place{"a:1", "a:2", "b:1", "c:1"}
	seconds := []time.Duration{4, 3, 2, 1}
	broken := errors.New("broken")
	for _, c := range []struct {
		perHost int
		fails   map[place]error
		took    time.Duration
		said    string
		blamed  string
	}{
		{1, nil, 7, "a:1 a:2 b:1 c:1", ""},
		{2, nil, 4, "a:1 a:2 b:1 c:1", ""},
		{2, map[place]error{"a:2": broken, "c:1": broken}, 4, "a:1 a:2", "a:2"},
		{1, map[place]error{"a:1": broken}, 4, "a:1", "a:1"},
		{1, map[place]error{"b:1": transport.ErrUnreachable}, 2, "a:1", "b:1"},
		{1, map[place]error{"a:1": ErrUnanswered}, 7, "a:1 a:2 b:1 c:1", "a:1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var said []string
			ctx := WithSay(t.Context(), func(format string, args ...any) {
				said = append(said, fmt.Sprintf(format, args...))
			})
			began := time.Now()
			err := Each(ctx, places, c.perHost, func(ctx context.Context, i int, p place) error {
				defer SayOf(ctx)("%s", p)
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(seconds[i] * time.Second):
					return c.fails[p]
				}
			})
			if took := time.Since(began); took != c.took*time.Second ||
				!slices.Equal(said, strings.Fields(c.said)) || errs.StoreOf(err) != c.blamed ||
				!errors.Is(err, c.fails[place(c.blamed)]) {
				t.Errorf("%+v: %s, %q, %v of %q", c, took, said, err, errs.StoreOf(err))
			}
		})
	}
}
