// Package hint builds the sentences that tell the operator what to do next. A Message keeps
// plain words, commands of tikv-repair, and flags for the running command apart, so that callers
// can adapt them. It survives JSON.
package hint

import (
	"fmt"
	"slices"
	"strings"
)

// Program is the first word of every command.
const Program = "tikv-repair"

// Message is a sentence that may suggest commands. Say makes one.
type Message []Part

// Part is a part of a Text. Exactly one field is set.
type Part struct {
	Words string `json:"words,omitempty"`
	// Command is a command line without Program.
	Command []Arg `json:"command,omitempty"`
	// Flags are to be added to the command line that the operator has typed.
	Flags []Arg `json:"flags,omitempty"`
}

// Arg is one word of a command line.
type Arg struct {
	Text string `json:"text"`
	Kind Kind   `json:"kind,omitempty"`
}

// Flag is a long flag as the operator has typed it.
type Flag struct {
	Name string `json:"name"`
	// Value is empty for a flag that takes none, and for SecretFlag.
	Value string `json:"value,omitempty"`
}

// SecretFlag has a value that no printed command repeats, because people share the output.
const SecretFlag = "master-key-command"

// Args returns the flag as words of a command line.
func (f Flag) Args() []Arg {
	name := Arg{Text: "--" + f.Name}
	switch {
	case f.Name == SecretFlag:
		return []Arg{name, {Text: "…"}}
	case f.Value == "":
		return []Arg{name}
	case strings.HasPrefix(f.Value, "-"): // as a word of its own, it could be read as a flag
		return []Arg{{Text: name.Text + "=" + f.Value, Kind: Value}}
	}
	return []Arg{name, {Text: f.Value, Kind: Value}}
}

// Kind says how an Arg is written for a shell.
type Kind string

const (
	// Literal is our own word, such as a flag or the placeholder DIR. It is never quoted.
	Literal Kind = ""
	Value   Kind = "value"
	File    Kind = "file"
	// Dir is a data directory of TiKV or PD.
	Dir Kind = "dir"
)

// String returns the word as a shell reads it. A path never looks like a flag.
func (a Arg) String() string {
	switch {
	case a.Kind == Literal:
		return a.Text
	case a.Kind != Value && strings.HasPrefix(a.Text, "-"):
		return Quote("./" + a.Text)
	}
	return Quote(a.Text)
}

func (p Part) String() string {
	var words []string
	if p.Command != nil {
		words = append(words, Program)
	}
	for _, a := range slices.Concat(p.Command, p.Flags) {
		words = append(words, a.String())
	}
	return p.Words + strings.Join(words, " ")
}

// String returns the sentence, with each command as a shell reads it.
func (t Message) String() string {
	var b strings.Builder
	for _, p := range t {
		b.WriteString(p.String())
	}
	return b.String()
}

// Words returns a text without commands. It interprets nothing in s.
func Words(s string) Message {
	if s == "" {
		return nil
	}
	return Message{{Words: s}}
}

// Say formats like fmt.Sprintf. The format is a constant, and has each command between backticks,
// without Program. Backticks that begin with a flag are about the running command:
//
//	Say("to go back: `undo %D`; to continue anyway: `--force=%s`", dir, name)
//
// In a command, %D is a data directory, %F a file, and every other verb a value. All are quoted for
// a shell, and a []string gives one word for each element. Outside a command, %s also takes a Text.
func Say(format string, args ...any) Message {
	var b Builder
	for {
		literal, rest, found := strings.Cut(format, "%")
		b.Literal(literal)
		// The verb ends at the first character that is no flag, width or precision.
		end := strings.IndexFunc(rest, func(r rune) bool {
			return !strings.ContainsRune("+-# .0123456789", r)
		})
		if !found || end < 0 {
			return b.Text()
		}
		verb := "%" + rest[:end+1]
		format = rest[end+1:]
		if verb == "%%" {
			b.Literal("%")
			continue
		}
		var arg any
		if len(args) > 0 {
			arg, args = args[0], args[1:]
		}
		kind := Value
		switch verb {
		case "%D":
			kind, verb = Dir, "%s"
		case "%F":
			kind, verb = File, "%s"
		}
		switch v := arg.(type) {
		case Message:
			b.Append(v)
		case []string:
			for i, s := range v {
				if i > 0 {
					b.Literal(" ")
				}
				b.Value(kind, s)
			}
		default:
			b.Value(kind, fmt.Sprintf(verb, v))
		}
	}
}

// Or divides the alternatives of a Text. In a format, it is always a Part of its own.
const Or = "; "

// Builder makes a Text out of our own words, in the notation of Say, and values of any origin.
type Builder struct {
	// text has the finished parts.
	text Message
	// inCommand is true between an opening and a closing backtick.
	inCommand bool
	// args are the words since the opening backtick. The closing one makes a Part of them.
	args []Arg
	// inWord is true if no space has followed the last of args. The next value then continues that
	// word, as in --force=%s.
	inWord bool
}

// Literal adds our own words.
func (b *Builder) Literal(s string) {
	// Each backtick begins or ends a command.
	for i, piece := range strings.Split(s, "`") {
		if i > 0 {
			b.toggleCommand()
		}
		if b.inCommand {
			for j, word := range strings.Split(piece, " ") {
				// A space ends an argument. Text before the first space continues the last one.
				b.inWord = b.inWord && j == 0
				if word != "" {
					b.Value(Literal, word)
				}
			}
			continue
		}
		// Or divides alternatives, and becomes a Part of its own.
		for j, words := range strings.Split(piece, Or) {
			if j > 0 {
				b.add(Part{Words: Or})
			}
			b.add(Words(words)...)
		}
	}
}

// Value adds a value. It interprets nothing in s.
func (b *Builder) Value(kind Kind, s string) {
	switch {
	case !b.inCommand:
		b.add(Words(s)...)
	case b.inWord:
		last := &b.args[len(b.args)-1]
		last.Text, last.Kind = last.Text+s, Value
	default:
		b.args, b.inWord = append(b.args, Arg{s, kind}), true
	}
}

// toggleCommand handles a backtick. A closing one adds the collected words: as Flags if they begin
// with a flag other than --help, and otherwise as a Command.
func (b *Builder) toggleCommand() {
	switch {
	case len(b.args) == 0:
	case strings.HasPrefix(b.args[0].Text, "-") && b.args[0].Text != "--help":
		b.add(Part{Flags: b.args})
	default:
		b.add(Part{Command: b.args})
	}
	b.inCommand, b.args, b.inWord = !b.inCommand, nil, false
}

// add appends parts, and joins the words of one alternative.
func (b *Builder) add(parts ...Part) {
	joins := func(p Part) bool { return p.Words != "" && p.Words != Or }
	for _, p := range parts {
		if n := len(b.text) - 1; n >= 0 && joins(p) && joins(b.text[n]) {
			b.text[n].Words += p.Words
		} else {
			b.text = append(b.text, p)
		}
	}
}

// Append adds a text. It is not for the inside of a command.
func (b *Builder) Append(t Message) { b.add(t...) }

// Text returns what has been added.
func (b *Builder) Text() Message { return b.text }
