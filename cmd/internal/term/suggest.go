package term

import (
	"errors"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

var unknownCommand = regexp.MustCompile(`^unknown command "([^"]+)"`)

// forTiKVCtl has the command of this tool for each task of tikv-ctl that has another name here.
var forTiKVCtl = map[string]string{
	"unsafe-recover": "recover", "remove-fail-stores": "recover", "recreate-region": "recover",
	"drop-unapplied-raftlog": "cut-tail", "reset-to-version": "reset",
	"bad-regions": "check", "bad-ssts": "check", "recover-mvcc": "check",
	"consistency-check": "compare", "raw-scan": "scan", "print": "scan",
	"raft": "region", "size": "region", "region-properties": "region",
	"store": "inspect", "cluster": "inspect", "show-cluster-id": "inspect",
}

// nextCommand is what to type after a command line that cobra did not understand.
func (a *App) nextCommand(err error) hint.Message {
	if m := unknownCommand.FindStringSubmatch(err.Error()); m != nil {
		if ours := forTiKVCtl[m[1]]; ours != "" {
			return hint.Say("%s is a command of tikv-ctl; for that task, see `%s --help`",
				m[1], ours)
		}
		var names []string
		for _, c := range a.Root.Commands() {
			names = append(names, c.Name())
		}
		if near := nearestName(m[1], names); near != "" {
			return hint.Say("`%s`", near)
		}
	}
	return hint.Say("`help`")
}

// flagError turns an error of pflag into one that names the flag that was probably meant.
func flagError(cmd *cobra.Command, err error) error {
	e := &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: err.Error(),
		Advice: hint.Say("`%s --help`", strings.Fields(cmd.CommandPath())[1:])}
	if missing := new(pflag.NotExistError); errors.As(err, &missing) {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		if near := nearestName(missing.GetSpecifiedName(), names); near != "" {
			e.Advice = hint.Say("use `--%s`; all flags: %s", near, e.Advice)
		}
	}
	return e
}

// Fit adapts a next step to the running command. Shared code can suggest a bare flag, which means
// "run the same command with this flag". Fit removes the suggestion if the command lacks that flag.
func (a *App) Fit(t hint.Message) hint.Message {
	if a.cmd == nil {
		return t
	}
	return t.For(func(name string) bool { return a.cmd.Flag(name) != nil })
}

// nearestName is the name that a word was probably meant to be; "" if none is near.
func nearestName(word string, names []string) string {
	maxTypos := max(1, len(word)/3)
	best, least := "", 1+maxTypos
	for _, name := range names {
		if d := editDistance(word, name); d < least {
			best, least = name, d
		}
	}
	return best
}

// editDistance counts the letters to insert, delete or replace to turn a into b (Levenshtein).
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(diagonal+cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
