// Package reenter writes the rows of a deleted-rows file to a running SQL server. Enter repeats the
// transactions on the repaired cluster. Revert returns a sink of TiCDC to the recovery point T.
//
// Neither holds the file in memory. file.go reads it, and index.go sorts its lines by transaction.
// server.go connects, table.go reads the definitions of tables, and value.go converts values.
package reenter

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Options are those of both Enter and Revert.
type Options struct {
	FS fsys.FS
	// File is the path of the deleted-rows file.
	File   string
	Server Server
	// DryRun runs the statements in one transaction, and rolls it back. It creates no table.
	DryRun bool
}

// A mismatch says why rows cannot be written as the file has them.
type mismatch string

func (m mismatch) Error() string { return string(m) }

func mismatchf(format string, args ...any) error { return mismatch(fmt.Sprintf(format, args...)) }

// isMismatch tells whether err is about the rows or their table, so that a repetition fails, too.
func isMismatch(err error) bool { return errors.As(err, new(mismatch)) || isRejection(err) }

func usagef(format string, args ...any) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: fmt.Sprintf(format, args...)}
}

// classify returns the class of an error that has ended a run before its first commit.
func classify(ctx context.Context, err error) error {
	var known *errs.Error
	switch {
	case ctx.Err() != nil:
		return errs.ErrInterrupted
	case errors.As(err, &known):
		return known.Class
	case isMismatch(err):
		return errs.ErrProblems
	}
	return errs.ErrIO
}
