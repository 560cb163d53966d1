package faults

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

const (
	wrongLaterFile findingKind = "the file from the undo files is wrong"
	badLaterSaving findingKind = "the later saving of the deleted rows ends wrongly"
)

var markedLine = regexp.MustCompile(`"(before_unreadable|unreadable|disputed)":true`)

// saveLater types deleted-rows after a repair, and returns the file. It leaves no trace, so that
// the rest of the outage is as without it. If the repair has written a file, the two must be equal.
func (p *person) saveLater(end screen) (file []byte) {
	if !end.says("The deleted rows") {
		return nil
	}
	mem, runs := clone(p.t, p.mem), p.runs
	s := p.runOn(mem, 0, slices.Concat([]string{"deleted-rows", "-o", "/later.jsonl"}, p.dirs()))
	p.runs = runs
	name := printedRowsFile.FindStringSubmatch(end.stdout)
	var immediate []byte
	if name != nil {
		immediate = store{p.t, p.mem, ""}.read(name[1])
	}
	// Status 2 is true if the repair itself has marked a line. Without its file, only GC or damage
	// may have caused a mark.
	isIncomplete := s.status == 2 && (markedLine.Match(immediate) ||
		name == nil && s.says("with a destroyed value"))
	if s.status != 0 && !p.excuses(laterFileFails, isIncomplete) {
		if !p.excuses(laterFileFails, name == nil && !p.undamaged()) {
			p.find(badLaterSaving, "deleted-rows ends with %d: %.300s", s.status, s.lastError())
		}
		return nil
	}
	file = store{p.t, mem, ""}.read("/later.jsonl")
	if s.status == 0 && markedLine.Match(file) {
		p.find(badLaterSaving, "deleted-rows ends with 0, but has marked a line")
	}
	if p.undamaged() && bytes.Contains(file, []byte(`"disputed":true`)) {
		p.find(falseAlarm, "without a fault, a line of the deleted rows is disputed")
	}
	if s.status == 0 {
		p.resumeAndCollect(file, name)
	}
	if name == nil {
		return file
	}
	p.hasComparedFiles = true
	got := bytes.Split(file, []byte("\n"))
	for i, want := range bytes.Split(immediate, []byte("\n")) {
		if !bytes.Equal(got[i], want) {
			p.find(wrongLaterFile, "line %d is\n%.900s\nand not\n%.900s", i+1, got[i], want)
			break
		}
	}
	return file
}

// judgeLaterFile judges the file of a repair by files, which has written none itself.
func (v *verdict) judgeLaterFile(file []byte, held rows, t mvcc.TS) {
	if file != nil {
		v.judgeRowsFile(v.parseRowsFile(file).rows, held, t)
	}
}
