// Package jsonlines lays out a large JSON object in lines: a header with the small members, and
// then a line for each other member, or for each item of a list. Plans and results have this form.
//
//	{"id":4,"state":"done",      the header
//	"hashes":{"2":"9f3c"},       a member
//	"regions":[                  a list
//	{"id":2},
//	{"id":6}
//	]
//	}
//
// The text is still one document for jq and encoding/json. But a writer needs memory only for some
// lines, and a reader can stop after the header, or pass over lines without parsing them.
package jsonlines

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
)

// MaxSize is the size of the largest text, in bytes: a plan for about seven million regions without
// a quorum. The tool neither reads nor writes a larger one.
const MaxSize = 16 << 30

// Writer writes objects. After an error it writes nothing, and Flush returns that error.
type Writer struct {
	out *bufio.Writer
	err error
}

// NewWriter returns a Writer. The caller must call Flush.
func NewWriter(w io.Writer) *Writer { return &Writer{out: bufio.NewWriterSize(w, 64<<10)} }

// Text writes JSON text as it is.
func (w *Writer) Text(text string) {
	if w.err == nil {
		_, w.err = w.out.WriteString(text)
	}
}

func (w *Writer) write(text []byte, err error) {
	if w.err == nil {
		w.err = err
	}
	if w.err == nil {
		_, w.err = w.out.Write(text)
	}
}

// Begin begins an object with the members of header, of which there must be one at least.
func (w *Writer) Begin(header any) {
	text, err := json.Marshal(header)
	w.write(bytes.TrimSuffix(text, []byte("}")), err)
}

// Member adds a member in one line.
func (w *Writer) Member(name string, value any) {
	w.Text(",\n\"" + name + `":`)
	w.write(json.Marshal(value))
}

// List adds a member with one line for each item. It encodes several pieces of the list at a time.
func List[T any](w *Writer, name string, items []T) {
	if len(items) == 0 {
		w.Member(name, items)
		return
	}
	const piecesAtOnce = 32
	itemsPerPiece := min(32, 1+len(items)/1024) // an item of a short list may have megabytes
	w.Text(",\n\"" + name + `":[`)
	pieces, errs := make([]bytes.Buffer, piecesAtOnce), make([]error, piecesAtOnce)
	separator := "\n"
	for batch := range slices.Chunk(items, piecesAtOnce*itemsPerPiece) {
		var wg sync.WaitGroup
		parts := slices.Collect(slices.Chunk(batch, itemsPerPiece))
		for i, part := range parts {
			wg.Go(func() { errs[i] = encodeLines(&pieces[i], part) })
		}
		wg.Wait()
		for i := range parts {
			w.Text(separator)
			w.write(pieces[i].Bytes(), errs[i])
			separator = ",\n"
		}
	}
	w.Text("\n]")
}

// encodeLines replaces the content of b by the items, with a comma and a newline between them.
func encodeLines[T any](b *bytes.Buffer, items []T) error {
	b.Reset()
	for i := range items {
		if i > 0 {
			b.WriteString(",\n")
		}
		if err := json.NewEncoder(b).Encode(&items[i]); err != nil {
			return err
		}
		b.Truncate(b.Len() - len("\n"))
	}
	return nil
}

// End ends an object.
func (w *Writer) End() { w.Text("\n}") }

// Flush ends the last line, and writes all that is buffered.
func (w *Writer) Flush() error {
	w.Text("\n")
	if w.err != nil {
		return w.err
	}
	return w.out.Flush()
}

// ReadHeader returns the header of the object in r as an object of its own, and reads no further
// line. If the text has no header, it returns the entire text.
func ReadHeader(r io.Reader) ([]byte, error) {
	in := bufio.NewReader(r)
	line, err := in.ReadBytes('\n')
	if header, ok := bytes.CutSuffix(line, []byte(",\n")); ok {
		return append(header, '}'), nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	text := bytes.NewBuffer(line)
	_, err = text.ReadFrom(in)
	return text.Bytes(), err
}
