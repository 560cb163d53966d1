package rebuild

import (
	"bytes"
	"container/heap"
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// This file merges the records of several SSTs in the order of their user keys.

// cursor walks the records of one table.
type cursor struct {
	table  *table
	reader *sst.Reader
	batch  *sst.Batches
	// pos is the index of the current record in the current batch.
	pos int
}

func (c *cursor) user() []byte { return c.batch.User(c.pos) }

// next goes to the next record. It returns false at the end, and closes the table then.
func (c *cursor) next() (bool, error) {
	c.pos++
	if c.pos < c.batch.Len() {
		return true, nil
	}
	c.pos = 0
	if c.batch.Next() {
		return true, nil
	}
	err := c.batch.Err()
	c.batch.Close()
	return false, errors.Join(err, c.reader.Close())
}

// cursors is a heap of the open tables. The first cursor has the lowest user key.
type cursors []*cursor

func (c cursors) Len() int { return len(c) }
func (c cursors) Less(i, j int) bool {
	return bytes.Compare(c[i].user(), c[j].user()) < 0
}
func (c cursors) Swap(i, j int) { c[i], c[j] = c[j], c[i] }
func (c *cursors) Push(x any)   { *c = append(*c, x.(*cursor)) }
func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}

// add opens a table, if it has any record.
func (c *cursors) add(fs fsys.FS, t *table) error {
	r, err := t.open(fs)
	if err != nil {
		return err
	}
	n := &cursor{table: t, reader: r, batch: r.NewBatches(), pos: -1}
	hasRecord, err := n.next()
	if err != nil {
		return err
	}
	if hasRecord {
		heap.Push(c, n)
	}
	return nil
}

// hasKeyBefore tells whether any cursor is at a user key below the given one.
func (c cursors) hasKeyBefore(user []byte) bool {
	return len(c) > 0 && bytes.Compare(c[0].user(), user) < 0
}

// advance moves the first cursor to its next record, or removes it at the end of its table.
func (c *cursors) advance() error {
	hasRecord, err := (*c)[0].next()
	if err != nil {
		return err
	}
	if hasRecord {
		heap.Fix(c, 0)
	} else {
		heap.Pop(c)
	}
	return nil
}

// close closes the tables that are still open.
func (c *cursors) close() {
	for _, open := range *c {
		open.batch.Close()
		open.reader.Close()
	}
}
