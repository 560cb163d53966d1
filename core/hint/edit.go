package hint

import (
	"slices"
	"strings"
)

// The code that finds a problem does not know the operator's command line or host. With these
// methods, its callers inspect a Text and adapt it.
//
// A Text is a list of parts. Each part has plain Words, a Command, or Flags to add to the running
// command. The separator Or, a semicolon, divides a Text into alternatives. This Text has two, one
// with a Command and one with Flags:
//
//	to go back: `undo DIR`; to continue anyway: `--force=NAME`

// IfTyped returns t if it has something for the operator to type: a command or a flag. Otherwise it
// returns nil, because the plain string of t is then all that a caller needs to keep.
func (t Message) IfTyped() Message {
	if slices.ContainsFunc(t, func(p Part) bool { return p.Words == "" }) {
		return t
	}
	return nil
}

// Including returns the text with a command in place of those with the same name. If there are
// none, the command comes first.
func (t Message) Including(command Message) Message {
	out, isPlaced := slices.Clone(t), false
	for i, p := range out {
		if len(p.Command) > 0 && p.Command[0] == command[0].Command[0] {
			out[i], isPlaced = command[0], true
		}
	}
	if isPlaced {
		return out
	}
	return Say("%s; then: %s", command, t)
}

// HasFlag tells whether the text suggests a flag, alone or in a command.
func (t Message) HasFlag(name string) bool {
	return slices.ContainsFunc(t, func(p Part) bool {
		return slices.Contains(FlagNames(slices.Concat(p.Command, p.Flags)), name)
	})
}

// FlagNames returns the long flags among args, without dashes and values.
func FlagNames(args []Arg) (names []string) {
	for _, a := range args {
		if flag, ok := strings.CutPrefix(a.Text, "--"); ok && a.Kind != Dir && a.Kind != File {
			name, _, _ := strings.Cut(flag, "=")
			names = append(names, name)
		}
	}
	return names
}

// Speller returns a text as the operator must type it, for example with the flag --rsh.
type Speller func(Message) Message

// Respell is for a caller that keeps the same advice twice, as a Text and as its string. It
// replaces *value by spell(*value), and updates *sentence to match. If *value is nil, it does
// nothing.
func (spell Speller) Respell(value *Message, sentence *string) {
	if *value != nil {
		*value = spell(*value)
		*sentence = value.String()
	}
}

// Dirs returns the data directories in the commands of the text.
func (t Message) Dirs() (dirs []string) {
	for _, p := range t {
		for _, a := range p.Command {
			if a.Kind == Dir {
				dirs = append(dirs, a.Text)
			}
		}
	}
	return dirs
}

// MapDirs returns the text with each data directory replaced, for example by HOST:DIR.
func (t Message) MapDirs(to func(dir string) string) Message {
	mapped := func(args []Arg) []Arg {
		args = slices.Clone(args)
		for i, a := range args {
			if a.Kind == Dir {
				args[i].Text = to(a.Text)
			}
		}
		return args
	}
	out := slices.Clone(t)
	for i, p := range out {
		out[i].Command, out[i].Flags = mapped(p.Command), mapped(p.Flags)
	}
	return out
}

// In returns the text with dir in place of DIR, where that placeholder ends a command: `undo DIR`
// becomes `undo /data`. If names of commands are given, it changes only those commands.
func (t Message) In(dir string, commands ...string) Message {
	out := slices.Clone(t)
	for i, p := range out {
		last := len(p.Command) - 1
		endsWithPlaceholder := last > 0 && p.Command[last] == Arg{Text: "DIR"}
		if !endsWithPlaceholder {
			continue
		}
		if name := p.Command[0].Text; commands == nil || slices.Contains(commands, name) {
			out[i].Command = append(slices.Clone(p.Command[:last]), Arg{dir, Dir})
		}
	}
	return out
}

// InCluster returns the text with the directories of a cluster in place of DIR… and --pd PD-DIR in
// its commands. If pds is empty, they lose that flag.
func (t Message) InCluster(stores, pds []string) Message {
	out := slices.Clone(t)
	for i, p := range out {
		var args []Arg
		for j, a := range p.Command {
			switch {
			case a == Arg{Text: "DIR…"}:
				for _, dir := range stores {
					args = append(args, Arg{dir, Dir})
				}
			case a == Arg{Text: "PD-DIR"} && j > 0 && p.Command[j-1].Text == "--pd":
				// Drop the --pd that is copied already: each directory gets its own.
				args = args[:len(args)-1]
				for _, dir := range pds {
					args = append(args, Arg{Text: "--pd"}, Arg{dir, Dir})
				}
			default:
				args = append(args, a)
			}
		}
		out[i].Command = args
	}
	return out
}

// WithFlagsAsWords returns the text with its Flags turned into plain words. Use it if the flags
// are meant for a later command, and not for the running one.
func (t Message) WithFlagsAsWords() Message {
	var b Builder
	for _, p := range t {
		if p.Flags != nil {
			p = Part{Words: p.String()}
		}
		b.add(p)
	}
	return b.Text()
}

// For returns the text without the alternatives that need a flag which the running command lacks.
// has gets the name of a flag without dashes.
func (t Message) For(has func(flag string) bool) Message {
	return t.without(func(p Part) bool {
		return slices.ContainsFunc(FlagNames(p.Flags), func(name string) bool { return !has(name) })
	})
}

// WithoutCommands returns the text without the alternatives that have a command.
func (t Message) WithoutCommands() Message {
	return t.without(func(p Part) bool { return p.Command != nil })
}

// without returns the text without the alternatives that have an unwanted part.
func (t Message) without(unwanted func(Part) bool) Message {
	var out Message
	for len(t) > 0 {
		n := slices.IndexFunc(t, func(p Part) bool { return p.Words == Or })
		if n < 0 {
			n = len(t)
		}
		if !slices.ContainsFunc(t[:n], unwanted) {
			if len(out) > 0 {
				out = append(out, Part{Words: Or})
			}
			out = append(out, t[:n]...)
		}
		t = t[min(n+1, len(t)):]
	}
	return out
}
