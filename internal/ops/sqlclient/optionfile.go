package sqlclient

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// option is a line of an option file. No error shows its value, which may be a password.
type option struct {
	name, value string
	bare        bool // the line has no =
	path        string
	line        int
}

const correctLine = "correct that line"

func (o option) refuse(reason, next string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "read", Path: o.path,
		Reason: fmt.Sprintf("line %d: %s", o.line, reason), Advice: hint.Words(next)}
}

// readOptions reads an option file, which need not exist, and the files that it includes.
func readOptions(fs fsys.FS, path string) (options, error) {
	file := options{}
	if _, err := fs.Stat(path); path == "" || errors.Is(err, os.ErrNotExist) {
		return file, nil
	}
	return file, parser{fs: fs, home: fs.PathDir(path), use: file.add}.read(path)
}

// parser reads the syntax of the mysql client. Libraries for INI files read other passwords: they
// know neither its escapes nor its comments, and take a backtick for a quote.
type parser struct {
	fs    fsys.FS
	home  string
	depth int                // of includes
	use   func(option) error // gets the options of clientGroups, in their order
}

// clientGroups are the groups that the mysql or the mariadb client reads.
var clientGroups = []string{"client", "mysql", "client-server", "client-mariadb", "mariadb-client"}

const (
	blanks   = " \t\n\v\f\r"
	maxDepth = 10 // as in the client
)

func (p parser) read(path string) error {
	// The client ignores such a file, but we would then ignore its demand for TLS.
	if st, err := p.fs.Stat(path); err == nil && st.Mode().IsRegular() && st.Mode()&0o002 != 0 {
		return &errs.Error{Class: errs.ErrUsage, Op: "read", Path: path,
			Reason: "all users may change this file",
			Advice: hint.Words("check its options, and run: chmod o-w " + hint.Quote(path))}
	}
	content, err := fsys.ReadText(p.fs, path, 1<<20)
	if err != nil {
		return err
	}
	return p.parse(path, string(content))
}

func (p parser) parse(path, content string) (err error) {
	var group string // with its [
	for i, text := range strings.Split(content, "\n") {
		o := option{path: path, line: i + 1}
		switch text = strings.Trim(text, blanks); {
		case text == "" || text[0] == '#' || text[0] == ';':
		case text[0] == '!':
			err = p.include(o, strings.TrimLeft(text[1:], blanks))
		case text[0] == '[' && strings.Contains(text, "]"):
			group = strings.ToLower(strings.TrimRight(text[:strings.Index(text, "]")], blanks))
		case text[0] == '[' || group == "":
			err = o.refuse("a group such as [client] is expected", correctLine)
		case slices.Contains(clientGroups, group[1:]):
			name, value, found := strings.Cut(withoutComment(text), "=")
			o.name, o.value, o.bare = strings.Trim(name, blanks), unquote(value), !found
			err = p.use(o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// include follows !include or !includedir. Unlike the client, it does not skip a missing file.
func (p parser) include(at option, directive string) error {
	end := max(strings.IndexAny(directive, blanks), 0)
	keyword, path := directive[:end], strings.TrimLeft(directive[end:], blanks)
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		path = p.fs.PathJoin(p.home, rest)
	}
	if keyword != "include" && keyword != "includedir" {
		return at.refuse("!include FILE or !includedir DIR is expected", correctLine)
	}
	if p.depth++; p.depth > maxDepth {
		return at.refuse("!"+keyword+" is nested too deeply", correctLine)
	}
	if _, err := p.fs.Stat(path); errors.Is(err, os.ErrNotExist) {
		return at.refuse("the path after !"+keyword+" does not exist", correctLine)
	}
	if keyword == "include" {
		return p.read(path)
	}
	names, err := p.fs.List(path)
	slices.Sort(names)
	for _, name := range names {
		if err == nil && strings.HasSuffix(name, ".cnf") {
			err = p.read(p.fs.PathJoin(path, name))
		}
	}
	return errs.IO("list", path, err)
}

// withoutComment cuts a line at the first # outside of quotes.
func withoutComment(text string) string {
	var quote byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c == '#':
			return text[:i]
		}
	}
	return text
}

var escapes = strings.NewReplacer(`\b`, "\b", `\t`, "\t", `\n`, "\n", `\r`, "\r", `\s`, " ",
	`\\`, `\`, `\"`, `"`, `\'`, `'`)

func unquote(v string) string {
	v = strings.Trim(v, blanks)
	if n := len(v); n >= 2 && v[0] == v[n-1] && (v[0] == '"' || v[0] == '\'') {
		v = v[1 : n-1]
	}
	return escapes.Replace(v)
}
