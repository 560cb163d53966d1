package sst

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Gap is a data block that cannot be read. Its records have user keys from After to Last, both
// included, because a user key may be in two blocks. After is nil for the first block of a table.
// Last is nil if the end of the table is missing.
type Gap struct {
	After, Last []byte
	Err         error
}

// trySkipBlock reports block i, which has failed with err, to ReaderOptions.Skip as a gap. It
// returns false, and reports nothing, if there is no Skip or if err does not mean that the block is
// unreadable.
func (r *Reader) trySkipBlock(i int, err error) bool {
	r.noteDamage(err)
	if r.o.Skip == nil || !errs.Unreadable(err) {
		return false
	}
	g := Gap{Last: bytes.Clone(r.form.user(r.index[i].sep)), Err: err}
	if i > 0 {
		g.After = bytes.Clone(r.form.user(r.index[i-1].sep))
	}
	r.o.Skip(g)
	return true
}

// noteDamage passes err to ReaderOptions.OnDamage, if it means that a block is unreadable.
func (r *Reader) noteDamage(err error) {
	if r.o.OnDamage != nil && errs.Unreadable(err) {
		r.o.OnDamage(err)
	}
}

// newLostReader returns an empty reader in place of a table that cannot be opened, and reports all
// of it as a gap.
func newLostReader(path string, o ReaderOptions, err error) *Reader {
	o.Skip(Gap{Err: err})
	return &Reader{path: path, o: o, props: &Properties{}}
}
