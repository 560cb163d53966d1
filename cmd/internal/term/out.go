package term

import (
	"cmp"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// This file prints results on standard output, and messages on standard error. The aim is that all
// output fits on one screen of Lines lines, with the verdict last. So messages appear at once, and
// a.printed counts their lines. A result, a Doc, waits in a.pendingDoc until the command ends or
// prompts. flush then shortens it to the lines that are left.
//
// With --html, the output also goes to a transcript, which gets each Doc with all details.

// WriterFunc is an io.Writer that takes all bytes or fails.
type WriterFunc func([]byte) error

func (f WriterFunc) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return len(p), f(p)
}

// Record makes w the transcript: it gets a copy of all that the run prints from now on, except the
// progress.
func (a *App) Record(w io.Writer) {
	for _, to := range []*io.Writer{&a.Stdout, &a.Stderr} {
		if t, ok := (*to).(screenWriter); ok {
			t.transcript = w
			*to = t
		}
	}
}

// checkNotInterrupted returns an error if a file operation was refused because the run is
// interrupted. A result would then be incomplete, and must not be printed.
func (a *App) checkNotInterrupted() error {
	if a.pulse.Refused() {
		return a.interruptError()
	}
	return nil
}

// Advised is a document of --json that has next steps. Spell replaces each of them.
type Advised interface{ Spell(hint.Speller) }

// PrintJSON prints the one document of --json.
func (a *App) PrintJSON(v any) error {
	if err := a.checkNotInterrupted(); err != nil {
		return err
	}
	// If the operator has given flags for reaching the hosts, add them to the suggested commands.
	if d, ok := v.(Advised); ok && len(a.Hosts.carriedFlags()) > 0 {
		d.Spell(a.Spell)
	}
	e := json.NewEncoder(a.Stdout)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return errs.IO("write", "the output", e.Encode(v))
}

// LinesShown bounds a long list in the text of a command; --json has all of it.
const LinesShown = 10

const (
	// plainWidth is the width of the text in the HTML page.
	plainWidth         = 100
	minWidth, maxWidth = 60, Columns
)

// Format returns the format of standard output.
func (a *App) Format() Format {
	terminal, width := a.OutColumns != nil && a.OutColumns() > 0, a.PipeColumns
	if terminal {
		width = min(max(a.OutColumns(), minWidth), maxWidth)
	}
	return Format{Width: width, Terminal: terminal, Colors: terminal && a.Colors,
		Verbose: a.Verbose, Manual: a.Manual, Fit: a.Fit, Spell: a.Spell}
}

// messageFormat is the format of standard error. It wraps as little as it may, because people
// search for the text of an error.
func (a *App) messageFormat() Format {
	f := a.Format()
	f.Width, f.Terminal, f.Colors = a.PipeColumns, false, a.Terminal && a.Colors
	return f
}

// printMessage prints blocks on standard error. It drops a write error, which could not be shown
// anywhere.
func (a *App) printMessage(blocks ...block) {
	_ = a.putDoc(a.Stderr, &Doc{blocks: blocks}, a.messageFormat())
}

// OutputDoc prints v with --json, else the document. The document waits for the end of the command,
// so that warnings come before its verdict.
func (a *App) OutputDoc(v any, d *Doc) error {
	if a.JSON {
		return a.PrintJSON(v)
	}
	return a.queueResult(d)
}

// queueResult prints any earlier result, and keeps d for the next flush. The transcript gets d at
// once.
func (a *App) queueResult(d *Doc) error {
	interruptErr := a.checkNotInterrupted()
	const noFreeLines = 0
	flushErr := a.flush(noFreeLines)
	if err := cmp.Or(interruptErr, flushErr); err != nil {
		return err
	}
	if next := d.next(); next != nil {
		a.Next = next
	}
	a.pendingDoc = d
	return a.copyDoc(a.Stdout, d, a.Format())
}

// flush prints how many messages about damage were left out, and then the queued result. free is
// the number of lines to leave on the screen for later output.
func (a *App) flush(free int) error {
	a.printHiddenDamage()
	d := a.pendingDoc
	a.pendingDoc = nil
	if d == nil {
		return nil
	}
	err := a.write(a.Stdout, d, a.limitToScreen(a.Format(), free))
	return errs.IO("write", "the output", err)
}

// limitToScreen limits f to the unused lines of the screen, less free lines. However many messages
// were printed, f and the free lines get at least half a screen.
func (a *App) limitToScreen(f Format, free int) Format {
	f.Lines = max(Lines-int(a.printed.Load()), Lines/2) - free
	return f
}

// verdictLines are left free after a preview: for a question, a verdict or a refusal.
const verdictLines = 5

// PrintDoc prints a result on standard output at once.
func (a *App) PrintDoc(d *Doc) error {
	if err := a.queueResult(d); err != nil {
		return err
	}
	return a.flush(verdictLines)
}

// ShowDoc prints a preview on standard output, or with --json on standard error. It then resets the
// count of lines, so that later output gets an entire screen.
func (a *App) ShowDoc(d *Doc) {
	// Write errors are dropped here. If nobody reads the output, printing the result fails later.
	_ = a.flush(0)
	switch f := a.limitToScreen(a.Format(), verdictLines); {
	case a.Quiet:
	case a.JSON:
		f.Colors = a.Terminal && a.Colors
		_ = a.putDoc(a.Stderr, d, f)
	default:
		_ = a.putDoc(a.Stdout, d, f)
	}
	a.printed.Store(0)
}

// putDoc prints d, and copies it to the transcript.
func (a *App) putDoc(w io.Writer, d *Doc, f Format) error {
	writeErr := a.write(w, d, f)
	copyErr := a.copyDoc(w, d, f)
	return cmp.Or(writeErr, copyErr)
}

// write prints d, and counts its lines. The transcript gets no copy.
func (a *App) write(w io.Writer, d *Doc, f Format) error {
	text := d.Text(f)
	a.printed.Add(int64(linesOf(text)))
	if t, ok := w.(screenWriter); ok {
		return t.put(nil, []byte(text)) // nil: nothing for the transcript
	}
	_, err := io.WriteString(w, text)
	return err
}

// copyDoc writes d with all details to the transcript, for --html. It prints nothing.
func (a *App) copyDoc(w io.Writer, d *Doc, f Format) error {
	t, ok := w.(screenWriter)
	if !ok || t.transcript == nil {
		return nil
	}
	detailed := Format{Verbose: true, Fit: f.Fit, Spell: f.Spell}
	if f.Terminal {
		detailed.Width, detailed.Terminal = min(f.Width, plainWidth), true
	}
	return t.put([]byte(d.Text(detailed)), nil)
}
