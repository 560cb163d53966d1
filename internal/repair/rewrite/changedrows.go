package rewrite

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/scan"
)

// RowFile is a file that can hold versions or long values of rows: an SST of the write or the
// default column family, or a blob file.
type RowFile struct {
	Number uint64
	IsBlob bool
	Size   int64
	// keys are its bounds in the MANIFEST.
	keys scan.Span
}

// listRowFiles returns these files of a store, sorted by their first keys.
func listRowFiles(s *scan.Store) (files []RowFile) {
	for _, cf := range []string{scan.CFWrite, scan.CFDefault} {
		for _, f := range s.DB.CF(cf).Files() {
			files = append(files, RowFile{Number: f.Number, Size: int64(f.Size), keys: keysOf(f)})
		}
	}
	if s.Titan != nil {
		for _, f := range s.Titan.Manifest().Sorted() {
			keys := scan.SpanOf(nil, nil) // an old Titan has noted no bounds
			if len(f.Largest) > 0 {
				keys = scan.Span{Start: f.Smallest, End: append(slices.Clip(f.Largest), 0)}
			}
			files = append(files, RowFile{f.Number, true, int64(f.Size), keys})
		}
	}
	slices.SortStableFunc(files,
		func(a, b RowFile) int { return bytes.Compare(a.keys.Start, b.keys.Start) })
	return files
}

// changedRows finds the files that can hold a record of a changed row, without reading them. A row
// is a database key without a timestamp.
//
// There can be billions of rows. But of those that lie between the first keys of two files, the
// lowest one reaches each file that the others do. So it keeps only that one.
type changedRows struct {
	files []RowFile // a result of listRowFiles
	// lowest[n] is the lowest row at or before which exactly n files begin.
	lowest map[int][]byte
	// recent is lowest[begun], for the last row that was added.
	recent []byte
	begun  int
}

func newChangedRows(files []RowFile) *changedRows {
	return &changedRows{files: files, lowest: map[int][]byte{}}
}

// add is fastest if the rows ascend.
func (c *changedRows) add(row []byte) {
	beginsAfter := func(i int) bool {
		start := c.files[i].keys.Start
		return bytes.Compare(start[:min(len(start), len(row))], row) > 0
	}
	if c.recent != nil && bytes.Compare(row, c.recent) >= 0 &&
		(c.begun == len(c.files) || beginsAfter(c.begun)) {
		return
	}
	c.begun = sort.Search(len(c.files), beginsAfter)
	if known := c.lowest[c.begun]; known == nil || bytes.Compare(row, known) < 0 {
		c.lowest[c.begun] = bytes.Clone(row)
	}
	c.recent = c.lowest[c.begun]
}

func (c *changedRows) merge(o *changedRows) {
	for _, row := range o.lowest {
		c.add(row)
	}
}

// listFiles returns the files whose bounds include a changed row.
func (c *changedRows) listFiles() (reached []RowFile) {
	var next []byte // the lowest row that is not before the current file
	for i, f := range slices.Backward(c.files) {
		if row := c.lowest[i+1]; row != nil {
			next = row
		}
		if next != nil && bytes.Compare(next, f.keys.End) < 0 {
			reached = append(reached, f)
		}
	}
	return reached
}
