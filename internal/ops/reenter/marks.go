package reenter

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// A mark stands for a row, or for a value of a key. Two transactions with a common mark depend on
// their order. It is a hash, and a collision only makes them seem so.
type mark uint64

var markSeed = maphash.MakeSeed()

// rowMarks returns the marks of the row. DDL can give a row another key, and a table another name.
// So the first mark follows the key, and the second one the name.
func (c *change) rowMarks() [2]mark {
	return [2]mark{mark(maphash.String(markSeed, c.key)),
		mark(maphash.Comparable(markSeed, [2]string{c.table, c.handle}))}
}

// taken returns a mark for each of some sets in which the change gives the row new values.
func (c *change) taken(sets []columnSet) []mark { return c.form.newValues(sets, c.To, c.From) }

// touched also has the marks of the values that the row gives up.
func (c *change) touched(sets []columnSet) []mark {
	return append(c.taken(sets), c.form.newValues(sets, c.From, c.To)...)
}

// computedMarks returns a mark for each computed key that the change can affect. Any two rows may
// have the same value there.
func (c *change) computedMarks() (marks []mark) {
	for _, set := range c.form.computed {
		if !c.isUpdate() || c.form.differsIn(c.From, c.To, set.columns) {
			marks = append(marks, mark(maphash.String(markSeed, set.scope)))
		}
	}
	return marks
}

func (f *form) newValues(sets []columnSet, r, other rowsql.Row) (marks []mark) {
	for _, set := range sets {
		if f.IsNew(r, other, set.columns) {
			marks = append(marks, f.valueMark(set, r))
		}
	}
	return marks
}

func (f *form) differsIn(a, b rowsql.Row, columns []int) bool {
	return slices.ContainsFunc(columns, func(i int) bool { return f.Differs(a, b, i) })
}

// valueMark returns the mark for the values of a row.
func (f *form) valueMark(set columnSet, r rowsql.Row) mark {
	var h maphash.Hash
	h.SetSeed(markSeed)
	h.WriteString(set.scope)
	for _, i := range set.columns {
		data := r.Values[i].Data
		if c := f.Columns[i]; c.IsText() {
			data = bytes.TrimRight(data, " ")
			if !strings.HasSuffix(c.Type.Collate, "_bin") {
				data = bytes.Map(foldLetter, norm.NFD.Bytes(data))
			}
		}
		h.WriteByte(0)
		h.Write(data)
	}
	return mark(h.Sum64())
}

// foldLetter ignores case and accents, as most collations do.
func foldLetter(r rune) rune {
	if unicode.Is(unicode.Mn, r) {
		return -1
	}
	return unicode.ToLower(r)
}
