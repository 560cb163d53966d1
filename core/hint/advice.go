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

// Message is a sentence that may suggest commands. Say makes one. A semicolon divides it into
// alternatives. This one has two, one with a Command and one with Flags:
//
//	to go back: `undo DIR`; to continue anyway: `--force=NAME`
type Message []Part

// Part is a part of a Message. Exactly one field is set.
type Part struct {
	Words   string  `json:"words,omitempty"`
	Command Command `json:"command,omitempty"`
	// Flags are to be added to the command line that the operator has typed.
	Flags []Arg `json:"flags,omitempty"`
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

// Words returns a message without commands. It interprets nothing in s.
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
// a shell, and a []string gives one word for each element. %s also takes the []Arg of Args inside a
// command, and a Message outside of one.
func Say(format string, args ...any) Message {
	var b Builder
	b.format(format, args)
	return b.Message()
}

// Args returns some words of a command line. The format is that of Say between backticks.
func Args(format string, args ...any) []Arg {
	b := Builder{inCommand: true}
	b.format(format, args)
	return b.args
}

func (b *Builder) format(format string, args []any) {
	for {
		literal, rest, found := strings.Cut(format, "%")
		b.Literal(literal)
		// The verb ends at the first character that is no flag, width or precision.
		end := strings.IndexFunc(rest, func(r rune) bool {
			return !strings.ContainsRune("+-# .0123456789", r)
		})
		if !found || end < 0 {
			return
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
		case Command:
			b.args, b.inWord = append(b.args, v...), false
		case []Arg:
			b.args, b.inWord = append(b.args, v...), false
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

// or divides the alternatives of a Message. In a format, it is always a Part of its own.
const or = "; "

// Builder makes a Message out of our own words, in the notation of Say, and values of any origin.
type Builder struct {
	// parts has the finished parts.
	parts Message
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
				// A space ends an argument. A piece before the first space continues the last one.
				b.inWord = b.inWord && j == 0
				if word != "" {
					b.Value(Literal, word)
				}
			}
			continue
		}
		for j, words := range strings.Split(piece, or) {
			if j > 0 {
				b.add(Part{Words: or})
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
		b.args, b.inWord = append(b.args, newArg(kind, s)), true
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
	joins := func(p Part) bool { return p.Words != "" && p.Words != or }
	for _, p := range parts {
		if n := len(b.parts) - 1; n >= 0 && joins(p) && joins(b.parts[n]) {
			b.parts[n].Words += p.Words
		} else {
			b.parts = append(b.parts, p)
		}
	}
}

// Append adds a message. It is not for the inside of a command.
func (b *Builder) Append(t Message) { b.add(t...) }

// Message returns what has been added.
func (b *Builder) Message() Message { return b.parts }
