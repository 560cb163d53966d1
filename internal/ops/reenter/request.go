package reenter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// A request is full at so many statements, or bytes. Servers accept 4 MiB by default, or more.
const requestStatements, requestBytes = 1000, 512 << 10

// request collects the statements of one SQL transaction, and sends many at once. Each must match
// all its rows.
type request struct {
	*session
	// replaces lets a statement count more rows, as REPLACE does. surplus is their sum.
	replaces bool
	surplus  int64

	// batch has statements of the setting batchSetting.
	batch        rowsql.Batch
	batchSetting setting
	// texts wait for send, each with the number of its rows; anyRows for a SET. They leave the
	// session with lastSetting.
	texts       []string
	wants       []int64
	size        int
	lastSetting setting
	// err is the first error. After it, nothing is sent.
	err error
}

const anyRows = -1

// errNoRow is the error of an update or a delete whose row is not as the file has it.
const errNoRow = mismatch("no row matches")

func newRequest(s *session) *request {
	r := &request{session: s}
	r.batch.Emit = func(sql string, rows []rowsql.Statement) { r.queue(sql, int64(len(rows))) }
	return r
}

// add collects a statement that writes some columns of a row. A DELETE writes none.
func (r *request) add(f *form, s rowsql.Statement, row rowsql.Row, written []int) {
	want := strictIn(f.Zone)
	for _, i := range written {
		if c := f.Columns[i]; row.Has(c, tidb.OpaqueJSON) && r.err == nil {
			r.err = mismatchf("the JSON of column %s has a value that no SQL can make", c.Name)
		} else if row.Has(c, tidb.NoMember) {
			want.isLenient, s.IsAlone = true, true
		}
	}
	if want != r.batchSetting {
		r.batch.Flush()
		r.batchSetting = want
	}
	r.batch.Add(s)
	if want.isLenient { // this changes nothing, and matches only if the values are right
		written = slices.DeleteFunc(slices.Clone(written), func(i int) bool {
			return f.Columns[i].OnUpdateNow() || slices.Contains(f.of.amounts, f.Columns[i])
		})
		s = f.Update(rowsql.Change{From: row}, f.Assign(row, written[:1]), f.Holds(row, written))
		s.IsAlone = true
		r.batch.Add(s)
	}
}

// endStep makes all statements so far run before the next one.
func (r *request) endStep() { r.batch.Flush() }

func (r *request) queue(sql string, rows int64) {
	if r.size+len(sql) > requestBytes || len(r.texts) >= requestStatements {
		r.sendQueued()
	}
	if r.err == nil {
		r.err = r.checkLength(sql)
	}
	if len(r.texts) == 0 {
		r.lastSetting = r.setting
	}
	if r.lastSetting != r.batchSetting {
		r.lastSetting = r.batchSetting
		r.texts, r.wants = append(r.texts, r.lastSetting.statement()), append(r.wants, anyRows)
	}
	r.texts, r.wants, r.size = append(r.texts, sql), append(r.wants, rows), r.size+len(sql)
}

// send runs all collected statements, and returns the first error of the request.
func (r *request) send() error {
	r.batch.Flush()
	r.sendQueued()
	return r.err
}

func (r *request) sendQueued() {
	if r.err == nil && len(r.texts) > 0 {
		r.err = r.run()
	}
	r.texts, r.wants, r.size = r.texts[:0], r.wants[:0], 0
}

func (r *request) run() error {
	matched, err := r.exec(strings.Join(r.texts, "; "))
	if err != nil {
		r.setting = setting{}
		return err
	}
	r.setting = r.lastSetting
	if len(matched) != len(r.wants) {
		return fmt.Errorf("the server has answered %d of %d statements", len(matched), len(r.wants))
	}
	for i, want := range r.wants {
		switch {
		case want == anyRows || matched[i] == want:
		case matched[i] < want:
			return errNoRow
		case r.replaces:
			r.surplus += matched[i] - want
		default:
			return mismatchf("the server has written %d rows instead of %d", matched[i], want)
		}
	}
	return nil
}
