package transport

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// wireError is an error of the process on a store's host, as it travels to the control host in
// JSON.
type wireError struct {
	*errs.Portable
	// Causes are the texts of the leaves of the error's tree. They identify all sentinels.
	Causes []string `json:"causes"`
}

func encodeError(err error) *wireError {
	if err == nil {
		return nil
	}
	if p, ok := errors.AsType[*fsys.Panic](err); ok {
		err = fmt.Errorf("internal error: %v\n%s", p.Cause, p.Stack)
	}
	return &wireError{errs.Pack(err), leafTexts(err)}
}

// leafTexts returns the texts of the innermost errors that err wraps.
func leafTexts(err error) (texts []string) {
	switch e := err.(type) {
	case nil:
	case interface{ Unwrap() error }:
		return leafTexts(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			texts = append(texts, leafTexts(cause)...)
		}
	default:
		texts = []string{err.Error()}
	}
	return texts
}

// farError is a wireError on the control host. A sentinel loses its identity in JSON, so Is
// compares its text with the causes.
type farError struct {
	error
	causes []string
}

func (e farError) Unwrap() error        { return e.error }
func (e farError) Is(target error) bool { return slices.Contains(e.causes, target.Error()) }

// Unpack decodes an error from the host. It adds the name of the host to the text and the paths,
// because all hosts have the same paths.
func (a Address) Unpack(packed *errs.Portable) error {
	if packed == nil || !a.Remote() {
		return packed.Unpack()
	}
	p := *packed
	p.Text = a.Host + ": " + p.Text
	p.Path, p.Store, p.Next = a.Locate(p.Path), a.Locate(p.Store), a.Advice(p.Next)
	return p.Unpack()
}

// Locate returns HOST:PATH for an absolute path, and any other text as it is.
func (a Address) Locate(name string) string {
	if !path.IsAbs(name) {
		return name
	}
	return a.Path(name)
}

// Advice returns a next step of the far end as the operator types it on the control host.
func (a Address) Advice(t hint.Message) hint.Message { return t.MapDirs(a.Locate) }

// ErrUnreachable is the cause of every error of the link. It says nothing about the store, and a
// call that fails with it may have been carried out.
var ErrUnreachable = errors.New("the host is unreachable")

// ErrRefused is ErrUnreachable for a host that answers, but does not run the program.
var ErrRefused error = refusal{}

type refusal struct{}

func (refusal) Error() string        { return "the login has failed" }
func (refusal) Is(target error) bool { return target == ErrUnreachable }

// errCut is ErrUnreachable for a link that has broken after its host has answered.
var errCut error = cut{}

type cut struct{}

func (cut) Error() string        { return "the link is cut" }
func (cut) Is(target error) bool { return target == ErrUnreachable }

// IsCut tells whether err is that of a link which has broken after its host has answered. Such a
// host is most likely alive.
func IsCut(err error) bool { return errors.As(err, new(cut)) }

// cutError returns the error for such a link. reason may be "".
func (a Address) cutError(reason string) error {
	return &errs.Error{Class: errs.ErrIO, Op: "talk to", Path: a.String(), Reason: reason,
		Err: errCut, Advice: hint.Words("when the host answers, run the same command again")}
}

// Unreachable tells whether err is an error of the link.
func Unreachable(err error) bool { return errors.Is(err, ErrUnreachable) }

// Refused tells whether err is that of a host which answers, but does not let the program run.
func Refused(err error) bool { return errors.As(err, new(refusal)) }

// Malformed is the error for something that this program never sends. dir is HOST:DIR.
func Malformed(dir, reason string, cause error) error {
	return &errs.Error{Class: errs.ErrIO, Op: "talk to", Path: dir, Reason: reason, Err: cause,
		Advice: hint.Words("find out who has changed tikv-repair on that host, before you " +
			"use the host again")}
}
