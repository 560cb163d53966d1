package console

import (
	"bufio"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
)

// WriterFunc is an io.Writer that takes all bytes or fails.
type WriterFunc func([]byte) error

func (f WriterFunc) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return len(p), f(p)
}

// Record also writes to w all that the run prints from now on, except the progress.
func (a *App) Record(w io.Writer) {
	for _, to := range []*io.Writer{&a.Stdout, &a.Stderr} {
		if t, ok := (*to).(talker); ok {
			t.copied = w
			*to = t
		}
	}
}

// whole returns an error if the run was interrupted: later file operations failed, and the output
// would be incomplete.
func (a *App) whole() error {
	if a.pulse.Refused() {
		return a.interrupted()
	}
	return nil
}

// Advised is a document of --json that has next steps. Spell replaces each of them.
type Advised interface{ Spell(advice.Speller) }

// PrintJSON prints the one document of --json.
func (a *App) PrintJSON(v any) error {
	if err := a.whole(); err != nil {
		return err
	}
	if d, ok := v.(Advised); ok && len(a.Hosts.carried()) > 0 {
		d.Spell(a.Spell)
	}
	e := json.NewEncoder(a.Stdout)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return base.IO("write", "the output", e.Encode(v))
}

// JSONEach prints the elements of a JSON array one at a time, because all of them may not fit in
// memory. open is written before the first element: the bracket, and what encloses the array.
func JSONEach[T any](out *bufio.Writer, open string) func(*T) error {
	sep := open
	return func(e *T) error {
		b, err := json.Marshal(e)
		if err != nil {
			return err
		}
		if _, err := out.WriteString(sep); err != nil {
			return err
		}
		sep = ",\n"
		_, err = out.Write(b)
		return err
	}
}

// LinesShown bounds a long list in the text of a command; --json has all of it.
const LinesShown = 10

const (
	// plainWidth is the width of the text on the page.
	plainWidth         = 100
	minWidth, maxWidth = 60, 200
)

// Width is the number of columns for a text on standard output.
func (a *App) Width() int {
	if a.OutColumns == nil || a.OutColumns() == 0 {
		return plainWidth
	}
	return min(max(a.OutColumns(), minWidth), maxWidth)
}

// Format returns the format of standard output. Only a terminal gets wrapped lines, so that grep
// finds a whole sentence in a pipe or a file.
func (a *App) Format() Format {
	terminal, width := a.OutColumns != nil && a.OutColumns() > 0, 0
	if terminal {
		width = a.Width()
	}
	return Format{Width: width, Terminal: terminal, Colors: terminal && a.Colors,
		Verbose: a.Verbose, Fit: a.Fit, Spell: a.Spell}
}

// OutputDoc prints v with --json, else the document.
func (a *App) OutputDoc(v any, d *Doc) error {
	if a.JSON {
		return a.PrintJSON(v)
	}
	return a.PrintDoc(d)
}

// PrintDoc prints a result on standard output.
func (a *App) PrintDoc(d *Doc) error {
	if err := a.whole(); err != nil {
		return err
	}
	if next := d.next(); next != nil {
		a.Next = next
	}
	return base.IO("write", "the output", putDoc(a.Stdout, d, a.Format()))
}

// ShowDoc prints a preview: on standard output, unless that is for JSON.
func (a *App) ShowDoc(d *Doc) {
	// If nobody reads, to print the result fails, too.
	switch f := a.Format(); {
	case a.Quiet:
	case a.JSON:
		f.Colors = a.Terminal && a.Colors
		_ = putDoc(a.Stderr, d, f)
	default:
		_ = putDoc(a.Stdout, d, f)
	}
}

// putDoc writes a document. The page gets all details.
func putDoc(w io.Writer, d *Doc, f Format) error {
	t, ok := w.(talker)
	if !ok {
		_, err := io.WriteString(w, d.Text(f))
		return err
	}
	var whole string
	if t.copied != nil {
		whole = d.Text(Format{Width: min(f.Width, plainWidth), Verbose: true, Fit: f.Fit,
			Spell: f.Spell})
	}
	return t.put([]byte(whole), []byte(d.Text(f)))
}
