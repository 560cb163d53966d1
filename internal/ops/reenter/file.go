package reenter

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// line is one version of a key. internal/repair/deletedrows/line.go has the format.
type line struct {
	start, commit mvcc.TS
	table, key    string
	isDelete      bool
	// row and before do not exist if the file has no columns. before is null for a new row.
	row, before gjson.Result
	// value and beforeValue are the stored bytes of the two, in hex.
	value, beforeValue string
	// lacksRows: the transaction is known to be missing more than index entries.
	lacksRows bool

	// These are parts of the key. keyspace is "" outside of one.
	kind, keyspace, metaKey string
	tableID                 int64

	end gjson.Result // only in the last line
}

// parseLine returns false if text is no line of a deleted-rows file. text must be valid JSON.
func parseLine(text string) (l line, ok bool) {
	var isPartial, lacksOnlyIndexes bool
	var start, commit, change string
	gjson.Parse(text).ForEach(func(name, v gjson.Result) bool {
		switch name.Str {
		case "commit_ts":
			commit = v.Str
		case "transaction":
			start = v.Str
		case "table":
			l.table = v.Str
		case "change":
			change = v.Str
		case "row":
			l.row = v
		case "before":
			l.before = v
		case "value":
			l.value = v.Str
		case "before_value":
			l.beforeValue = v.Str
		case "key":
			l.key = v.Str
		case "key_decoded":
			v.ForEach(l.setKeyPart)
		case "partial":
			isPartial = v.Bool()
		case "only_indexes_missing":
			lacksOnlyIndexes = v.Bool()
		case "end":
			l.end = v
		}
		return true
	})
	l.isDelete, l.lacksRows = change == "delete", isPartial && !lacksOnlyIndexes
	startTS, startErr := strconv.ParseUint(start, 10, 64)
	commitTS, commitErr := strconv.ParseUint(commit, 10, 64)
	l.start, l.commit = mvcc.TS(startTS), mvcc.TS(commitTS)
	return l, startErr == nil && commitErr == nil && l.kind != "" && (l.isDelete || change == "put")
}

func (l *line) setKeyPart(name, v gjson.Result) bool {
	switch name.Str {
	case "kind":
		l.kind = v.Str
	case "keyspace_id":
		l.keyspace = v.Raw
	case "meta_key":
		l.metaKey = v.Str
	case "table_id":
		l.tableID = v.Int()
	}
	return true
}

// isInsert tells whether the key had no row before.
func (l *line) isInsert() bool { return l.before.Raw == "null" && !l.isDelete }

// isSchemaStep tells whether the key is the one that each step of a DDL job writes.
func (l *line) isSchemaStep() bool { return strings.HasPrefix(l.metaKey, "Diff:") }

// checkColumns fails unless the line has the row before and after its change.
func (l *line) checkColumns() error {
	hasBefore := l.before.IsObject() || l.before.Raw == "null"
	if hasBefore && l.row.IsObject() != l.isDelete {
		return nil
	}
	return mismatchf("a row of %s is unreadable, or matches no schema: key %s", l.table, l.key)
}

// closing is the field end of the last line.
type closing struct {
	to     mvcc.TS
	doubts []deletedrows.Doubt
}

// extent is the place of some lines in the file.
type extent struct{ offset, length int64 }

// file is an open deleted-rows file.
type file struct {
	vfs.File
	fs   fsys.FS
	path string
	size int64
	// mayLackEnd: the operator has accepted noEnd.
	mayLackEnd bool
}

func openFile(o Options) (*file, error) {
	fs, path := o.FS, o.File
	st, err := fs.Stat(path)
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	if !st.Mode().IsRegular() { // it is read several times
		return nil, usagef("%s is not a regular file: pass the deleted-rows file", path)
	}
	f := &file{fs: fs, path: path, size: st.Size(), mayLackEnd: o.accepts(noEnd)}
	if strings.HasSuffix(path, deletedrows.UndoneSuffix) {
		return nil, f.refuseUndone()
	}
	f.File, err = fs.Open(path)
	return f, errs.IO("open", path, err)
}

// refuseUndone is for a file that undo has renamed, and has marked with one more line.
func (f *file) refuseUndone() error {
	return &errs.Error{Class: errs.ErrProblems, Op: "use", Path: f.path,
		Reason: "undo has marked it, or it continues after its closing record",
		Advice: hint.Words("after undo, the cluster has these rows: do not enter them")}
}

func (f *file) refuse(reason string) error {
	return &errs.Error{Class: errs.ErrProblems, Op: "use", Path: f.path, Reason: reason,
		Advice: hint.Words("pass the file as the tool has written it. To select transactions, " +
			"use --include or --exclude")}
}

// scan calls use for each line, and fails if the file is seen to be incomplete. So the caller
// must not act on a line before scan has returned. All bytes also go to copyTo.
func (f *file) scan(copyTo io.Writer, use func(*line, extent) error) (closing, error) {
	defer progress.Begin(f.fs, "reading the deleted-rows file").Reads(f.size).End()
	var last line
	var number, count, offset int64
	err := f.eachText(extent{0, f.size}, copyTo, func(text string) error {
		at := extent{offset, int64(len(text))}
		offset, number = offset+at.length, number+1
		text, isBlank := trimLine(text)
		switch {
		case isBlank:
			return nil
		case last.end.Exists():
			return f.refuseUndone()
		case hasTooManyValues(text):
			return f.refuse(fmt.Sprint("line ", number,
				" has too many fields, or is nested too deeply"))
		}
		var ok bool
		if gjson.Valid(text) {
			last, ok = parseLine(text)
		}
		if !ok && count == 0 {
			return f.refuse(fmt.Sprint("line ", number, " is damaged, or the file is compressed, "+
				"not in UTF-8, or no deleted-rows file"))
		} else if !ok {
			return f.refuse(fmt.Sprint("line ", number, " is damaged"))
		}
		count++
		return use(&last, at)
	})
	switch {
	case err != nil:
		return closing{}, err
	case count == 0:
		return closing{}, f.refuse("it is empty")
	case last.end.IsObject():
		return f.parseClosing(last.end, count)
	case !f.mayLackEnd:
		return closing{}, f.refuseWithoutEnd()
	}
	return closing{doubts: []deletedrows.Doubt{noEnd}}, nil
}

// trimLine removes a byte order mark, which an editor may have added, as it may a blank line.
func trimLine(text string) (_ string, isBlank bool) {
	trimmed := strings.TrimPrefix(text, "\uFEFF")
	return trimmed, text != "" && strings.TrimSpace(trimmed) == ""
}

func (f *file) parseClosing(end gjson.Result, lines int64) (c closing, _ error) {
	if want := end.Get("lines"); want.Int() != lines {
		return c, f.refuse("it is incomplete or edited: it has " + strconv.FormatInt(lines, 10) +
			" of " + strconv.FormatInt(want.Int(), 10) + " lines")
	}
	c.to = mvcc.TS(end.Get("to_ts").Uint())
	for _, doubt := range end.Get("doubts").Array() {
		c.doubts = append(c.doubts, doubt.String())
	}
	return c, nil
}

// eachLine calls use for the lines at a place that scan has reported.
func (f *file) eachLine(at extent, use func(*line) error) error {
	return f.eachText(at, io.Discard, func(text string) error {
		text, isBlank := trimLine(text)
		if isBlank {
			return nil
		}
		l, ok := parseLine(text)
		if !ok {
			return f.refuse("it has changed while it was read")
		}
		return use(&l)
	})
}

// The limits of a line. TiDB allows a row of 120 MiB, which a line has up to four times in hex.
// It allows 4,096 columns, of which a line has each twice, and perhaps as an object.
const (
	maxLineBytes  = 1 << 30
	maxLineValues = 20_000
)

// eachText calls use for each line at a place, with its line feed. All bytes also go to copyTo. A
// line that exceeds the buffer takes memory only once its end is found. At a zero byte, which JSON
// cannot have, use gets "" in place of such a line, and must fail.
func (f *file) eachText(at extent, copyTo io.Writer, use func(string) error) error {
	in := bufio.NewReaderSize(io.TeeReader(io.NewSectionReader(f, at.offset, at.length), copyTo),
		int(min(at.length, 256<<10)))
	for start, end := at.offset, at.offset+at.length; start < end; {
		part, err := in.ReadSlice('\n')
		length := int64(len(part))
		for err == bufio.ErrBufferFull && bytes.IndexByte(part, 0) < 0 {
			part, err = in.ReadSlice('\n')
			if length += int64(len(part)); length > maxLineBytes {
				return f.refuse(fmt.Sprint("the line at byte ", start, " is longer than 1 GiB"))
			}
		}
		var text strings.Builder
		switch {
		case err == io.EOF && start+length < end:
			return errs.IO("read", f.path, io.ErrUnexpectedEOF)
		case err == bufio.ErrBufferFull:
			return use("")
		case err != nil && err != io.EOF:
			return errs.IO("read", f.path, err)
		case length == int64(len(part)):
			text.Write(part)
		default:
			text.Grow(int(length))
			_, err := io.CopyN(&text, io.NewSectionReader(f, start, length), length)
			if err != nil {
				return errs.IO("read", f.path, err)
			}
		}
		if err := use(text.String()); err != nil {
			return err
		}
		start += length
	}
	return nil
}

// hasTooManyValues bounds the fields and the depth of a line, before a recursive parser sees it.
func hasTooManyValues(text string) bool {
	if len(text) <= maxLineValues {
		return false
	}
	values, inString := 0, false
	for i := 0; i < len(text) && values <= maxLineValues; i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++
		case !inString && (c == ',' || c == '{' || c == '['):
			values++
		}
	}
	return values > maxLineValues
}

// isIn tells whether the table of a line belongs to one of the databases.
func (l *line) isIn(databases ...string) bool {
	for _, db := range databases {
		if rest, ok := strings.CutPrefix(l.table, db); ok && strings.HasPrefix(rest, ".") {
			return true
		}
	}
	return false
}
