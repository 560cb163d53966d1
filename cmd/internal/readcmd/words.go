package readcmd

import "cmp"

// failedDir is a directory that a command could not read.
type failedDir struct {
	Dir   string `json:"dir"`
	Error string `json:"error"`
	Next  string `json:"next,omitempty"`
}

// failuresShown is the number of errors that a command prints for its directories. Usually all
// have one cause, such as a missing master key.
const failuresShown = 2

// failures gathers the errors of a command that goes on after a directory that it cannot read.
type failures struct {
	Failed []failedDir `json:"failed"`
	// firstErr is the first error. It decides the exit status.
	firstErr error
}

// recordFailure notes the error of a directory. If the command has several directories, it prints
// the error at once.
func (a *App) recordFailure(f *failures, dir string, err error, several bool) {
	if several && (len(f.Failed) < failuresShown || a.Verbose) {
		a.PrintError(err)
	}
	f.firstErr = cmp.Or(f.firstErr, err)
	f.Failed = append(f.Failed, failedDir{dir, err.Error(), a.Spell(a.NextStep(err)).String()})
}
