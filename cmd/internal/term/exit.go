package term

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

const (
	exitOK          = 0
	exitDamaged     = 2
	exitBug         = 70
	exitInterrupted = 130
)

// exitStatus returns the exit status for an error. ExitHelp explains the numbers.
//
// The status depends on the class of the error, a sentinel such as errs.ErrIO. If errors wrap each
// other, the outermost class counts. For example, a repair that stops half-way on a full disk
// returns ErrPartial around ErrIO, and exits with 3.
func exitStatus(err error) int {
	class := ClassOf(err)
	switch {
	case err == nil:
		return exitOK
	case errors.Is(class, errs.ErrPartial):
		return 3
	case errors.Is(class, errs.ErrProblems):
		return 1
	case errors.Is(class, errs.ErrCorrupt), errors.Is(class, errs.ErrUnsupported):
		return exitDamaged
	case errors.Is(class, errs.ErrNotStore):
		return 10
	case errors.Is(class, errs.ErrInUse):
		return 11
	case errors.Is(class, errs.ErrPlanMismatch):
		return 12
	case errors.Is(class, errs.ErrUsage):
		return 16
	case errors.Is(class, errs.ErrDeclined):
		return 32
	case errors.Is(class, errs.ErrInterrupted), errors.Is(class, context.Canceled):
		return exitInterrupted
	case errors.Is(class, errs.ErrIO), errors.As(class, new(*fs.PathError)),
		errors.As(class, new(syscall.Errno)):
		return 8
	}
	return exitBug
}

// ExitHelp is the last section of each verbose help text.
const ExitHelp = `Exit status:
  0    done, or nothing to do: continue
  1    problems were found, and nothing was written
  2    the store is damaged or not supported
  3    stopped half-way: run the same command again
  8    input/output error
  10   not a data directory of TiKV or PD
  11   the directory is in use
  12   the plan does not match the store
  16   wrong usage
  32   you did not answer yes
  70   a bug in this tool
  130  ended by a signal
`

// PrintError prints an error and its next step on standard error.
func (a *App) PrintError(err error) { a.printMessage(a.errorBlocks(err)...) }

func (a *App) errorBlocks(err error) []block {
	return []block{message{problem.Error, err.Error()}, nextStep(a.NextStep(err))}
}

// errorLines returns how many lines err will take on the screen, below the result that waits to be
// printed (pendingDoc). It returns 0 without such a result. It also returns 0 for a.shownErr, an
// error that is not printed because the result says the same.
func (a *App) errorLines(err error) int {
	if err == nil || err == a.shownErr || a.pendingDoc == nil {
		return 0
	}
	return linesOf((&Doc{blocks: a.errorBlocks(err)}).Text(a.messageFormat()))
}

// NextStep returns the advice of err. If an error about damaged files has none, it suggests check
// on dirs, or on a placeholder if dirs is empty. Any code that reads can meet damage, and most of
// it knows no repair.
func NextStep(err error, dirs []string) hint.Message {
	if own := errs.Advice(err); own != nil || exitStatus(err) != exitDamaged {
		return own
	}
	if errors.Is(err, errs.ErrUnsupported) {
		return errs.UseNewerTool
	}
	check := hint.Say("`check DIR…`")
	if len(dirs) > 0 {
		check = hint.Say("`check %D`", dirs)
	}
	return hint.Say("%s names the damage and its repair; if that repair fails, leave out the "+
		"damaged store: `recover --failed-stores ID DIR…`", check)
}

// NextStep returns what to type after err, with the directories of the running command.
func (a *App) NextStep(err error) hint.Message {
	var dirs []string
	// The arguments are data directories if the usage line of the command ends with DIR or DIR….
	if a.cmd != nil && strings.HasSuffix(strings.TrimSuffix(a.cmd.Use, "…"), " DIR") {
		dirs = a.operands
	}
	return NextStep(err, dirs)
}

// Usagef is an error of the command line.
func Usagef(format string, args ...any) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: fmt.Sprintf(format, args...)}
}

// ClassOf returns the class of the outermost errs.Error in err. Without such a class it returns err
// itself, so the result can always be passed to errors.Is.
func ClassOf(err error) error {
	var e *errs.Error
	if errors.As(err, &e) && e.Class != nil {
		return e.Class
	}
	return err
}
