package hint

import "slices"

// The code that finds a problem does not know the operator's command line or host. With these
// methods, its callers adapt a Message. None of them changes its receiver.

// IfTyped returns t if it has something for the operator to type: a command or a flag. Otherwise it
// returns nil, because the plain string of t is then all that a caller needs to keep.
func (t Message) IfTyped() Message {
	if slices.ContainsFunc(t, func(p Part) bool { return p.Words == "" }) {
		return t
	}
	return nil
}

// Equal tells whether two messages have the same parts.
func (t Message) Equal(other Message) bool {
	return slices.EqualFunc(t, other, func(a, b Part) bool {
		return a.Words == b.Words && slices.Equal(a.Command, b.Command) &&
			slices.Equal(a.Flags, b.Flags)
	})
}

// Speller returns a message as the operator must type it, for example with the flag --rsh.
type Speller func(Message) Message

// Respell is for a caller that keeps the same advice twice, as a Message and as its string. It
// replaces *value by spell(*value), and updates *sentence to match. If *value is nil, it does
// nothing.
func (spell Speller) Respell(value *Message, sentence *string) {
	if *value != nil {
		*value = spell(*value)
		*sentence = value.String()
	}
}

// MapCommands returns the message with each command replaced.
func (t Message) MapCommands(to func(Command) Command) Message {
	t = slices.Clone(t)
	for i, p := range t {
		if len(p.Command) > 0 {
			t[i].Command = to(p.Command)
		}
	}
	return t
}

// With returns the message with more flags in each command.
func (t Message) With(flags []Arg) Message {
	return t.MapCommands(func(c Command) Command { return c.With(flags) })
}

// Including returns the message with the commands of first in place of those with the same name. If
// there are none, first precedes the message.
func (t Message) Including(first Message) Message {
	isPlaced := false
	out := t.MapCommands(func(c Command) Command {
		for _, p := range first {
			if p.Command.Name() == c.Name() {
				c, isPlaced = p.Command, true
			}
		}
		return c
	})
	if isPlaced {
		return out
	}
	return Say("%s; then: %s", first, t)
}

// MapDirs returns the message with each data directory replaced, for example by HOST:DIR.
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

// In returns the message with dir in place of DIR, where that placeholder ends a command:
// `undo DIR` becomes `undo /data`. If names of commands are given, it changes only those.
func (t Message) In(dir string, commands ...string) Message {
	return t.MapCommands(func(c Command) Command {
		last := len(c) - 1
		if c[last].Kind != oneStore || commands != nil && !slices.Contains(commands, c.Name()) {
			return c
		}
		return append(slices.Clone(c[:last]), Arg{dir, Dir})
	})
}

// InCluster returns the message with the directories of a cluster in place of DIR… and --pd PD-DIR
// in its commands. If pds is empty, they lose that flag.
func (t Message) InCluster(stores, pds []string) Message {
	return t.MapCommands(func(c Command) (filled Command) {
		for i, a := range c {
			switch {
			case a.Kind == allStores:
				filled = append(filled, Args("%D", stores)...)
			case a.Kind == onePD && i > 0 && c[i-1] == pdFlag: // each directory gets its own --pd
				filled = append(filled[:len(filled)-1], PDFlags(pds)...)
			default:
				filled = append(filled, a)
			}
		}
		return filled
	})
}

// CompleteFlags returns the message with an entire command line in place of the Flags of each part.
// If line returns nil, the part stays.
func (t Message) CompleteFlags(line func(flags []Arg) Message) (out Message) {
	for _, p := range t {
		var command Message
		if p.Flags != nil {
			command = line(p.Flags)
		}
		if command == nil {
			command = Message{p}
		}
		out = append(out, command...)
	}
	return out
}

// WithFlagsAsWords returns the message with its Flags turned into plain words. Use it if the flags
// are meant for a later command, and not for the running one.
func (t Message) WithFlagsAsWords() Message {
	var b Builder
	for _, p := range t {
		if p.Flags != nil {
			p = Part{Words: p.String()}
		}
		b.add(p)
	}
	return b.Message()
}

// Join returns one message that has the given ones as its alternatives. It skips empty ones.
func Join(alternatives ...Message) (all Message) {
	for _, t := range alternatives {
		if len(all) > 0 && len(t) > 0 {
			all = append(all, Part{Words: or})
		}
		all = append(all, t...)
	}
	return all
}

// Alternatives reverts Join.
func (t Message) Alternatives() (all []Message) {
	for len(t) > 0 {
		n := slices.IndexFunc(t, func(p Part) bool { return p.Words == or })
		if n < 0 {
			n = len(t)
		}
		if n > 0 {
			all = append(all, t[:n:n])
		}
		t = t[min(n+1, len(t)):]
	}
	return all
}

// For returns the message without the alternatives that need a flag which the running command
// lacks. has gets the name of a flag without dashes.
func (t Message) For(has func(flag string) bool) Message {
	return t.without(func(p Part) bool {
		return slices.ContainsFunc(FlagNames(p.Flags), func(name string) bool { return !has(name) })
	})
}

// WithoutCommands returns the message without the alternatives that have a command.
func (t Message) WithoutCommands() Message {
	return t.without(func(p Part) bool { return p.Command != nil })
}

// without returns the message without the alternatives that have an unwanted part.
func (t Message) without(unwanted func(Part) bool) Message {
	return Join(slices.DeleteFunc(t.Alternatives(),
		func(way Message) bool { return slices.ContainsFunc(way, unwanted) })...)
}
