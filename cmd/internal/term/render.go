package term

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/width"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// This file renders a Doc, the output of a command, as text. A Doc is a list of blocks: lines,
// labelled items, sections, tables, problems and so on. Each type of block has a render method
// here, which writes to a renderer. The renderer indents, colors and wraps. It never wraps inside a
// suggested command, so that the operator can copy it. escape makes control characters visible.
//
// If the text is longer than Format.Lines, Doc.Text renders it again with less "room". Tables and
// lists of problems then show fewer entries.

// Format says how a Doc becomes text.
type Format struct {
	Width    int  // at which sentences are wrapped; 0: never
	Lines    int  // into which the document should fit; 0: any number
	Terminal bool // false for a file or a pipe, where lines break between clauses if possible
	Colors   bool
	Verbose  bool
	Manual   string // see Env
	// Fit adapts a next step to the running command; it may be nil. See App.Fit.
	Fit func(hint.Message) hint.Message
	// Spell adapts every command to the hosts of the run; it may be nil. See App.Spell.
	Spell func(hint.Message) hint.Message
}

// style is a sequence of ANSI attributes.
type style string

const (
	unstyled style = ""
	bold     style = "\x1b[1m"
	red      style = "\x1b[31m"
	green    style = "\x1b[32m"
	yellow   style = "\x1b[33m"
	cyan     style = "\x1b[36m"
)

var (
	markStyles = map[Mark]style{Added: green, OK: green, Changed: yellow, Warning: yellow,
		Removed: red, Failed: red}
	severityStyles = map[problem.Severity]style{problem.Warning: bold + yellow,
		problem.Error: bold + red, problem.Fatal: bold + red}
)

// problemsShown is the number of problems of one name that are shown without --verbose.
const problemsShown = 3

const (
	// messageHang is the indent of the further lines of a message or a problem.
	messageHang = 2
	// A long word or cell is shortened, so that this many columns remain for the rest of its line.
	wordMargin, cellMargin = 40, 10
)

// renderer turns a Doc into text. Doc.Text makes a new one for each attempt to fit the screen.
type renderer struct {
	Format
	out strings.Builder
	// indent begins each line. A section extends it while its body is written.
	indent     string
	gap        bool // an empty line is due
	labelWidth int  // width of the labels in the current list
	// room is the level of detail of this attempt, from Roomy down to 0.
	room int
	// data is Doc.Data: no word may be shortened.
	data bool
	// results collects the lines of Doc.Result. Doc.Text writes them after all other blocks.
	results []line
}

// spell adapts the commands of a text to the hosts of the run.
func (r *renderer) spell(t hint.Message) hint.Message {
	if r.Spell == nil {
		return t
	}
	return r.Spell(t)
}

// visibleBlocks returns the blocks of d, with the two conditional types replaced by their content.
// A detail is shown either only with --verbose, or only without it. A fittedPart is a function that
// builds its content for the current room.
func (r *renderer) visibleBlocks(d *Doc) (out []block) {
	for _, b := range d.blocks {
		switch p := b.(type) {
		case detail:
			if p.verbose == r.Verbose {
				out = append(out, r.visibleBlocks(p.body)...)
			}
		case fittedPart:
			var part Doc
			p(&part, r.room)
			out = append(out, r.visibleBlocks(&part)...)
		default:
			out = append(out, b)
		}
	}
	return out
}

// writeDoc writes the visible blocks of d. Before each run of adjacent items it measures their
// labels, so that their texts begin in one column.
func (r *renderer) writeDoc(d *Doc) {
	blocks := r.visibleBlocks(d)
	measured := 0 // the items before this index are measured
	for i, b := range blocks {
		if i >= measured {
			count, width := leadingItems(blocks[i:])
			measured, r.labelWidth = i+count, width
		}
		b.render(r)
	}
}

// leadingItems counts the items at the start of blocks, and measures their widest label.
func leadingItems(blocks []block) (count, labelWidth int) {
	for _, b := range blocks {
		it, ok := b.(item)
		if !ok {
			break
		}
		count++
		labelWidth = max(labelWidth, columnsOf(escape(it.label)))
	}
	return count, labelWidth
}

func (r *renderer) writeLine(s string) {
	if r.gap && r.out.Len() > 0 {
		r.out.WriteByte('\n')
	}
	r.gap = false
	r.out.WriteString(strings.TrimRight(r.indent+s, " ") + "\n")
}

func (r *renderer) paint(st style, s string) string {
	if !r.Colors || st == "" || s == "" {
		return s
	}
	return string(st) + s + "\x1b[0m"
}

// columnsOf returns the width of s on a terminal, where a Chinese character takes two columns.
func columnsOf(s string) (n int) {
	for _, r := range s {
		n++
		if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide ||
			kind == width.EastAsianFullwidth {
			n++
		}
	}
	return n
}

// splitWords cuts t into words, which no line break divides. A command counts as one word.
func (r *renderer) splitWords(t hint.Message) []word {
	// glue extends the last word, and split begins a new word at each space.
	words := []word{{}}
	glue := func(s string, st style) {
		w := &words[len(words)-1]
		w.text, w.width = w.text+r.paint(st, s), w.width+columnsOf(s)
	}
	split := func(text string) {
		for i, s := range strings.Split(text, " ") {
			if i > 0 {
				if words[len(words)-1].text != "" {
					words = append(words, word{})
				}
				words[len(words)-1].spaces++
			}
			glue(r.shortenWord(s, wordMargin), unstyled)
		}
	}
	for _, p := range r.spell(t) {
		if p.Words == "" { // a command, or flags
			glue(escape(p.String()), cyan)
			continue
		}
		text := escape(r.locatePages(p.String()))
		if at := quotedCommand.FindStringSubmatchIndex(text); at != nil {
			// The plain text contains a shell command, such as one of pd-ctl. Keep it in one word.
			commandStart, commandEnd := at[2], at[3]
			split(text[:commandStart])
			glue(text[commandStart:commandEnd], unstyled)
			split(text[commandEnd:])
		} else {
			split(text)
		}
	}
	return words
}

// writeWrapped writes the prefix head, and then t in the style st. width is the visible width of
// head, which may contain color codes. Lines break between words, but never inside a command.
// Continuation lines are indented by hang columns.
func (r *renderer) writeWrapped(head string, width, hang int, t hint.Message, st style) {
	words := r.splitWords(t)
	// In a file or a pipe, break between clauses, so that grep still finds a phrase.
	if !r.Terminal && r.Width > 0 {
		words = joinClauses(words, r.Width-len(r.indent)-max(width, hang))
	}
	// Then fill the lines. The prompt "$" stays on the line of its command.
	body := ""
	for _, w := range words {
		mayBreak := body != "" && body != "$" && w.text != ""
		overflows := r.Width > 0 && len(r.indent)+width+w.spaces+w.width > r.Width
		if mayBreak && overflows {
			r.writeLine(head + r.paint(st, body))
			head, width = strings.Repeat(" ", hang), hang
			body, w.spaces = "", 0
		}
		body += strings.Repeat(" ", w.spaces) + w.text
		width += w.spaces + w.width
	}
	r.writeLine(head + r.paint(st, body))
}

// shortenWord shortens a word that fits no line after a margin. It never shortens an absolute path.
func (r *renderer) shortenWord(s string, margin int) string {
	if r.Width == 0 || r.Verbose || r.data || strings.HasPrefix(s, "/") {
		return s
	}
	return Shorten(s, max(r.Width, Columns)-margin)
}

// writeLines is writeWrapped for a text that may have line breaks. An indented line is a command,
// and is not wrapped.
func (r *renderer) writeLines(head string, width, hang int, text string) {
	for l := range strings.SplitSeq(r.locatePages(text), "\n") {
		if r.Width == 0 || width+columnsOf(l) <= r.Width || strings.HasPrefix(l, " ") {
			r.writeLine(head + escape(l))
		} else {
			r.writeWrapped(head, width, hang, hint.Words(l), unstyled)
		}
		head, width = "", 0
	}
}

func (gap) render(r *renderer)          { r.gap = true }
func (p detail) render(r *renderer)     { r.writeDoc(&Doc{blocks: []block{p}}) }
func (p fittedPart) render(r *renderer) { r.writeDoc(&Doc{blocks: []block{p}}) }
func (l result) render(r *renderer)     { r.results = append(r.results, line(l)) }
func (m remark) render(r *renderer)     { r.writeLines("", 0, messageHang, string(m)) }
func (l line) render(r *renderer)       { r.writeWrapped("", 0, 0, l.text, l.style) }

func (v verbatim) render(r *renderer) {
	for l := range strings.Lines(string(v)) {
		r.writeLine(escape(strings.TrimSuffix(l, "\n")))
	}
}

// render writes the label and then the text, aligned with the texts of the adjacent items.
func (it item) render(r *renderer) {
	label, width := escape(it.label), r.labelWidth+2
	if r.labelWidth <= 1 {
		width = len("+ ") // a label of one character gets only one space
	}
	head := r.paint(it.style, label) + strings.Repeat(" ", width-columnsOf(label))
	r.writeWrapped(head, width, width, it.text, unstyled)
}

func (s section) render(r *renderer) {
	if s.title.text != nil {
		s.title.render(r)
	}
	outer := r.indent
	r.indent += s.indent
	r.writeDoc(s.body)
	r.indent = outer
}

// render writes each problem in this form:
//
//	SEVERITY NAME, WHERE
//	  DESCRIPTION
//	  next: ADVICE
func (ps problems) render(r *renderer) {
	// Without --verbose, print at most limit problems of each name. hidden are the names that have
	// more.
	count, hidden := map[string]int{}, []string(nil)
	limit := max(problemsShown*r.room/Roomy, 1)
	for _, p := range ps {
		count[p.Name]++
		if count[p.Name] > limit && !r.Verbose {
			if count[p.Name] == limit+1 {
				hidden = append(hidden, p.Name)
			}
			continue
		}
		head, next := " "+p.Name, p.NextStep()
		if p.Where != "" {
			head += ", " + p.Where
		}
		severity := p.Severity.String()
		painted := r.paint(severityStyles[p.Severity], severity)
		r.writeWrapped(painted, len(severity), messageHang, hint.Words(head), unstyled)
		what := p.What
		if !r.Verbose {
			what = p.Brief()
		}
		r.writeWrapped("  ", messageHang, messageHang, hint.Words(what), unstyled)
		nextStep(next).render(r)
	}
	for _, name := range hidden {
		r.writeLine(escape(moreProblems(count[name]-limit, name)))
	}
}

func moreProblems(n int, name string) string {
	return fmt.Sprintf("and %d more %s; --verbose lists all", n, name)
}

func (m message) render(r *renderer) {
	head := r.paint(severityStyles[m.severity], m.severity.String()) + ": "
	r.writeLines(head, len(m.severity.String())+len(": "), messageHang, m.text)
}

func (n nextStep) render(r *renderer) {
	t := hint.Message(n)
	if r.Fit != nil {
		t = r.Fit(t)
	}
	if len(t) > 0 {
		const head = "  next: "
		if text := r.spell(t).String(); strings.Contains(text, "\n") {
			r.writeLines(head, len(head), len(head), text)
			return
		}
		r.writeWrapped(head, len(head), len(head), t, unstyled)
	}
}

// render writes the table with two spaces between its columns. t.right marks the right-aligned
// columns. If the table is too wide, each row continues on indented lines.
func (t *Table) render(r *renderer) {
	rows := t.rows
	if t.Limit > 0 && !r.Verbose {
		rows = rows[:shownCount(len(rows), t.Limit, r.room)]
	}
	more := len(t.rows) - len(rows)
	if len(rows) > 0 && t.header != nil {
		rows = slices.Concat([][]string{t.header}, rows)
	}
	// Measure the columns.
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			// The last cell of a short row may reach over the other columns.
			if i < len(row)-1 || slices.Contains(t.right, i) || len(row) == len(rows[0]) {
				widths[i] = max(widths[i], columnsOf(r.cell(cell)))
			}
		}
	}
	// All rows of a table that is too wide break before the same columns.
	const hang = "    "
	breaks, at := map[int]bool{}, len(r.indent)
	for i, w := range widths {
		if r.Width > 0 && i > 0 && at+w > r.Width {
			breaks[i], at = true, len(r.indent+hang)
		}
		at += w + 2
	}
	// Print the rows. flush ends a line.
	for n, row := range rows {
		var b strings.Builder
		flush := func() {
			s := strings.TrimRight(b.String(), " ")
			b.Reset()
			if n == 0 && t.header != nil {
				s = r.paint(bold, s)
			}
			if s != "" {
				r.writeLine(s)
			}
		}
		for i, cell := range row {
			if breaks[i] {
				flush()
				b.WriteString(hang)
			}
			cell = r.cell(cell)
			pad := strings.Repeat(" ", max(widths[i]-columnsOf(cell), 0))
			if slices.Contains(t.right, i) {
				cell, pad = pad+cell, ""
			}
			b.WriteString(cell + pad + "  ")
		}
		flush()
	}
	if more > 0 {
		r.writeLine(andMore(more))
	}
}

func (r *renderer) cell(s string) string { return r.shortenWord(escape(s), cellMargin) }
