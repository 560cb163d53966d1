package term

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Doc is the output of a command for people. A command adds titles, lines and tables to it. The Doc
// is rendered later, as text or as the HTML page of --html ("the page"). The zero Doc is empty and
// ready.
//
// All formats are those of hint.Say: backticks enclose a command of tikv-repair, and %D is a data
// directory, as in "To go back: `undo %D`".
type Doc struct {
	// Data marks output that must be complete, such as the records of a key. Other documents are
	// shortened to fit one screen. Append does not carry this over.
	Data bool
	// Short limits the document to ShortLines. Append does not carry this over, either.
	Short bool
	// FollowsMessages: the earlier messages of the run count among these lines.
	FollowsMessages bool
	blocks          []block
}

// A block is one of the types below, or a *Table.
type block interface{ render(r *renderer) }

type (
	gap      struct{}
	verbatim string
	line     struct {
		text  hint.Message
		style style
		next  bool // added by Doc.Next
	}
	// result is a line that ends the document, wherever it was added.
	result line
	// item is a field, or an element of a list. Neighbours align their texts.
	item struct {
		label string
		style style
		text  hint.Message
	}
	section struct {
		title  line
		indent string
		body   *Doc
	}
	// detail is shown only with --verbose, or only without it.
	detail struct {
		verbose bool
		body    *Doc
	}
	// message is a warning or an error of the run.
	message struct {
		severity problem.Severity
		text     string
	}
	// remark is another message of the run.
	remark   string
	nextStep hint.Message
	problems []problem.Record
)

// Mark begins an element of a list. It decides the colour, also that of a verdict.
type Mark string

const (
	Unmarked Mark = ""
	Bullet   Mark = "*"
	Added    Mark = "+"
	Changed  Mark = "~"
	Removed  Mark = "-"
	OK       Mark = "ok"
	Note     Mark = "note"
	Warning  Mark = "warning"
	Failed   Mark = "error"
)

func (d *Doc) add(b block) { d.blocks = append(d.blocks, b) }

// Title adds the first line of a document, or of a large part of it.
func (d *Doc) Title(format string, args ...any) {
	d.Gap()
	d.add(line{text: hint.Say(format, args...), style: bold})
}

// Section adds a heading after an empty line, and returns the indented part below it. The heading
// is shown even if that part stays empty.
func (d *Doc) Section(format string, args ...any) *Doc {
	d.Gap()
	s := section{line{text: hint.Say(format, args...), style: bold}, "  ", new(Doc)}
	d.add(s)
	return s.body
}

// Indent returns an indented part without a heading or an empty line.
func (d *Doc) Indent() *Doc {
	s := section{indent: "  ", body: new(Doc)}
	d.add(s)
	return s.body
}

// Step adds the nth step of a procedure, and returns the indented part below it.
func (d *Doc) Step(n int, format string, args ...any) *Doc {
	s := section{line{text: hint.Say("%d. %s", n, hint.Say(format, args...))}, "   ", new(Doc)}
	d.add(s)
	return s.body
}

// Gap adds an empty line. There is never one at the start, at the end, or after another.
func (d *Doc) Gap() { d.add(gap{}) }

// Line adds a sentence. It is wrapped between words, but never inside a command.
func (d *Doc) Line(format string, args ...any) { d.add(line{text: hint.Say(format, args...)}) }

// Next adds a sentence with the next step. The page shows the last one at its top.
func (d *Doc) Next(format string, args ...any) {
	d.add(line{text: hint.Say(format, args...), next: true})
}

// next returns the last text of Next.
func (d *Doc) next() (text hint.Message) {
	for _, b := range d.blocks {
		if l, ok := b.(line); ok && l.next {
			text = l.text
		}
	}
	return text
}

// Verbatim adds lines that are never wrapped, such as a chart or a command of another program.
func (d *Doc) Verbatim(text string) { d.add(verbatim(text)) }

// Field adds a named value. The values of adjacent fields begin in the same column.
func (d *Doc) Field(name, format string, args ...any) {
	d.add(item{label: name, text: hint.Say(format, args...)})
}

// Item adds an element of a list. The texts of adjacent elements begin in the same column.
func (d *Doc) Item(m Mark, format string, args ...any) {
	d.add(item{string(m), markStyles[m], hint.Say(format, args...)})
}

// Command adds a command on an indented line of its own: d.Command("`undo %D`", dir).
func (d *Doc) Command(format string, args ...any) { d.Indent().Line(format, args...) }

// Result adds the verdict of a run. It is printed last, whatever is added afterwards.
func (d *Doc) Result(m Mark, format string, args ...any) {
	d.add(result{text: hint.Say(format, args...), style: bold + markStyles[m]})
}

// Verdict adds a conclusion. The mark gives the colour and is not printed.
func (d *Doc) Verdict(m Mark, format string, args ...any) {
	d.add(line{text: hint.Say(format, args...), style: bold + markStyles[m]})
}

// Verbose returns a part that only --verbose and the page show.
func (d *Doc) Verbose() *Doc { return d.addDetail(true) }

// Brief returns a part that --verbose and the page leave out, such as "12 more".
func (d *Doc) Brief() *Doc { return d.addDetail(false) }

func (d *Doc) addDetail(verbose bool) *Doc {
	p := detail{verbose, new(Doc)}
	d.add(p)
	return p.body
}

// Append adds another document.
func (d *Doc) Append(other *Doc) { d.blocks = append(d.blocks, other.blocks...) }

// Problems adds problems in the order given. Without --verbose, only the first problems of each
// name are shown. Advice to add a flag is left out if the running command has no such flag.
func (d *Doc) Problems(list []problem.Record) { d.add(problems(list)) }

// Table aligns rows of cells in columns.
type Table struct {
	// Limit is the number of rows that are shown without --verbose, if there is room; 0 shows all.
	Limit  int
	header []string
	rows   [][]string
	right  []int
}

// Table adds a table. It may have no header. A table without rows is not shown.
func (d *Doc) Table(header ...string) *Table {
	t := &Table{header: header}
	d.add(t)
	return t
}

// Right aligns these columns, counted from 0, at their right edge.
func (t *Table) Right(columns ...int) *Table {
	t.right = columns
	return t
}

// Add adds a row.
func (t *Table) Add(cells ...any) {
	row := make([]string, len(cells))
	for i, c := range cells {
		row[i] = fmt.Sprint(c)
	}
	t.rows = append(t.rows, row)
}

// String returns the document as a wide terminal would show it without --verbose.
func (d *Doc) String() string { return d.Text(Format{Width: plainWidth, Terminal: true}) }
