// Package screens has the lost sites on which the tests of tiup and of Kubernetes measure the
// screens of check, recover and resume, and the rule for these screens.
package screens

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// The size of the smallest terminal.
const (
	Lines   = 24
	Columns = 80
)

// LostSite is a fixture of three stores, of which only store0 survives.
type LostSite struct {
	Fixture string
	// Addresses are those of the survivor, and then of the lost stores.
	Addresses [3]string
	// Flags are those of the repair. Says are some words of its loss.
	Flags, Says string
}

// LostSites have a rewind with changefeeds, partial transactions, an open job, and lost tables.
var LostSites = []LostSite{
	{"tidb-changefeed", [3]string{"127.0.1.3:20160", "127.0.1.1:20160", "127.0.1.2:20160"},
		"--failed-stores 1,4 --to-ts consistent", `"to-maria", "to-tidb". Keep their data`},
	{"bank-lost2-catching-up-1", [3]string{"127.0.0.1:22010", "127.0.0.1:22030", "127.0.0.1:22020"},
		"--failed-stores 1,2 --to-ts consistent", "deleted 936 commits"},
	{"bank-lost2-catching-up-1", [3]string{"127.0.0.1:22010", "127.0.0.1:22030", "127.0.0.1:22020"},
		"--failed-stores 1,2", "transactions are partially committed"},
	{"tidb-torn-in-job", [3]string{"127.0.0.1:20160", "127.0.0.1:20161", "127.0.0.1:20162"},
		"--failed-stores 1,2 --to-ts consistent --force=job-at-t", "deleted 21 commits"},
	{"tidb-mistakes", [3]string{"127.0.0.1:20160", "127.0.0.1:20161", "127.0.0.1:20162"},
		"--failed-stores 1,2 --force=empty-region", "certain shop.accounts, shop.scratch"},
}

var (
	endOfPreview = regexp.MustCompile(`until\s+TiKV\s+starts\.\n`)
	command      = regexp.MustCompile(`(?m)(?:^ *|\$ |: )(?:tikv-repair (\S+)|(tiup|curl|kubectl) )`)
	needsVerbose = regexp.MustCompile(`\n  unlikely |281474976710655`)
)

// CountRows returns the rows of a text on the terminal, which wraps a long command.
func CountRows(text string) (rows int) {
	for line := range strings.Lines(text) {
		rows += 1 + max(utf8.RuneCountInString(line)-2, 0)/Columns
	}
	return rows
}

// Check judges all that a successful recover --yes has printed on a terminal of Columns columns.
func (s LostSite) Check(out string) error {
	preview := endOfPreview.FindStringIndex(out)
	if preview == nil {
		return fmt.Errorf("there is no preview")
	}
	result := out[preview[1]:]
	switch rows := CountRows(result); {
	case rows > Lines:
		return fmt.Errorf("the result has %d lines", rows)
	case strings.Count(out, "\nData loss") != 1:
		return fmt.Errorf("the loss is not printed once")
	case !strings.Contains(strings.Join(strings.Fields(out), " "), s.Says):
		return fmt.Errorf("the screen does not say %q", s.Says)
	case needsVerbose.MatchString(out):
		return fmt.Errorf("the screen has %q", needsVerbose.FindString(out))
	}
	resume := strings.Index(result, "tikv-repair resume")
	if resume < 0 || strings.Index(result, "tikv-repair undo") < resume {
		return fmt.Errorf("the result does not have resume, and then undo")
	}
	return nil
}

// ListCommands returns the commands of a screen: those of the tool by their names, and the others
// by their programs.
func ListCommands(text string) (names []string) {
	for _, found := range command.FindAllStringSubmatch(text, -1) {
		names = append(names, found[1]+found[2])
	}
	return names
}

// Result returns the part of the output of a repair that follows its preview.
func Result(out string) string {
	parts := endOfPreview.Split(out, 2)
	return parts[len(parts)-1]
}
