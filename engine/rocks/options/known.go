package options

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

// An OPTIONS file has no checksum. RocksDB refuses names that it does not know, and values that it
// cannot parse. Forks and later releases have options that are not in known.txt, so only a word
// that differs from a known one in a single byte counts as damaged.

//go:embed known.txt
var knownText string

// known maps each word of known.txt to the title of its list. A list begins with "== title". For
// the name of an option, the title is the kind of its value, such as "bool", "number" or "word".
// The words that can be values are listed, too.
var known = func() map[string]string {
	out := map[string]string{}
	for _, list := range strings.Split(knownText, "== ")[1:] {
		fields := strings.Fields(list)
		title, words := fields[0], fields[1:]
		for _, w := range words {
			out[w] = title
		}
	}
	return out
}()

var (
	validName    = regexp.MustCompile(`^[A-Za-z0-9_]+$`)
	validVersion = regexp.MustCompile(`^\d+(\.\d+){0,2}$`)
	validNumber  = regexp.MustCompile(`^-?\d`) // RocksDB ignores the rest
)

// checkOption returns an error if RocksDB cannot read an option.
func checkOption(name, value string) error {
	wrong := false
	// kind is "" for an unknown name. Such a name is accepted unless it looks damaged.
	switch kind := known[name]; {
	case kind == "" && (!validName.MatchString(name) || isMisspelled(name)):
		return fmt.Errorf("%q is not the name of an option", clip(name))
	case strings.HasPrefix(value, "{"):
		return checkGroup(value)
	case strings.HasSuffix(name, "_version") && kind == "number":
		wrong = !validVersion.MatchString(value)
	case kind == "bool":
		wrong = value != "true" && value != "false"
	case kind == "number":
		wrong = !validNumber.MatchString(value)
	case kind == "word":
		for word := range strings.SplitSeq(value, ":") {
			if known[word] == "" && isMisspelled(word) {
				wrong = true
				break
			}
		}
	}
	if wrong {
		return fmt.Errorf("%q is not a value of %s", clip(value), name)
	}
	return nil
}

// checkGroup checks a value of the form {name=value;name=value;}.
func checkGroup(text string) error {
	inner, closed := strings.CutSuffix(text[1:], "}")
	if strings.Contains(inner, "{") {
		return nil // no group of TiKV has groups inside
	}
	for option := range strings.SplitSeq(strings.TrimSuffix(inner, ";"), ";") {
		name, value, ok := strings.Cut(option, "=")
		if !closed || !ok {
			return fmt.Errorf("%q is not a group of options", clip(text))
		}
		if err := checkOption(name, value); err != nil {
			return err
		}
	}
	return nil
}

// isMisspelled tells whether a word differs from a known one in a single byte.
func isMisspelled(word string) bool {
	for w := range known {
		if len(w) != len(word) {
			continue
		}
		differ := 0
		for i := range w {
			if w[i] != word[i] {
				differ++
			}
		}
		if differ == 1 {
			return true
		}
	}
	return false
}
