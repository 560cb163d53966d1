package hint

import (
	"encoding/json"
	"slices"
	"strings"
)

// Command is a command line without Program: the name of the command, and then its flags and
// arguments. The words keep their order, because reports and plans store and hash them.
type Command []Arg

// Arg is one word of a command line.
type Arg struct {
	Text string `json:"text"`
	Kind Kind   `json:"kind,omitzero"`
}

// Kind says what an Arg stands for, and so how it is written for a shell.
type Kind string

const (
	// Literal is our own word, such as a flag. It is never quoted.
	Literal Kind = ""
	Value   Kind = "value"
	File    Kind = "file"
	// Dir is a data directory of TiKV or PD.
	Dir Kind = "dir"

	// The placeholders stand for data directories that the writer of a command does not know.
	oneStore  Kind = "store"
	allStores Kind = "stores"
	onePD     Kind = "pd"
	allPDs    Kind = "pds"
)

// placeholders has their words, in the notation of Say and in JSON.
var placeholders = map[string]Kind{
	"DIR": oneStore, "DIR…": allStores, "PD-DIR": onePD, "PD-DIR…": allPDs}

func (k Kind) isPlaceholder() bool {
	return k == oneStore || k == allStores || k == onePD || k == allPDs
}

// IsZero tells whether JSON omits the kind. It does so for our own words.
func (k Kind) IsZero() bool { return k == Literal || k.isPlaceholder() }

// newArg returns a word, and recognizes a placeholder among our own words.
func newArg(kind Kind, text string) Arg {
	if kind == Literal {
		kind = placeholders[text]
	}
	return Arg{text, kind}
}

// UnmarshalJSON gives a placeholder its kind back.
func (a *Arg) UnmarshalJSON(b []byte) error {
	type plain Arg
	var stored plain
	err := json.Unmarshal(b, &stored)
	*a = newArg(stored.Kind, stored.Text)
	return err
}

// String returns the word as a shell reads it. A path never looks like a flag.
func (a Arg) String() string {
	switch {
	case a.Kind.IsZero():
		return a.Text
	case a.Kind != Value && strings.HasPrefix(a.Text, "-"):
		return Quote("./" + a.Text)
	}
	return Quote(a.Text)
}

// Flag is a long flag as the operator has typed it.
type Flag struct {
	Name string `json:"name"`
	// Value is empty for a flag that takes none, and for SecretFlag.
	Value string `json:"value,omitempty"`
}

// SecretFlag has a value that no printed command repeats, because people share the output.
const SecretFlag = "master-key-command"

// FlagArgs returns flags as words of a command line.
func FlagArgs(flags ...Flag) (args []Arg) {
	for _, f := range flags {
		switch name := (Arg{Text: "--" + f.Name}); {
		case f.Name == SecretFlag:
			args = append(args, name, Arg{Text: "…"})
		case f.Value == "":
			args = append(args, name)
		case strings.HasPrefix(f.Value, "-"): // as a word of its own, it could be read as a flag
			args = append(args, Arg{name.Text + "=" + f.Value, Value})
		default:
			args = append(args, name, Arg{f.Value, Value})
		}
	}
	return args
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

var pdFlag = Arg{Text: "--pd"}

// PDFlags returns one --pd for each data directory.
func PDFlags(dirs []string) (args []Arg) {
	for _, dir := range dirs {
		args = append(args, pdFlag, Arg{dir, Dir})
	}
	return args
}

// Name returns the first word; "" if there is none.
func (c Command) Name() string {
	if len(c) == 0 {
		return ""
	}
	return c[0].Text
}

// With returns the command with more flags, directly after its name.
func (c Command) With(flags []Arg) Command { return slices.Concat(c[:1], flags, c[1:]) }

// Without returns the command without a flag, such as "pd-url", and without its value.
func (c Command) Without(flag string) Command {
	if at := slices.Index(c, Arg{Text: "--" + flag}); at >= 0 {
		return slices.Concat(c[:at], c[min(at+2, len(c)):])
	}
	return c
}

// Dirs returns the data directories in the command, also those that are values of flags.
func (c Command) Dirs() (dirs []string) {
	for _, a := range c {
		if a.Kind == Dir {
			dirs = append(dirs, a.Text)
		}
	}
	return dirs
}

// HasPlaceholder tells whether the operator must still fill in a data directory.
func (c Command) HasPlaceholder() bool {
	return slices.ContainsFunc(c, func(a Arg) bool { return a.Kind.isPlaceholder() })
}

// IsForAllStores tells whether the command has the placeholder for all stores.
func (c Command) IsForAllStores() bool {
	return slices.ContainsFunc(c, func(a Arg) bool { return a.Kind == allStores })
}

// WithoutDirs returns the command without the directories of a cluster, their placeholders, and the
// --pd before them. The placeholder for one store stays, because the operator must choose it.
func (c Command) WithoutDirs() (kept Command) {
	for i, a := range c {
		if a.Kind != Dir && (!a.Kind.isPlaceholder() || a.Kind == oneStore) {
			kept = append(kept, a)
		} else if i > 0 && c[i-1] == pdFlag {
			kept = kept[:len(kept)-1]
		}
	}
	return kept
}

// flagsWithDir take a data directory as their value.
var flagsWithDir = []Arg{pdFlag, {Text: "--other-store"}, {Text: "--from"}}

// MapOperands returns the command with each data directory replaced that is no value of a flag.
func (c Command) MapOperands(to func(dir string) string) Command {
	c = slices.Clone(c)
	for i, a := range c {
		if a.Kind == Dir && (i == 0 || !slices.Contains(flagsWithDir, c[i-1])) {
			c[i].Text = to(a.Text)
		}
	}
	return c
}
