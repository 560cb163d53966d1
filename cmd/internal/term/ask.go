package term

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Ask returns true if the operator types yes, or if yes is set by --yes. Without a terminal it
// returns an error.
func (a *App) Ask(question string, yes bool) (bool, error) {
	if yes {
		return true, nil
	}
	if !a.Answers {
		return false, &errs.Error{Class: errs.ErrDeclined, Op: "ask for confirmation",
			Reason: "standard input is not a terminal; nothing was written",
			Advice: hint.Say("run the same command with `--yes`")}
	}
	const promptLines = 1
	if err := a.flush(promptLines); err != nil {
		return false, err
	}
	a.screen.setAsking(true)
	fmt.Fprintf(a.Stderr, "%s Type yes to continue: ", question)
	defer a.screen.setAsking(false)
	type answer struct {
		line string
		err  error
	}
	answered := make(chan answer, 1)
	go func() {
		line, err := bufio.NewReader(a.Stdin).ReadString('\n')
		answered <- answer{line, err}
	}()
	var line string
	select {
	case <-a.ctx.Done():
		fmt.Fprintln(a.Stderr)
		return false, a.interruptError()
	case got := <-answered:
		if got.err != nil && got.err != io.EOF {
			return false, errs.IO("read", "the answer", got.err)
		}
		line = got.line
	}
	switch line = strings.TrimSpace(line); line {
	case "yes":
		return true, nil
	case "":
		return false, nil
	}
	return false, &errs.Error{Class: errs.ErrDeclined, Op: "ask for confirmation",
		Reason: fmt.Sprintf("you typed %q, not \"yes\"; nothing was written", line),
		Advice: hint.Words("run the same command again")}
}
