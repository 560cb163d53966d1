package ddl

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxNesting bounds the parentheses of a statement.
const maxNesting = 200

// The parser's tree takes about this much memory for each byte and each token of a statement.
const (
	byteCost  = 8
	tokenCost = 250
)

// ErrTooLarge is the error of statements whose trees would not fit into Schema.Memory.
var ErrTooLarge = errors.New("the definitions of the tables do not fit into memory")

// statement is a statement that defines tables, without its comments. It keeps all line breaks, so
// that an error can name the line of the file.
type statement struct {
	text string
	line int // of its first word
}

// script splits a text into statements, as the mysql client does. It keeps only the statements
// that define tables, so the rows of a backup take no memory. It also drops the decoration that the
// client prints around SHOW CREATE TABLE.
type script struct {
	r *bufio.Reader
	// line is the number of the line that is being read.
	line int
	// delimiter ends a statement: ";" until a DELIMITER command changes it.
	delimiter string
	memory    *int64 // left for the statements
	// database is the name from a header of mysqldump or a prompt, if one came since the last
	// statement.
	database string
	others   int // views, sequences and stored programs
	// lineStart is true if scan must first call skipClientOutput for the current line.
	lineStart bool

	// The other fields describe the current statement. next begins a new one.
	text          []byte
	firstLine     int
	words         []string // the first ones, in upper case
	kind          kind
	depth         int  // of parentheses
	inExecComment bool // inside /*! */, whose content the server executes
	oneLine       bool // the end of the line ends it
}

// kind says whether script keeps the current statement. readKeyword decides from its first words.
type kind int

const (
	undecided kind = iota
	kept
	skipped
)

func newScript(r io.Reader, memory *int64) *script {
	return &script{r: bufio.NewReaderSize(r, 64<<10), line: 1, delimiter: ";", memory: memory,
		lineStart: true}
}

// next returns the next statement that defines tables, or io.EOF.
func (s *script) next() (statement, error) {
	for {
		s.text, s.words, s.kind = s.text[:0], nil, undecided
		s.depth, s.inExecComment, s.oneLine = 0, false, false
		err := s.scan()
		endedUndecided := s.kind == undecided && len(s.words) > 0 // the parser will judge it
		switch {
		case err != nil && err != io.EOF:
			return statement{}, err
		case s.kind == kept || endedUndecided:
			if s.inExecComment { // the delimiter was inside the comment
				s.text = append(s.text, " */"...)
			}
			// The mysql client prints SHOW CREATE TABLE in a table whose rows end with "|".
			return statement{strings.TrimRight(string(s.text), " \t\r\n|"), s.firstLine}, nil
		case err != nil:
			return statement{}, err
		}
	}
}

// scan reads one statement.
func (s *script) scan() error {
	for {
		if s.lineStart {
			s.lineStart = false
			if ends, err := s.skipClientOutput(); ends || err != nil {
				return err
			}
		}
		ahead, peekErr := s.r.Peek(max(len("/*T!"), len(s.delimiter)))
		readFailed := peekErr != nil && peekErr != io.EOF
		if len(ahead) == 0 || readFailed {
			return peekErr
		}
		var err error
		has := func(prefix string) bool { return bytes.HasPrefix(ahead, []byte(prefix)) }
		switch c := ahead[0]; {
		case c == '\n':
			s.take(1)
			s.line, s.lineStart = s.line+1, true
			if s.oneLine {
				return nil
			}
		case c == ' ' || c == '\t' || c == '\r':
			s.take(1)
		case has(s.delimiter):
			s.drop(len(s.delimiter))
			return nil
		case has(`\G`) || has(`\g`):
			s.drop(2)
			return nil
		case c == '#':
			err = s.skipComment("\n")
		case has("--") && (len(ahead) == 2 || ahead[2] <= ' '): // "--" needs a space
			err = s.skipComment("\n")
		case has("/*!") || has("/*T!"): // a comment whose text MySQL or TiDB executes
			s.enterExecComment()
		case has("/*"):
			s.drop(2)
			err = s.skipComment("*/")
		case s.inExecComment && has("*/"):
			s.inExecComment = false
			s.take(2)
		case c == '\'' || c == '"' || c == '`':
			err = s.readQuoted(c)
		case s.kind == undecided:
			err = s.readKeyword()
		default:
			err = s.readToken(c)
		}
		if err != nil {
			return err
		}
		if *s.memory < 0 {
			return ErrTooLarge
		}
	}
}

// take moves n bytes, which Peek has shown, into the statement.
func (s *script) take(n int) {
	if s.kind != skipped && (len(s.words) > 0 || s.inExecComment) {
		b, _ := s.r.Peek(n)
		s.text = append(s.text, b...)
		*s.memory -= int64(n) * byteCost
	}
	s.drop(n)
}

func (s *script) drop(n int) { _, _ = s.r.Discard(n) }

// peekLine returns the beginning of the rest of the line.
func (s *script) peekLine() []byte {
	b, _ := s.r.Peek(512)
	b, _, _ = bytes.Cut(b, []byte("\n"))
	return b
}

var (
	execCommentStart = regexp.MustCompile(`^/\*(!\d*|T!(\[[\w,]*\])?)`)
	dumpHeader       = regexp.MustCompile(`^-- Host: .*\sDatabase: (\S+)`)
)

// enterExecComment reads the beginning of a comment that the server executes.
func (s *script) enterExecComment() {
	if len(s.text) == 0 {
		s.firstLine = s.line
	}
	s.inExecComment = true
	s.take(len(execCommentStart.Find(s.peekLine())))
}

// skipComment drops the input up to end, which is "*/" or a line feed. It keeps line feeds, so that
// line numbers stay right. If the comment is mysqldump's header, it notes the database.
func (s *script) skipComment(end string) error {
	if m := dumpHeader.FindSubmatch(s.peekLine()); m != nil {
		s.database = string(m[1])
	}
	line := s.line
	for afterCR := false; ; {
		b, err := s.r.Peek(len(end))
		switch {
		case string(b) == "\n" && end == "\n":
			return nil
		case string(b) == end:
			s.drop(len(end))
			if len(s.text) > 0 && s.kind != skipped {
				s.text = append(s.text, ' ')
			}
			return nil
		case err == io.EOF && end != "\n":
			return fmt.Errorf("the comment that begins in line %d has no end", line)
		case err != nil:
			return err
		case b[0] == '\n':
			s.line++
			s.take(1)
		case afterCR && b[0] > ' ' && end == "\n": // the comment would hide the statements after it
			return errors.New("a line ends with CR alone: convert the file with tr '\\r' '\\n'")
		default:
			afterCR = afterCR || b[0] == '\r'
			s.drop(1)
		}
	}
}

// readQuoted reads a string or a name.
func (s *script) readQuoted(quote byte) error {
	if len(s.words) == 0 {
		return s.unknownStatementError()
	}
	line := s.line
	s.take(1)
	for escaped := false; *s.memory >= 0; {
		b, err := s.r.Peek(max(1, s.r.Buffered()))
		if err == io.EOF {
			return fmt.Errorf("the %c in line %d is never closed", quote, line)
		} else if err != nil {
			return err
		}
		for i, c := range b {
			if c == '\n' {
				s.line++
			}
			if c == quote && !escaped {
				s.take(i + 1)
				return nil
			}
			escaped = !escaped && c == '\\' && quote != '`'
		}
		s.take(len(b))
	}
	return nil
}

func isWord(c byte) bool {
	lower := c | 0x20
	isLetter := 'a' <= lower && lower <= 'z'
	isDigit := '0' <= c && c <= '9'
	return isLetter || isDigit || c == '_' || c >= utf8.RuneSelf
}

// checkVisible refuses a word with a character such as a no-break space. The parser would take that
// for a part of a name.
func checkVisible(word []byte) error {
	for _, r := range string(word) {
		if r >= utf8.RuneSelf && !unicode.IsPrint(r) && utf8.Valid(word) {
			return fmt.Errorf("an invisible character, %U: delete it, or type a space instead", r)
		}
	}
	return nil
}

// readToken reads a word, or the sign c.
func (s *script) readToken(c byte) error {
	b, _ := s.r.Peek(s.r.Buffered())
	n := 1
	for isWord(c) && n < len(b) && isWord(b[n]) {
		n++
	}
	if s.kind == skipped {
		s.take(n)
		return nil
	}
	if err := checkVisible(b[:n]); err != nil {
		return err
	}
	s.take(n)
	*s.memory -= tokenCost
	switch c {
	case '(':
		if s.depth++; s.depth > maxNesting {
			return fmt.Errorf("more than %d parentheses are open", maxNesting)
		}
	case ')':
		s.depth--
	}
	return nil
}

// Statements that begin with these words change no definition of a table.
var skippedVerbs = strings.Fields(`INSERT REPLACE UPDATE DELETE TRUNCATE LOAD IMPORT SET LOCK UNLOCK
	START STOP BEGIN COMMIT ROLLBACK SAVEPOINT SELECT SHOW DESC DESCRIBE EXPLAIN GRANT REVOKE FLUSH
	ANALYZE OPTIMIZE ADMIN CHANGE RESET SPLIT EXIT QUIT`)

// The words after CREATE, ALTER, DROP or RENAME that decide about a statement.
var (
	keptObjects    = strings.Fields("TABLE TABLES INDEX DATABASE SCHEMA")
	countedObjects = strings.Fields("VIEW SEQUENCE TRIGGER PROCEDURE FUNCTION EVENT")
	ignoredObjects = strings.Fields("USER ROLE PLACEMENT RESOURCE BINDING TABLESPACE SERVER")
)

// readKeyword reads one of the first words of a statement, and decides whether to keep the
// statement.
func (s *script) readKeyword() error {
	line := s.peekLine()
	n := 0
	for n < len(line) && isWord(line[n]) {
		n++
	}
	if err := checkVisible(line[:n]); err != nil {
		return err
	}
	word := strings.ToUpper(string(line[:n]))
	// The first word is the verb. After CREATE, ALTER, DROP or RENAME, the statement stays
	// undecided until a word names the kind of object.
	switch first := len(s.words) == 0; {
	case first && word == "DELIMITER":
		rest := strings.Fields(string(line[n:]))
		if len(rest) == 0 {
			return errors.New("DELIMITER is missing its argument")
		}
		s.delimiter = rest[0]
		return s.skipComment("\n")
	case first && word == "USE":
		s.kind, s.oneLine = kept, len(bytes.TrimSpace(line[n:])) > 0
	case first && slices.Contains(skippedVerbs, word):
		s.skipStatement()
	case first && !slices.Contains([]string{"CREATE", "ALTER", "DROP", "RENAME"}, word):
		return s.unknownStatementError()
	case slices.Contains(countedObjects, word):
		s.skipStatement()
		if s.words[0] == "CREATE" {
			s.others++
		}
	case slices.Contains(ignoredObjects, word):
		s.skipStatement()
	case slices.Contains(keptObjects, word) || len(s.words) > 20: // the parser names what is wrong
		s.kind = kept
	}
	if len(s.text) == 0 {
		s.firstLine = s.line
	}
	s.words = append(s.words, word)
	s.take(max(n, 1))
	return nil
}

// skipStatement marks the current statement as skipped, and returns its bytes to the memory budget.
func (s *script) skipStatement() {
	*s.memory += int64(len(s.text)) * byteCost
	s.kind, s.text = skipped, s.text[:0]
}

func (s *script) unknownStatementError() error {
	line := s.peekLine()
	return fmt.Errorf("no statement that the tool reads begins with %+q", line[:min(len(line), 30)])
}

// What the mysql client prints around the answer to SHOW CREATE TABLE.
var (
	frame = regexp.MustCompile(`^(\*+ \d+\. row \*+|\+-[-+]*|\d+ rows? in set.*|Query OK, .*|` +
		`Database changed|\| Table +\| Create Table +\||Table\tCreate Table)\s*$`)
	prompt    = regexp.MustCompile(`^(?:mysql|(?:MySQL|MariaDB|TiDB) ?\[(.*?)\])>`)
	tableName = regexp.MustCompile(`^ *Table: `)
	label     = regexp.MustCompile(`^(Create Table: |\| .*? \| )CREATE `)
	batch     = regexp.MustCompile("^[^\t]+\tCREATE [^\t]*\\(\\\\n")
	unescaper = strings.NewReplacer(`\\`, `\`, `\n`, " ", `\t`, "\t", `\0`, "\x00")
)

// skipClientOutput drops the mysql client's own text at the start of a line: a prompt, a frame or a
// label. ends is true if the current statement ends here. A prompt or a frame that ends a statement
// stays in the input, for the next call.
func (s *script) skipClientOutput() (ends bool, err error) {
	line := s.peekLine()
	begun := len(s.words) > 0
	if begun && (len(line) == 0 || line[0] == '(' || line[0] == ' ') {
		return false, nil // most lines of a backup
	}
	if m := prompt.FindSubmatch(line); m != nil {
		s.lineStart = begun
		if !begun {
			s.drop(len(m[0]))
			if database := string(m[1]); database != "" && database != "(none)" {
				s.database = database
			}
		}
		return begun, nil
	}
	switch m := label.FindSubmatch(line); {
	case frame.Match(line):
		s.lineStart = begun
		if begun {
			return true, nil
		}
		return false, s.skipComment("\n")
	case begun: // the other forms come only before a statement
	case tableName.Match(line):
		return false, s.skipComment("\n")
	case m != nil:
		s.drop(len(m[1]))
	case batch.Match(line):
		return true, s.readBatchLine()
	}
	return false, nil
}

// readBatchLine reads a line that the client has written into a pipe: the name of a table, a tab,
// and the escaped statement.
func (s *script) readBatchLine() error {
	line, readErr := s.r.ReadSlice('\n') // the last line may come with io.EOF
	if errors.Is(readErr, bufio.ErrBufferFull) {
		return errors.New("the line is too long: let mysql write it with --raw and \\G")
	}
	_, text, _ := strings.Cut(string(line), "\t")
	inner := newScript(strings.NewReader(unescaper.Replace(text)), s.memory)
	st, err := inner.next()
	if err != nil && err != io.EOF {
		return err
	}
	s.others += inner.others
	if err != io.EOF { // the line defines a table
		s.text, s.kind, s.firstLine = append(s.text, st.text...), kept, s.line
	}
	s.line, s.lineStart = s.line+1, true
	return readErr
}
