package term

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

func TestExitStatus(t *testing.T) {
	of := func(class, cause error) error {
		return &errs.Error{Class: class, Op: "test",
			Err: cause}
	}
	for _, c := range []struct {
		err  error
		want int
	}{
		{nil, 0},
		{of(errs.ErrProblems, nil), 1},
		{of(errs.ErrCorrupt, nil), 2},
		{of(errs.ErrUnsupported, nil), 2},
		{of(errs.ErrPartial, nil), 3},
		{of(errs.ErrIO, nil), 8},
		{&fs.PathError{Op: "open", Path: "x", Err: syscall.EACCES}, 8},
		{of(errs.ErrNotStore, nil), 10},
		{of(errs.ErrInUse, nil), 11},
		{of(errs.ErrPlanMismatch, nil), 12},
		{of(errs.ErrUsage, nil), 16},
		{of(errs.ErrDeclined, nil), 32},
		{errors.New("unexpected"), 70},
		{of(errs.ErrInterrupted, context.Canceled), 130},
		{context.Canceled, 130},
		// The outermost class counts.
		{of(errs.ErrPartial, of(errs.ErrIO, syscall.ENOSPC)), 3},
		{fmt.Errorf("while reading: %w", of(errs.ErrCorrupt, nil)), 2},
	} {
		if got := exitStatus(c.err); got != c.want {
			t.Errorf("%v: %d, want %d", c.err, got, c.want)
		}
		if !strings.Contains(ExitHelp, fmt.Sprintf("\n  %-4d ", c.want)) {
			t.Errorf("the help does not explain %d", c.want)
		}
	}
}

func TestByteSize(t *testing.T) {
	for text, want := range map[string]uint64{"1": 1, "512MiB": 512 << 20, "2GB": 2 << 30,
		"1.5 kib": 1536, "3T": 3 << 40, "7b": 7} {
		var s ByteSize
		if err := s.Set(text); err != nil || uint64(s) != want {
			t.Errorf("%s: %d, %v; want %d", text, s, err, want)
		}
		var again ByteSize
		if err := again.Set(s.String()); err != nil || again != s {
			t.Errorf("%s prints as %s, which reads as %d, %v", text, s.String(), again, err)
		}
	}
	for _, text := range []string{"", "x", "-1", "0", "1ZB", "NaN", "Inf", "99999999P", "MiB"} {
		var s ByteSize
		if err := s.Set(text); err == nil {
			t.Errorf("%q is %d", text, s)
		}
	}
}

func TestBugReport(t *testing.T) {
	var b bytes.Buffer
	if status := reportBug(&b, "v1", "index out of range", []byte("goroutine 1")); status != 70 {
		t.Error(status)
	}
	for _, want := range []string{"error: internal error: index out of range", "next: ", "/issues",
		"goroutine 1"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}
