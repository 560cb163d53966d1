package errs

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// storeError is an error that knows the data directory of its store.
type storeError struct {
	error
	dir string
}

func (e storeError) Unwrap() error { return e.error }

// InStore records the data directory of the store that err is about. The text and the class of err
// do not change. It returns nil for nil.
func InStore(dir string, err error) error {
	if err == nil {
		return nil
	}
	return storeError{err, dir}
}

// StoreOf returns the directory that the outermost InStore has recorded, or "".
func StoreOf(err error) string {
	e, _ := errors.AsType[storeError](err)
	return e.dir
}

// Portable is an error as plain data, for another process. It keeps the text, the next step, the
// store, and the answers of errors.Is for all classes and the common causes.
type Portable struct {
	Text   string       `json:"text"`
	Reason string       `json:"reason,omitempty"`
	Class  string       `json:"class,omitempty"` // of the outermost Error
	Is     []string     `json:"is,omitempty"`
	Path   string       `json:"path,omitempty"`
	Region uint64       `json:"region,omitempty"`
	Next   hint.Message `json:"next,omitempty"`
	Store  string       `json:"store,omitempty"`

	Undecodable bool `json:"undecodable,omitempty"`
	DiskFails   bool `json:"disk_fails,omitempty"`
}

// sentinels are the errors that survive Pack and Unpack, with their names in a Portable.
var sentinels = []struct {
	name string
	err  error
}{
	{"problems", ErrProblems}, {"corrupt", ErrCorrupt}, {"unsupported", ErrUnsupported},
	{"partial", ErrPartial}, {"io", ErrIO}, {"not-store", ErrNotStore}, {"in-use", ErrInUse},
	{"other-run", ErrOtherRun},
	{"plan-mismatch", ErrPlanMismatch}, {"usage", ErrUsage}, {"declined", ErrDeclined},
	{"mendable", ErrMendable}, {"no-raft-dir", ErrNoRaftDir}, {"fenced", ErrFenced},
	{"other-repair", ErrOtherRepair},
	{"interrupted", ErrInterrupted}, {"canceled", context.Canceled},
	{"not-exist", os.ErrNotExist}, {"permission", os.ErrPermission}, {"eio", syscall.EIO},
	{"enospc", syscall.ENOSPC}, {"erofs", syscall.EROFS},
}

// Pack returns err as plain data, and nil for nil.
func Pack(err error) *Portable {
	if err == nil {
		return nil
	}
	p := &Portable{Text: err.Error(), Reason: Reason(err), Next: Advice(err), Store: StoreOf(err)}
	outer, classed := errors.AsType[*Error](err)
	if classed {
		p.Path, p.Region, p.Undecodable = outer.Path, outer.Region, IsUndecodable(err)
		p.DiskFails = DiskFails(err)
	} else if errors.As(err, new(*os.PathError)) || errors.As(err, new(syscall.Errno)) {
		p.Class = "io"
	}
	for _, s := range sentinels {
		if errors.Is(err, s.err) {
			p.Is = append(p.Is, s.name)
		}
		if classed && errors.Is(outer.Class, s.err) {
			p.Class = s.name
		}
	}
	return p
}

// Unpack returns the error that Pack got, and nil for nil.
func (p *Portable) Unpack() error {
	if p == nil {
		return nil
	}
	out := &unpackedError{text: p.Text}
	for _, s := range sentinels {
		if s.name == p.Class {
			out.wrapped = append([]error{&Error{Class: s.err, Path: p.Path, Region: p.Region,
				Reason: p.Reason, Advice: p.Next, Undecodable: p.Undecodable,
				DiskFails: p.DiskFails}}, out.wrapped...)
		}
		for _, name := range p.Is {
			if s.name == name {
				out.wrapped = append(out.wrapped, s.err)
			}
		}
	}
	if p.Store != "" {
		return InStore(p.Store, out)
	}
	return out
}

// unpackedError is the result of Unpack. wrapped has the errors that errors.Is and errors.As find.
type unpackedError struct {
	text    string
	wrapped []error
}

func (e *unpackedError) Error() string   { return e.text }
func (e *unpackedError) Unwrap() []error { return e.wrapped }
