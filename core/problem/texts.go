package problem

import (
	_ "embed"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"text/template"
	"text/template/parse"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// texts has an entry for each problem, with empty lines between the entries. An entry has the name
// on its first line, then the message, and then "next: " and the next step. A line break in these
// two counts as a space. A next step has its commands and flags between backticks, as in
// hint.Say. An entry without a next step is a template that other entries include.
//
//go:embed texts.txt
var texts string

// templates parses each entry of texts into two templates. That for the message has the name of the
// problem, and that for the next step has nextSuffix after the name.
var templates = sync.OnceValue(func() *template.Template {
	all := template.New("").Funcs(template.FuncMap{"join": strings.Join, "keys": hexKeys,
		"less": func(a, b uint64) uint64 { return a - min(a, b) },
		"list": func(ids []uint64) string { return strings.ReplaceAll(humanize.IDs(ids), " ", "") },
		"plural": func(n any, one, many string) string {
			if s := fmt.Sprint(n); s != "1" {
				return s + " " + many
			}
			return "1 " + one
		},
		"someRegions": func(ids []uint64) string {
			n := min(len(ids), 5)
			return regionList(ids[:n], len(ids)-n)
		},
		"quoted": hint.Quote, "bytes": humanize.Bytes,
		"file":    func(path string) hint.Arg { return hint.Arg{Text: path, Kind: hint.File} },
		"dir":     func(dir string) dataDirs { return dataDirs{dir} },
		"dirs":    func(dirs []string) dataDirs { return dirs },
		"value":   sharedStepWriter.addFact,
		"regions": regionList, "stores": humanize.Stores})
	for entry := range strings.SplitSeq(strings.TrimSpace(texts), "\n\n") {
		name, words, _ := strings.Cut(entry, "\n")
		what, then, _ := strings.Cut(words, "\nnext: ")
		template.Must(all.New(name).Parse(strings.ReplaceAll(what, "\n", " ")))
		t := template.Must(all.New(name + nextSuffix).Parse(strings.ReplaceAll(then, "\n", " ")))
		pipeToValue(t.Root)
	}
	return all
})

const nextSuffix = " next"

// pipeToValue appends "| value" to each action that prints, as html/template does with its
// escapers. So a backtick or a space in a fact never becomes a part of a command's syntax.
func pipeToValue(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		switch n := node.(type) {
		case *parse.ActionNode:
			if len(n.Pipe.Decl) == 0 {
				n.Pipe.Cmds = append(n.Pipe.Cmds, &parse.CommandNode{NodeType: parse.NodeCommand,
					Args: []parse.Node{parse.NewIdentifier("value")}})
			}
		case *parse.IfNode:
			pipeToValue(n.List)
			pipeToValue(n.ElseList)
		case *parse.WithNode:
			pipeToValue(n.List)
			pipeToValue(n.ElseList)
		case *parse.RangeNode:
			pipeToValue(n.List)
		}
	}
}

// dataDirs marks strings in a template as data directories, so that they become hint.Dir.
type dataDirs []string

// stepWriter builds a hint.Message while the template of a next step runs. The literal text of
// the template arrives through Write, and each fact through addFact.
type stepWriter struct {
	sync.Mutex
	// b has the next step so far. Advice resets it, and holds the mutex while the template runs.
	b hint.Builder
}

// sharedStepWriter is the only stepWriter, because the templates are bound to its addFact.
var sharedStepWriter stepWriter

func (w *stepWriter) Write(p []byte) (int, error) {
	w.b.Literal(string(p))
	return len(p), nil
}

// addFact is the template function "value". It adds a fact to the next step, and returns "" so that
// the template itself prints nothing.
func (w *stepWriter) addFact(fact any) string {
	switch v := fact.(type) {
	case NextStep:
		w.b.Append(hint.Message(v))
	case hint.Arg:
		w.b.Value(v.Kind, v.Text)
	case dataDirs:
		if strings.Join(v, "") == "" {
			w.b.Literal("DIR")
			break
		}
		for _, dir := range v {
			w.b.Literal(" ")
			w.b.Value(hint.Dir, dir)
		}
	default:
		w.b.Value(hint.Value, fmt.Sprint(v))
	}
	return ""
}

// NextStep is a next step among the facts of a problem. In Record it is a sentence.
type NextStep hint.Message

func (s NextStep) String() string { return hint.Message(s).String() }

// MarshalText gives the sentence.
func (s NextStep) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads the sentence as words.
func (s *NextStep) UnmarshalText(b []byte) error {
	*s = NextStep(hint.Words(string(b)))
	return nil
}

// worded is a problem with words of its own, such as one from the report of a store.
type worded interface {
	What() string
	Advice() hint.Message
}

// What says in one sentence what is wrong.
func What(p Problem) string {
	if w, ok := p.(worded); ok {
		return w.What()
	}
	var b strings.Builder
	if err := templates().ExecuteTemplate(&b, p.Name(), p); err != nil {
		fmt.Fprintf(&b, " (%v)", err) // the tests fill in every entry
	}
	return b.String()
}

// Advice is the next step.
func Advice(p Problem) hint.Message {
	if w, ok := p.(worded); ok {
		return w.Advice()
	}
	sharedStepWriter.Lock()
	defer sharedStepWriter.Unlock()
	sharedStepWriter.b = hint.Builder{}
	if err := templates().ExecuteTemplate(&sharedStepWriter, p.Name()+nextSuffix, p); err != nil {
		return hint.Words(err.Error()) // the tests fill in every entry
	}
	return sharedStepWriter.b.Message()
}

// Next is Advice as a sentence.
func Next(p Problem) string { return Advice(p).String() }

// hexKeys describes a range of encoded keys. A problem does not know the API version, so the prefix
// of a keyspace stays a part of the key.
func hexKeys(start, end string) string {
	lower, _ := hex.DecodeString(start)
	upper, _ := hex.DecodeString(end)
	return humanize.Keys(lower, upper, false)
}
