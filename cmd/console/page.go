package console

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	// plainWidth is the width of a text that goes to a file or another program.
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

// fit folds and colours a text for standard output, if that is a terminal.
func (a *App) fit(text string) string {
	if a.OutColumns == nil || a.OutColumns() == 0 {
		return text
	}
	lines, out := strings.Split(escapeExcept(text, "\n\t"), "\n"), []string(nil)
	for len(lines) > 0 {
		n := tableRows(lines)
		for _, line := range splitColumns(lines[:n], a.Width()) {
			out = append(out, fold(line, a.Width()))
		}
		lines = lines[n:]
	}
	if text = strings.Join(out, "\n"); a.Colors {
		text = paint(text)
	}
	return text
}

// grid finds the columns of a table. In all rows, a column starts behind two spaces.
type grid struct {
	crossed, starts []bool // by position
}

func (g *grid) add(row []rune) {
	for i, r := range row {
		if i == len(g.starts) {
			g.starts, g.crossed = append(g.starts, false), append(g.crossed, i < 2)
		}
		if i >= 2 && (row[i-1] != ' ' || row[i-2] != ' ') {
			g.crossed[i] = true
		}
		g.starts[i] = g.starts[i] || r != ' '
	}
}

func (g *grid) columns() []int {
	var out []int
	for i := range g.starts {
		if g.starts[i] && !g.crossed[i] {
			out = append(out, i)
		}
	}
	return out
}

// tableRows returns how many of the next lines are rows of one table. Another text is one line.
func tableRows(lines []string) int {
	var g grid
	g.add([]rune(lines[0]))
	columns := len(g.columns())
	if columns < 2 {
		return 1 // a title above a table
	}
	for i, l := range lines[1:] {
		g.add([]rune(l))
		// A row may have cells with two spaces in them, but it has all columns of the others.
		if now := len(g.columns()); l == "" || now < 3 || now < columns-1 {
			return i + 1
		}
	}
	return len(lines)
}

// splitColumns breaks the rows of a table that is too wide, all in front of the same columns.
func splitColumns(lines []string, width int) []string {
	var g grid
	rows, widest := make([][]rune, len(lines)), 0
	for i, l := range lines {
		rows[i] = []rune(l)
		g.add(rows[i])
		widest = max(widest, len(rows[i]))
	}
	if widest <= width || len(rows) < 2 {
		return lines
	}
	starts := g.columns()
	indent := starts[0]
	if rows[0][0] == ' ' { // the whole table is indented
		indent = starts[1]
	}
	if indent > width/4 {
		indent = 4
	}
	cuts, from, last := []int{0}, 0, 0
	for _, at := range append(starts, widest+2) {
		if at-2-from > width && last > cuts[len(cuts)-1] {
			cuts, from = append(cuts, last), last-indent
		}
		last = at
	}
	var out []string
	for _, r := range rows {
		for i, at := range cuts {
			end := len(r)
			if i+1 < len(cuts) {
				end = min(end, cuts[i+1])
			}
			if part := strings.TrimRight(string(r[min(at, end):end]), " "); i == 0 {
				out = append(out, part)
			} else if part != "" {
				out = append(out, strings.Repeat(" ", indent)+part)
			}
		}
	}
	return out
}

// fold breaks a line between words. The rest is indented as the last column of a table that begins
// in the left half. Commands stay whole, so that they can be copied.
func fold(line string, width int) string {
	if utf8.RuneCountInString(line) <= width || command.MatchString(line) {
		return line
	}
	rest := []rune(line)
	indent := len(rest) - len([]rune(strings.TrimLeft(line, " ")))
	for i := indent + 2; i <= width/2; i++ {
		if rest[i] != ' ' && rest[i-1] == ' ' && rest[i-2] == ' ' {
			indent = i
		}
	}
	var b strings.Builder
	for at := indent; len(rest) > width; at = indent {
		cut := width
		for cut > at && rest[cut] != ' ' {
			cut--
		}
		if cut == at { // a long word: the terminal breaks it
			for cut = width; cut < len(rest) && rest[cut] != ' '; cut++ {
			}
		}
		b.WriteString(strings.TrimRight(string(rest[:cut]), " "))
		next := strings.TrimLeft(string(rest[cut:]), " ")
		if next == "" {
			return b.String()
		}
		b.WriteByte('\n')
		rest = []rune(strings.Repeat(" ", indent) + next)
	}
	return b.String() + string(rest)
}

// command matches lines with a command to copy.
var command = regexp.MustCompile(`^\s*(\$ |next: |tikv-repair )`)

var (
	bad  = regexp.MustCompile(`(?m)^(fatal|error|[Pp]roblem)\b`)
	dear = regexp.MustCompile(`(?m)^warning\b`)
)

// paint colours the word that begins a problem.
func paint(text string) string {
	return dear.ReplaceAllString(bad.ReplaceAllString(text, "\x1b[1;31m$0\x1b[0m"),
		"\x1b[1;33m$0\x1b[0m")
}
