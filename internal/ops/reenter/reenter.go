// Package reenter writes the rows of a deleted-rows file to a running SQL server. Enter repeats the
// transactions on the repaired cluster. Revert returns a sink of TiCDC to the recovery point T.
// Neither holds the file in memory, and package rowsql makes the SQL of both.
//
// Both use:
//
//	file.go     the lines of the file
//	server.go   a connection, and the errors of a server
//	table.go    the definitions that the server has
//	form.go     the rows of the file for such a table, and how the server's rows compare with them
//	request.go  many statements at once, each with the number of rows that it must match
//
// Enter, in enter.go, first reads the file:
//
//	index.go    its lines in the order of their commits
//	effect.go   what each line does, and the transactions that the lines form
//	ddl.go      its schema changes
//	survey.go   its shapes, and the transactions that are selected
//
// It then divides the work, from the top to the bottom:
//
//	rewound.go  whether the server still has the transactions
//	window.go   some thousand lines at a time, and the stops at DDL
//	lanes.go    the parts of a window that share none of marks.go, and so run in parallel
//	lane.go     groups of transactions that share a commit, with journal.go and lineage.go
//	rounds.go   the net changes of a group
//	writer.go   their order, and the check of foreign keys
//	change.go   the statement for one change, and the reason why it has failed
//
// Revert has revert.go and sinktable.go.
package reenter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/sqlclient"
)

// Options are those of both Enter and Revert.
type Options struct {
	FS fsys.FS
	// File is the path of the deleted-rows file.
	File   string
	Server sqlclient.Server
	// Zone is the one in which the applications write; nil: that of the server.
	Zone *time.Location
	// Force has those of Problems that the operator accepts.
	Force []string
	// DryRun runs the statements in one transaction, and rolls it back. It creates no table.
	DryRun bool
}

// notRewound is the problem of a server that seems to have the transactions.
const notRewound = "not-rewound"

// Problems are the names that Options.Force can have.
var Problems = []string{noEnd, notRewound}

func (o Options) accepts(problem string) bool { return slices.Contains(o.Force, problem) }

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
