package faults

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file compares what a rewind says that it deletes with what the model has lost.
//
// The deleted-rows file must have each version after T that a given disk holds for certain, and no
// version that was never committed. Between the two are the versions in damaged files and in
// entries that no survivor knows to be committed. The printed data loss must match the file.

const (
	wrongRowsFile findingKind = "the deleted-rows file is wrong"
	wrongDataLoss findingKind = "the data loss is wrong"
)

var (
	printedDataLoss = regexp.MustCompile(
		`(?m)^  deleted +` +
			`(about )?([\d,]+) commits? with (about )?([\d,]+) (rows? of your tables|row|index)`)
	printedRowsFile = regexp.MustCompile(`The deleted rows are saved in (\S+)`)
)

// rowsFile is the content of a deleted-rows file.
type rowsFile struct {
	rows
	// ofUsers are the rows in tables that have a name outside of the database mysql.
	ofUsers map[string]bool
}

// judgeRowsFiles judges the data loss and the deleted-rows file of each rewind.
func (v *verdict) judgeRowsFiles() {
	if v.at == mvcc.MaxTS {
		return
	}
	for i, r := range v.repairs {
		t := v.readStatements()[i].Plan.ToTS
		if t == 0 {
			continue
		}
		held := rows{}
		if i == 0 { // a later repair has other disks
			held = v.heldAfter(t)
		}
		if r.byFiles {
			v.judgeEstimate(r.end, held)
			v.judgeLaterFile(r.laterFile, held, t)
			continue
		}
		saved := v.readRowsFile(r.end)
		v.judgeRowsFile(saved.rows, held, t)
		v.judgePrinted(r.end, saved, held, t)
	}
}

// heldAfter returns the committed versions after t that the given disks hold: as write records, or
// as locks of a transaction that has such a record.
func (v *verdict) heldAfter(t mvcc.TS) rows {
	held, commits := rows{}, map[mvcc.TS]mvcc.TS{}
	hold := func(d *disk, row string, x version) {
		inRegion, _ := d.appliedAt(row)
		if inRegion != 0 && x.commit > t && !x.broken && v.wasCommitted(row, x) &&
			held.at(row, x.commit).commit != x.commit {
			held.add(row, x)
			commits[x.start] = x.commit
		}
	}
	for _, d := range v.readDisks() {
		for row, versions := range d.rows {
			for _, x := range versions {
				hold(d, row, x)
			}
		}
	}
	for _, d := range v.readDisks() {
		for at, record := range d.records {
			if at.cf != scan.CFLock {
				continue
			}
			locks, _, _ := mvcc.ParseLocks([]byte(record))
			for _, l := range locks {
				x := version{commit: commits[l.StartTS], start: l.StartTS,
					deleted: l.Type == mvcc.LockDelete, value: string(l.ShortValue)}
				if l.NeedsDefault() {
					x.value = d.records[valueSlot(at.key, l.StartTS)]
					x.broken = x.value == ""
				}
				if l.Type == mvcc.LockPut || x.deleted {
					hold(d, at.key, x)
				}
			}
		}
	}
	return held
}

// wasCommitted tells whether a version is in the true history, or belongs to a write that a repair
// may commit.
func (v *verdict) wasCommitted(row string, x version) bool {
	return x.start != 0 && slices.Contains(v.life.history[row], x) ||
		v.life.undecided[prewrite{row, x.start}]
}

// readRowsFile reads the file that a screen names. It is empty if the screen names none.
func (v *verdict) readRowsFile(s screen) rowsFile {
	name := printedRowsFile.FindStringSubmatch(s.stdout)
	if name == nil {
		return v.parseRowsFile(nil)
	}
	return v.parseRowsFile(store{v.t, v.mem, ""}.read(name[1]))
}

func (v *verdict) parseRowsFile(file []byte) rowsFile {
	r := rowsFile{rows{}, map[string]bool{}}
	for text := range bytes.Lines(file) {
		var line struct {
			CommitTS                  mvcc.TS `json:"commit_ts"`
			Transaction               mvcc.TS
			Table, Change, Key, Value string
			Unreadable                bool
			BeforeValue               string `json:"before_value"`
			BeforeUnreadable          bool   `json:"before_unreadable"`
		}
		must(v.t, json.Unmarshal(text, &line))
		key, err := hex.DecodeString(line.Key)
		must(v.t, err)
		value, err := hex.DecodeString(line.Value)
		must(v.t, err)
		row := string(mvcc.EncodeBytes(nil, key))
		if !line.BeforeUnreadable {
			v.judgeBefore(row, line.CommitTS, line.BeforeValue)
		}
		r.add(row, version{commit: line.CommitTS, start: line.Transaction, value: string(value),
			deleted: line.Change == "delete", broken: line.Unreadable})
		if strings.Contains(line.Table, ".") && !strings.HasPrefix(line.Table, "mysql.") {
			r.ofUsers[row] = true
		}
	}
	return r
}

// judgeBefore demands that a line has the true previous value, in hex. Only damage, GC or a write
// that the model has left undecided can change that.
func (v *verdict) judgeBefore(row string, commit mvcc.TS, saved string) {
	truth := v.life.history.at(row, commit-1)
	if strings.EqualFold(saved, hex.EncodeToString([]byte(truth.value))) ||
		v.excusesSaved(row, truth) || v.excuses(undecidedWrite, v.life.hasUndecided(row)) {
		return
	}
	v.find(wrongRowsFile, "%s was %s before %d, not %s", describeRow(row), truth, commit, saved)
}

// excusesSaved tells whether a deleted-rows file may lack the value of a true version.
func (v *verdict) excusesSaved(row string, truth version) bool {
	return v.excuses(savedGarbage, v.life.isGarbage(row, truth)) ||
		v.excuses(savedDamage, !v.undamaged())
}

// hasUndecided tells whether a row has a write that a repair may commit.
func (l *life) hasUndecided(row string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(l.undecided)),
		func(p prewrite) bool { return p.row == row })
}

func isIndexEntry(row string) bool { return describeRow(row).Kind == mvcc.KeyIndex }

// judgeRowsFile demands that the saved versions are true ones, and include the held ones.
func (v *verdict) judgeRowsFile(saved, held rows, t mvcc.TS) {
	for _, row := range keysOf(saved, held) {
		for i, x := range saved[row] {
			truth := v.life.history.at(row, x.commit)
			// A fault under a good checksum looks true, unless more disks contradict it.
			looksTrue := v.falsified[row] &&
				(truth.commit != x.commit || v.countVotes(row, x) >= len(v.holders(row, truth)))
			switch {
			case x.commit <= t, isIndexEntry(row), i > 0 && saved[row][i-1].commit == x.commit:
				v.find(wrongRowsFile, "%s: %s does not belong there", describeRow(row), x)
			case v.wasCommitted(row, x):
			case x.broken && truth.commit == x.commit && v.excusesSaved(row, truth):
			case !v.excuses(savedDamage, looksTrue):
				v.find(wrongRowsFile, "%s: %s was never committed", describeRow(row), x)
			}
		}
		for _, x := range held[row] {
			got := saved.at(row, x.commit)
			if !isIndexEntry(row) && (got.commit != x.commit || got.broken) {
				v.find(wrongRowsFile, "%s (%X): %s is missing", describeRow(row), row, x)
			}
		}
	}
}

// judgePrinted compares the data loss of the preview and of the result with the deleted-rows file.
// That lacks the transactions which have only index entries left, so the model bounds their number.
func (v *verdict) judgePrinted(s screen, saved rowsFile, held rows, t mvcc.TS) {
	losses := printedDataLoss.FindAllStringSubmatch(s.stdout, -1)
	least, most := transactionsOf(t, saved.rows, held), transactionsOf(t, saved.rows, held)
	for row, versions := range v.life.history {
		if isIndexEntry(row) {
			maps.Copy(most, transactionsOf(t, rows{row: versions}))
		}
	}
	if len(losses) == 0 && len(least) > 0 {
		v.find(wrongDataLoss, "no screen counts the %d deleted commits", len(least))
	}
	for _, p := range losses {
		commits, keys, wantKeys := parseNumber(p[2]), parseNumber(p[4]), len(saved.rows)
		if len(saved.ofUsers) > 0 {
			wantKeys = len(saved.ofUsers)
		} else if p[5] == "index" {
			keys = 0
		}
		isSample := p[1] != "" && v.life.age.caps != 0
		if keys != wantKeys ||
			(commits < len(least) || commits > len(most)) && !v.excuses(sampledCommits, isSample) {
			v.find(wrongDataLoss, "%q, for %d to %d commits with %d rows", p[0], len(least),
				len(most), wantKeys)
		}
	}
}

// judgeEstimate judges the data loss of a repair by files, in which each store has counted alone.
func (v *verdict) judgeEstimate(s screen, held rows) {
	for _, p := range printedDataLoss.FindAllStringSubmatch(s.stdout, -1) {
		if p[1] == "" || p[3] == "" {
			v.find(wrongDataLoss, "%q is only an estimate", p[0])
		}
	}
	if len(held) > 0 && s.says("Data loss: none") {
		v.find(wrongDataLoss, "none, for %d rows", len(held))
	}
}

// transactionsOf returns the start_ts of the versions after t.
func transactionsOf(t mvcc.TS, sets ...rows) map[mvcc.TS]bool {
	starts := map[mvcc.TS]bool{}
	for _, set := range sets {
		for _, versions := range set {
			for _, x := range versions {
				if x.commit > t {
					starts[x.start] = true
				}
			}
		}
	}
	return starts
}

func parseNumber(text string) int {
	n, _ := strconv.Atoi(strings.ReplaceAll(text, ",", "")) // printedDataLoss has matched digits
	return n
}
