package term

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Directory is a flag that names a directory. See fsys.Abs.
type Directory string

func (d *Directory) Set(text string) error {
	p, err := fsys.Abs(text)
	*d = Directory(p)
	return err
}

func (d *Directory) Type() string   { return "directory" }
func (d *Directory) String() string { return string(*d) }

// Directories is a flag that names one more directory each time.
type Directories []string

func (d *Directories) Set(text string) error {
	p, err := fsys.Abs(text)
	*d = append(*d, p)
	return err
}

func (d *Directories) Type() string   { return "directory" }
func (d *Directories) String() string { return strings.Join(*d, " ") }

// List is a flag with several values. Commas and spaces divide them, as in every log and table from
// which people copy ids; repeating the flag adds more.
type List []string

func (l *List) Set(text string) error {
	*l = append(*l, SplitList(text)...)
	return nil
}

func (l *List) Type() string   { return "list" }
func (l *List) String() string { return strings.Join(*l, ",") }

// SplitList returns the values of a list. Quotes, and brackets around the entire list, may have
// been copied with it. An SQL name in backquotes is not split, and keeps its backquotes.
func SplitList(text string) []string {
	text = strings.Trim(text, " \t\r\n\"'")
	if inner, ok := strings.CutPrefix(text, "["); ok {
		if inner, ok = strings.CutSuffix(inner, "]"); ok {
			text = inner
		}
	}
	var values []string
	start, inName := 0, false
	// The added comma ends the last value, even if a backquote is still open.
	for i, r := range text + "," {
		divides := unicode.IsSpace(r) || strings.ContainsRune(",;\"'，、", r)
		if r == '`' {
			inName = !inName
		}
		if (divides && !inName) || i == len(text) {
			if i > start {
				values = append(values, text[start:i])
			}
			start = i + utf8.RuneLen(r)
		}
	}
	return values
}

// IDs is a List of ids.
type IDs []uint64

func (l *IDs) Set(text string) error {
	list := SplitList(text)
	if len(list) == 0 {
		return errors.New("no id: write 2,7,9")
	}
	for _, id := range list {
		n, err := strconv.ParseUint(id, 10, 64)
		if err != nil {
			return fmt.Errorf("%q is not an id: write 2,7,9", id)
		}
		*l = append(*l, n)
	}
	return nil
}

func (l *IDs) Type() string   { return "ids" }
func (l *IDs) String() string { return strings.Trim(fmt.Sprint([]uint64(*l)), "[]") }

// DirArgs accepts one directory, and more than one if many is true. It replaces each argument by
// its absolute path: cobra hands the same slice to the command afterwards.
func DirArgs(many bool) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return Usagef("missing argument: the data directory of a stopped TiKV store")
		case len(args) > 1 && !many:
			return Usagef("too many arguments: this command takes one directory, not %d", len(args))
		}
		for i, arg := range args {
			var err error
			if args[i], err = Place(arg); err != nil {
				return err
			}
		}
		// A repair locks its stores, so a store that is given twice would seem to be in use.
		if isRepair := cmd.Flag("dry-run") != nil; !isRepair {
			return nil
		}
		return checkDistinctDirs(args)
	}
}

// ByteSize is a flag for bytes: "512MiB", "1.5GB", "1048576". As in TiKV's configuration KB and KiB
// both mean 1024.
type ByteSize uint64

func (s *ByteSize) Set(text string) error {
	v := strings.ToUpper(strings.TrimSpace(text))
	v = strings.TrimSuffix(strings.TrimSuffix(v, "B"), "I")
	shift := 0
	if n := len(v); n > 0 {
		if i := strings.IndexByte("KMGTP", v[n-1]); i >= 0 {
			shift = 10 * (i + 1)
			v = strings.TrimSpace(v[:n-1])
		}
	}
	f, err := strconv.ParseFloat(v, 64)
	f = math.Ldexp(f, shift)
	if err != nil || f <= 0 || math.IsNaN(f) || f >= 1<<63 {
		return fmt.Errorf("%q is not a size: write 512MiB, 2GiB or a number of bytes", text)
	}
	*s = ByteSize(f)
	return nil
}

func (s *ByteSize) Type() string   { return "size" }
func (s *ByteSize) String() string { return humanize.Bytes(uint64(*s)) }
