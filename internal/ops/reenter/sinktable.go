package reenter

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// sinkTable returns one table of a sink to T.
//
// The sink can have any version of a row, and a key can move from one row to another. So each row
// that equals a version in the file is moved: it is deleted first, which also frees its unique
// values. Then the rows of T are inserted. A row that equals no version is never overwritten: it is
// older than the file, or somebody has written it directly to the sink.
type sinkTable struct {
	name     string
	reverter *reverter
	// form is set by the first row.
	form *form
	// isBehind: the checkpoint is before T, so the changefeed will write each row that is older.
	isBehind bool
	counts   RevertedTable

	// hasOthers: a row has not matched, but may still equal a version of a later batch.
	hasOthers bool
	// isMatched: the sink is in one of the states that the current key of the file has had.
	isMatched bool
	// missing is the first row that has existed all the time, and that the sink does not have.
	missing rowsql.Row
}

// version is a state of a key of the file.
type version struct {
	rowsql.Row
	// isAtT marks the last version of each key.
	isAtT bool
}

// eachBatch calls use for the versions of the table, or only for those of T.
func (t *sinkTable) eachBatch(onlyAtT bool, use func([]version) error) error {
	var batch []version
	var size int
	add := func(r rowsql.Row, isAtT bool) (err error) {
		batch = append(batch, version{r, isAtT})
		for _, v := range r.Values {
			size += len(v.Data)
		}
		if len(batch) >= rowsql.MaxRows || size >= requestBytes/4 {
			err, batch, size = use(batch), nil, 0
		}
		return err
	}
	var key string
	var earliest rowsql.Row // of that key so far
	for _, at := range t.reverter.places[t.name] {
		err := t.reverter.file.eachLine(at, func(l *line) error {
			c, err := t.decode(l)
			if err == nil && key != "" && key != l.key {
				err = add(earliest, true)
			}
			key, earliest = l.key, c.From
			if err != nil || onlyAtT {
				return err
			}
			return add(c.To, false)
		})
		if err != nil {
			return err
		}
	}
	if err := add(earliest, true); err != nil {
		return err
	}
	return use(batch)
}

func (t *sinkTable) decode(l *line) (rowsql.Change, error) {
	f, c, err := t.reverter.catalog.decode(l)
	if err != nil || f == nil {
		return c, err
	}
	t.form = f
	if f.added != nil {
		return c, mismatchf("only the sink has the column %s of %s", f.added[0].Name, t.name)
	}
	return c, nil
}

func rowsOf(batch []version) (rows []rowsql.Row) {
	for _, v := range batch {
		if v.Exists() {
			rows = append(rows, v.Row)
		}
	}
	return rows
}

// findKeys locks the sink's rows with the keys of some rows. For each, it returns the position of
// the first of those with its key.
func (t *sinkTable) findKeys(rows []rowsql.Row) ([]int, error) {
	return t.reverter.catalog.findMatches(t.form, rows, nil, forUpdate)
}

const forUpdate = " FOR UPDATE"

func (t *sinkTable) revertRows() error {
	if err := t.eachBatch(false, t.deleteVersions); err != nil {
		return err
	}
	if !t.isBehind && t.hasOthers {
		if err := t.eachBatch(false, t.refuseOthers); err != nil {
			return err
		}
	}
	if !t.isBehind && t.missing.Exists() {
		return t.refuse(t.missing, "is missing, although the cluster has never deleted it")
	}
	if err := t.eachBatch(true, t.insert); err != nil || t.counts.Displaced == 0 {
		return err
	}
	return t.eachBatch(true, t.checkPresent)
}

// deleteVersions deletes the rows of the sink that equal a version.
func (t *sinkTable) deleteVersions(batch []version) (err error) {
	var matches []int
	if rows := rowsOf(batch); rows != nil {
		matches, err = t.reverter.catalog.findMatches(t.form, rows, t.form.Writable, forUpdate)
	}
	if err != nil {
		return err
	}
	t.hasOthers = t.hasOthers || slices.Contains(matches, -1)
	r, position := newRequest(t.reverter.catalog.session), 0 // in rows
	for _, v := range batch {
		if v.Exists() && slices.Contains(matches, position) {
			r.add(t.form, t.form.Delete(rowsql.Change{From: v.Row}, ""), v.Row, nil)
			t.isMatched = true
		}
		if v.Exists() {
			position++
		} else {
			t.isMatched = true
		}
		if v.isAtT {
			if !t.isMatched && !t.missing.Exists() {
				t.missing = v.Row
			}
			t.isMatched, t.counts.Rows = false, t.counts.Rows+1
		}
	}
	return r.send()
}

// refuseOthers fails if deleteVersions has left a row under the key of a version.
func (t *sinkTable) refuseOthers(batch []version) error {
	rows := rowsOf(batch)
	found, err := t.findKeys(rows)
	if err != nil || len(found) == 0 {
		return err
	}
	other := rows[found[0]]
	var fewest []string // the differences from the nearest version
	for _, r := range rows {
		if t.form.differsIn(r, other, t.form.Key) {
			continue
		}
		columns, _, err := t.reverter.catalog.findDifferences(t.form, r, t.form.Writable)
		if err != nil {
			return err
		} else if fewest == nil || len(columns) < len(fewest) {
			fewest = columns
		}
	}
	return t.refuse(other,
		"equals no version in the file: it differs in "+strings.Join(fewest, ", "))
}

func (t *sinkTable) refuse(r rowsql.Row, problem string) error {
	advice := hint.Words("no row was changed. Copy the sink before you reload it: " + sinksRunbook)
	if t.reverter.Checkpoint == 0 {
		advice = hint.Say("%s. If the checkpoint of its changefeed is before T, add "+
			"`--checkpoint TSO` instead", advice)
	}
	return &errs.Error{Class: errs.ErrProblems, Op: opRevert, Advice: advice,
		Reason: "the sink has changes of its own: the row " + t.form.describeKey(r) + " of " +
			t.name + " " + problem}
}

// insert writes rows of T.
func (t *sinkTable) insert(batch []version) (err error) {
	rows := rowsOf(batch)
	var outdated []int
	if t.isBehind && t.hasOthers {
		if outdated, err = t.findKeys(rows); err != nil {
			return err
		}
	}
	r := newRequest(t.reverter.catalog.session)
	// An outdated row can still hold a unique value. That row has changed between the checkpoint
	// and T, so the changefeed writes it again.
	r.replaces = t.isBehind
	for i, row := range rows {
		if slices.Contains(outdated, i) {
			continue
		}
		s := t.form.Insert(rowsql.Change{To: row})
		if r.replaces {
			s.Head = strings.Replace(s.Head, "INSERT", "REPLACE", 1)
		}
		r.add(t.form, s, row, t.form.Writable)
	}
	if err = r.send(); isRejection(err) || err == errNoRow {
		return mismatchf("%s rejects a row of T. Its unique keys or its types differ from "+
			"those of the cluster, or it has other rows: %v", t.name, err)
	}
	t.counts.Outdated += int64(len(outdated))
	t.counts.Displaced += r.surplus
	return err
}

// checkPresent fails if the rows of T have displaced each other.
func (t *sinkTable) checkPresent(batch []version) error {
	rows := rowsOf(batch)
	found, err := t.findKeys(rows)
	if err == nil && len(found) != len(rows) {
		return mismatchf("%s does not keep all rows of T: its unique keys or their types differ "+
			"from those of the cluster", t.name)
	}
	return err
}
