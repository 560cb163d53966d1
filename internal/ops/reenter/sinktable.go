package reenter

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// sinkTable returns one table of a sink to T.
//
// The sink can have any version of a row, and a key can move from one row to another. So each row
// that equals a version in the file is deleted first, which also frees its unique values. Then the
// rows of T are inserted. A row that equals no version is never overwritten: it is older than the
// file, or somebody has written it directly to the sink.
type sinkTable struct {
	*table
	reverter *reverter
	// isBehind: the checkpoint is before T, so the changefeed will write each row that is older.
	isBehind bool
	counts   RevertedTable

	// hasOthers: a row has not matched, but may still equal a version of a later batch.
	hasOthers bool
	// isMatched: the sink is in one of the states that the current key of the file has had.
	isMatched bool
	// missing is the first row that has existed all the time, and that the sink does not have.
	missing row
}

// version is a state of a key of the file. row is nil while the key has no row.
type version struct {
	row
	// isAtT marks the last version of each key.
	isAtT bool
}

// A batch of versions is full at so many rows, or at requestBytes.
const batchRows = 500

// eachBatch calls use for the versions of the table, or only for those of T.
func (t *sinkTable) eachBatch(onlyAtT bool, use func([]version) error) error {
	var batch []version
	var size int
	add := func(object gjson.Result, isAtT bool) error {
		r, err := t.bind(object)
		if i := slices.Index(r, value{}); err == nil && i >= 0 {
			err = mismatchf("only the sink has the column %s of %s", t.columns[i].name, t.name)
		}
		batch, size = append(batch, version{r, isAtT}), size+len(object.Raw)
		if err == nil && (len(batch) >= batchRows || size >= requestBytes) {
			err, batch, size = use(batch), nil, 0
		}
		return err
	}
	var last *line
	for _, at := range t.reverter.places[t.name] {
		err := t.reverter.file.eachLine(at, func(l *line) error {
			err := l.checkColumns()
			if err == nil && last != nil && last.key != l.key {
				err = add(last.before, true)
			}
			last = l
			if err != nil || onlyAtT {
				return err
			}
			return add(l.row, false)
		})
		if err != nil {
			return err
		}
	}
	if err := add(last.before, true); err != nil {
		return err
	}
	return use(batch)
}

func rowsOf(batch []version) (rows []row) {
	for _, v := range batch {
		if v.row != nil {
			rows = append(rows, v.row)
		}
	}
	return rows
}

// fetch returns and locks the sink's rows with the keys of some rows.
func (t *sinkTable) fetch(rows []row) ([]row, error) {
	return t.reverter.session.fetch(t.table, " FOR UPDATE", rows...)
}

func (t *sinkTable) revertRows() error {
	if err := t.eachBatch(false, t.deleteVersions); err != nil {
		return err
	}
	if !t.isBehind && t.hasOthers {
		if err := t.eachBatch(false, t.refuseOthers); err != nil {
			return err
		}
	}
	if !t.isBehind && t.missing != nil {
		return t.refuse(t.missing, "is missing, although the cluster has never deleted it")
	}
	if err := t.eachBatch(true, t.insert); err != nil || t.counts.Displaced == 0 {
		return err
	}
	return t.eachBatch(true, t.checkPresent)
}

// deleteVersions deletes the rows of the sink that equal a version.
func (t *sinkTable) deleteVersions(batch []version) error {
	found, err := t.fetch(rowsOf(batch))
	if err != nil {
		return err
	}
	isKnown := make(map[string]bool, len(found)) // has each row of the sink
	for _, r := range found {
		isKnown[t.identity(r, t.all)] = false
	}
	var known []row
	for _, v := range batch {
		t.isMatched = t.isMatched || v.row == nil
		if v.row != nil && len(known) < len(found) {
			id := t.identity(v.row, t.all)
			if wasKnown, isInSink := isKnown[id]; isInSink && !wasKnown {
				known, isKnown[id], t.isMatched = append(known, v.row), true, true
			}
		}
		if v.isAtT {
			if !t.isMatched && t.missing == nil {
				t.missing = v.row
			}
			t.isMatched, t.counts.Rows = false, t.counts.Rows+1
		}
	}
	t.hasOthers = t.hasOthers || len(known) < len(found)
	if len(known) == 0 {
		return nil
	}
	where, err := t.whereKeyIn(known...)
	if err == nil {
		_, err = t.reverter.session.exec("DELETE FROM " + t.quoted + where)
	}
	return err
}

// refuseOthers fails if deleteVersions has left a row under the key of a version.
func (t *sinkTable) refuseOthers(batch []version) error {
	rows := rowsOf(batch)
	found, err := t.fetch(rows)
	if err != nil || len(found) == 0 {
		return err
	}
	distance := func(r row) int { // the key counts first
		return len(t.differences(r, found[0], t.key))*len(t.all) +
			len(t.differences(r, found[0], t.all))
	}
	nearest := slices.MinFunc(rows,
		func(a, b row) int { return cmp.Compare(distance(a), distance(b)) })
	return t.refuse(nearest, "equals no version in the file: it differs in "+
		strings.Join(t.differences(nearest, found[0], t.all), ", "))
}

func (t *sinkTable) refuse(r row, problem string) error {
	advice := hint.Words("no row was changed. Copy the sink before you reload it: " + sinksRunbook)
	if t.reverter.Checkpoint == 0 {
		advice = hint.Say("%s. If the checkpoint of its changefeed is before T, add "+
			"`--checkpoint TSO` instead", advice)
	}
	return &errs.Error{Class: errs.ErrProblems, Op: opRevert, Advice: advice,
		Reason: "the sink has changes of its own: the row " + t.describeKey(r) + " of " + t.name +
			" " + problem}
}

// insert writes rows of T.
func (t *sinkTable) insert(batch []version) error {
	rows, verb := rowsOf(batch), "INSERT"
	if t.isBehind {
		// An outdated row can still hold a unique value. That row has changed between the
		// checkpoint and T, so the changefeed writes it again.
		verb = "REPLACE"
	}
	if t.isBehind && t.hasOthers {
		outdated, err := t.fetch(rows)
		if err != nil {
			return err
		}
		isTaken := map[string]bool{}
		for _, r := range outdated {
			isTaken[t.identity(r, t.key)] = true
		}
		before := len(rows)
		rows = slices.DeleteFunc(rows, func(r row) bool { return isTaken[t.identity(r, t.key)] })
		t.counts.Outdated += int64(before - len(rows))
	}
	if len(rows) == 0 {
		return nil
	}
	tuples := make([]string, len(rows))
	for i, r := range rows {
		var err error
		if tuples[i], err = t.tuple(r, t.all); err != nil {
			return err
		}
	}
	written, err := t.reverter.session.exec(verb + " INTO " + t.quoted + " (" +
		t.columnList(t.all) + ") VALUES " + strings.Join(tuples, ", "))
	if isRejection(err) {
		return mismatchf("%s rejects a row of T. Its unique keys or its types differ from "+
			"those of the cluster, or it has other rows: %v", t.name, err)
	} else if err == nil {
		t.counts.Displaced += written[0] - int64(len(rows))
	}
	return err
}

// checkPresent fails if the rows of T have displaced each other.
func (t *sinkTable) checkPresent(batch []version) error {
	rows := rowsOf(batch)
	found, err := t.fetch(rows)
	if err == nil && len(found) != len(rows) {
		return mismatchf("%s does not keep all rows of T: its unique keys or their types differ "+
			"from those of the cluster", t.name)
	}
	return err
}
