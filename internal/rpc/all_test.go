package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// speaker writes its name. It waits for another one first, and lets the next one go on.
type speaker struct {
	name        string
	waits, done chan struct{}
}

var speak = NewOutput("test/speak", func(s *speaker, _ context.Context, fails string,
	out io.Writer) (string, error) {
	if s.waits != nil {
		<-s.waits
	}
	if s.done != nil {
		close(s.done)
	}
	if s.name == fails {
		return "", io.ErrNoProgress
	}
	_, err := io.WriteString(out, s.name)
	return s.name, err
}).Checked(func(_, name string) bool { return name != "" })

// speakers are two stores of one host. The first one waits for the second one.
func speakers(t *testing.T, second string) []Client {
	begun := make(chan struct{})
	return []Client{overLink(t, NewLocal("/data", &speaker{name: "a", waits: begun})),
		overLink(t, NewLocal("/data", &speaker{name: second, done: begun})),
		NewLocal("/data", &speaker{name: "c"})}
}

func TestAllKeepsTheOrder(t *testing.T) {
	var out strings.Builder
	all, err := speak.All(t.Context(), speakers(t, "b"), "-", &out)
	if err != nil || out.String() != "abc" || strings.Join(all, "") != "abc" {
		t.Errorf("%q, %q, %v", &out, all, err)
	}
	out.Reset()
	_, err = speak.All(t.Context(), speakers(t, "b"), "a", &out)
	if !errors.Is(err, io.ErrNoProgress) || out.Len() > 0 {
		t.Errorf("after an error: %q, %v", &out, err)
	}
}

func TestTryGoesOn(t *testing.T) {
	all := speak.Try(t.Context(), speakers(t, ""), "a")
	if !errors.Is(all[0].Err, io.ErrNoProgress) || all[2].Answer != "c" ||
		!strings.Contains(fmt.Sprint(all[1].Err), "does not match the question") {
		t.Errorf("%+v", all)
	}
}
