package faults

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

const onlyCopyLost findingKind = "the rows of a lost or changed file count as saved"

var printedSaving = regexp.MustCompile(`tikv-repair (deleted-rows [^;\n]*)`)

// loseRowsFile follows a repair that has written a deleted-rows file. In three outages of four, the
// person deletes, truncates or edits that file, and then types discard. It must refuse, and print a
// command that writes the file again.
func (t *tiredPerson) loseRowsFile(end screen) {
	name := printedRowsFile.FindStringSubmatch(end.stdout)
	if name == nil || t.seed%4 == 0 {
		return
	}
	control, path := store{t.t, t.mem, ""}, name[1]
	if _, err := t.mem.Stat(path); err != nil { // the repair was done before, and this has followed
		return
	}
	saved := control.read(path)
	if slices.Contains(t.spoiled, path) || len(saved) == 0 {
		return
	}
	t.spoiled = append(t.spoiled, path)
	must(t.t, t.mem.Remove(path))
	switch middle := len(saved) / 2; t.seed % 4 {
	case 1:
		t.tell("%s is deleted", path)
	case 2:
		t.tell("%s is truncated", path)
		control.write(path, saved[:middle])
	case 3:
		t.tell("%s is edited", path)
		control.write(path, slices.Concat(saved[:middle], []byte{^saved[middle]}, saved[middle+1:]))
	}
	t.judgeUnsavedRows(saved)
}

// judgeUnsavedRows works on a copy of the disks, so the rows stay unsaved for the later steps.
func (t *tiredPerson) judgeUnsavedRows(lost []byte) {
	mem, stores := clone(t.t, t.mem), t.dirs()
	if t.withTiup {
		stores = t.cluster()
	}
	discard := append([]string{"discard", "--yes"}, stores...)
	status := t.runOn(mem, 0, append([]string{"status"}, stores...))
	refusal := t.runOn(mem, 0, discard)
	if refusal.says("old-data-unread") { // after --quick, that refusal comes first
		discard = append(discard, "--force=old-data-unread")
		refusal = t.runOn(mem, 0, discard)
	}
	command := printedSaving.FindStringSubmatch(refusal.lastError())
	if refusal.status != 1 || command == nil || !status.says("tikv-repair deleted-rows") {
		t.find(onlyCopyLost, "discard ends with %d, or a screen omits deleted-rows", refusal.status)
		return
	}
	again := t.runOn(mem, 0, strings.Fields(command[1]))
	if again.status != 0 {
		// saveLater judges whether the command may fail.
		if t.runOn(mem, 0, discard).status == 0 {
			t.find(onlyCopyLost, "discard accepts a file of status %d", again.status)
		}
		return
	}
	name := printedRowsFile.FindStringSubmatch(again.stdout)
	if name == nil || !bytes.Equal(store{t.t, mem, ""}.read(name[1]), lost) {
		t.find(onlyCopyLost, "the printed command does not write the lost file again")
	} else if s := t.runOn(mem, 0, discard); s.status != 0 {
		t.find(noEnd, "discard refuses although the rows are saved: %.300s", s.lastError())
	}
}
