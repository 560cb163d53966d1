package tiup

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// Command is a command line of tiup, without the word tiup.
type Command []string

// Command returns the command "tiup cluster VERB", such as start, for some nodes. It names each
// node, because tiup fails at the first host that it cannot reach. It is nil without nodes: tiup
// would take that for all.
func (c *Cluster) Command(verb string, nodes deploy.Nodes) Command {
	if len(nodes) == 0 {
		return nil
	}
	return Command{"cluster", verb, c.Name, "-y", "-N", strings.Join(nodes.IDs(), ",")}
}

// String returns the line as a shell reads it.
func (c Command) String() string {
	line := "tiup"
	for _, word := range c {
		line += " " + hint.Quote(word)
	}
	return line
}

// Run runs the command. tiup keeps its entire output in its audit log, so an error has only the
// end.
func (c Command) Run(ctx context.Context) error {
	program, err := exec.LookPath("tiup")
	if err != nil {
		program = path.Join(homeDir(), "bin/tiup")
	}
	cmd := exec.CommandContext(ctx, program, c...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		return errs.Interrupted(ctx)
	}
	return &errs.Error{Class: errs.ErrIO, Op: "run", Path: c.String(), Reason: lastError(out),
		Err:    err,
		Advice: hint.Words("fix the cause of this TiUP error, and run the same command again")}
}

// lastError returns the last line that starts with Error, or else the last line.
func lastError(out []byte) string {
	var lastLine, errorLine string
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "Error") {
			errorLine = line
		} else if line != "" {
			lastLine = line
		}
	}
	return cmp.Or(errorLine, lastLine)
}
