package faults

import (
	"regexp"
	"slices"
	"strings"
)

// No repair may end with the status 0 while check has an error for which it sends the operator to
// that repair.

// errorLine matches the name and the place of an error.
var errorLine = regexp.MustCompile(`(?m)^(?:error|fatal) ([a-z-]+).*`)

// openErrors returns the errors of a check that prints a repair, unless the person has accepted
// them. pd-ids is for resume, whose stand-in for PD leaves PD's directory as it is.
func (p *person) openErrors(checked screen) (lines []string) {
	isRepair := func(words []string) bool { return words[0] == "recover" || words[0] == "mend" }
	if !slices.ContainsFunc(checked.commands(), isRepair) {
		return nil
	}
	for _, found := range errorLine.FindAllStringSubmatch(checked.stdout, -1) {
		if !slices.Contains(p.forced, found[1]) && found[1] != "pd-ids" {
			lines = append(lines, found[0])
		}
	}
	return lines
}

// judgePastedRepair compares the checks before and after a repair that the first one has printed.
func (p *person) judgePastedRepair(before, after screen) {
	for _, line := range p.openErrors(after) {
		if slices.Contains(p.openErrors(before), line) {
			p.find(circle, "%s", line)
		}
	}
}

// judgeTypedRepair demands that check wants no repair after a recover that has read all data. That
// is the one of the operator, who is p or a twin.
func (p *person) judgeTypedRepair(operator *person) {
	open := operator.openErrors(operator.check())
	if slices.Contains(operator.forced, "unreadable-rows") { // a rewind's name for this error
		open = slices.DeleteFunc(open,
			func(line string) bool { return strings.HasPrefix(line, "error lost-value,") })
	}
	if len(open) > 0 {
		p.find(circle, "%s", strings.Join(open, "; "))
	}
}
