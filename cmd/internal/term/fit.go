package term

import (
	"fmt"
	"regexp"
	"strings"
)

// This file shortens the output of a command, so that the operator sees it without scrolling.
// Doc.Text renders a document again and again, with less detail each time, until it fits.
//
// The limits apply to a screen: all that a run prints, except its progress. A repair has two
// screens. One ends with the preview and its question, the other with the result.
//
// Without --verbose, a screen has at most Lines lines of at most Columns columns. It ends with the
// verdict, or with the error of a failed run. To make it fit, explanations are left out, and lists
// end early with "and N more". Commands, steps to take, and the names of problems that refuse a
// repair are always printed, even if the screen is then too long.
//
// Output of data is never cut or wrapped: --json, dump, scan, raft-log, diff, mvcc, tables,
// and the rows of region and compare that the operator has asked for with a flag.
const (
	Lines   = 40
	Columns = 160
	// ShortLines is the limit for a Doc that is Short: the height of the smallest terminal.
	ShortLines = 24
)

// Roomy is the highest room. Room is a level of detail, not a number of lines: Doc.Text renders a
// document with room Roomy, and then with less and less, down to 0, until the text fits.
const Roomy = 5

// fittedPart is a block that builds its content anew for each room.
type fittedPart func(d *Doc, room int)

// Fit adds a part that build makes for a given room. It may be built several times.
func (d *Doc) Fit(build func(d *Doc, room int)) { d.add(fittedPart(build)) }

// IfRoom returns a part that is left out if the screen has less room than this.
func (d *Doc) IfRoom(least int) *Doc {
	part := new(Doc)
	d.Fit(func(d *Doc, room int) {
		if room >= least {
			d.Append(part)
		}
	})
	return part
}

// List adds n entries, which add writes. Without --verbose it shows limit of them, or fewer on a
// full screen, and counts the others.
func (d *Doc) List(n, limit int, add func(d *Doc, i int)) {
	d.Fit(func(d *Doc, room int) {
		shown := shownCount(n, limit, room)
		for i := range shown {
			add(d, i)
		}
		if shown < n {
			d.Brief().Line("%s", andMore(n-shown))
			// Fit builds the other entries only if they are printed.
			d.Verbose().Fit(func(d *Doc, _ int) {
				for i := shown; i < n; i++ {
					add(d, i)
				}
			})
		}
	})
}

// shownCount returns how many of n entries a list with this limit shows. The limit shrinks with
// the room. A list never hides just one entry, because "and 1 more" takes a line, too.
func shownCount(n, limit, room int) int {
	if shown := max(limit*room/Roomy, 1); shown+1 < n {
		return shown
	}
	return n
}

func andMore(n int) string { return fmt.Sprintf("and %d more; --verbose lists all", n) }

// Text returns the document as lines. Control characters in its values are escaped.
func (d *Doc) Text(f Format) string {
	if d.Data && !f.Terminal {
		// Data for a file or a pipe has no limit on its width.
		f.Width = 0
	}
	if d.Short && f.Lines > 0 {
		if d.FollowsMessages {
			f.Lines = max(f.Lines-(Lines-ShortLines), 1)
		}
		f.Lines = min(f.Lines, ShortLines)
	}
	count := linesOf
	if d.Short {
		count = func(text string) int { return rowsOf(text, f) }
	}
	// Render with less and less detail, until the text fits into f.Lines.
	for room := Roomy; ; room-- {
		r := renderer{Format: f, room: room, data: d.Data}
		r.writeDoc(d)
		// writeDoc has held back the lines of the verdict, so that they come last. If the text has
		// paragraphs, r.gap puts an empty line before them.
		for _, l := range r.results {
			r.gap = r.gap || strings.Contains(r.out.String(), "\n\n")
			l.render(&r)
		}
		text := r.out.String()
		switch {
		case f.Lines == 0 || f.Verbose || d.Data || count(text) <= f.Lines:
			return text
		case room == 0 && d.Short: // the empty lines go last
			return strings.ReplaceAll(text, "\n\n", "\n")
		case room == 0:
			return text
		}
	}
}

func linesOf(text string) int { return strings.Count(text, "\n") }

var colorCode = regexp.MustCompile(`\x1b\[\d+m`)

// rowsOf is linesOf, but counts the rows into which a terminal wraps a long command.
func rowsOf(text string, f Format) int {
	rows := linesOf(text)
	if f.Terminal && f.Width > 0 {
		for line := range strings.SplitSeq(colorCode.ReplaceAllString(text, ""), "\n") {
			rows += max(columnsOf(line)-1, 0) / f.Width
		}
	}
	return rows
}

// A word is a piece of text that no line break divides.
type word struct {
	// spaces counts the spaces before the word; a line break drops them. width counts the columns
	// of text, without its colour codes.
	spaces, width int
	text          string
}

// quotedCommand finds a shell command in plain text, as group 1. The command begins with a known
// program, at the start or after ": ". It ends with the text, or before " shows ", as in "curl URL
// shows a leader".
var quotedCommand = regexp.MustCompile(`(?:^|: )((?:tikv-repair|tikv-ctl|pd-ctl|pd-recover|` +
	`pd-server|etcdctl|curl|tiup|kubectl|ssh|scp|rsync|chown|mv|cp) .*?)(?: shows |$)`)

// joinClauses joins the words of each clause that fits into a line. Lines then break between
// clauses, and grep still finds a phrase.
func joinClauses(words []word, width int) (out []word) {
	from := 0 // the first word of the clause
	for i := range words {
		t := words[i].text
		endsClause := i == len(words)-1 ||
			strings.HasSuffix(t, ";") || strings.HasSuffix(t, ":") || strings.HasSuffix(t, ".")
		if !endsClause {
			continue
		}
		clause := words[from]
		for _, w := range words[from+1 : i+1] {
			clause.text += strings.Repeat(" ", w.spaces) + w.text
			clause.width += w.spaces + w.width
		}
		if clause.width <= width {
			out = append(out, clause)
		} else {
			out = append(out, words[from:i+1]...)
		}
		from = i + 1
	}
	return out
}

// Shorten takes the middle out of a text that is too wide, such as a key.
func Shorten(s string, width int) string {
	if columnsOf(s) <= width {
		return s
	}
	all := []rune(s)
	return string(all[:width/2]) + "…" + string(all[len(all)-(width-width/2-1):])
}
