package term

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

const secretFlag = "--" + hint.SecretFlag

// Line returns the command line with these arguments, and then more flags. It hides the value of
// secretFlag, the command that prints the master key.
func Line(args []string, flags ...hint.Arg) hint.Message {
	words := []hint.Arg{}
	for i, a := range args {
		if i > 0 && args[i-1] == secretFlag {
			a = "…"
		} else if strings.HasPrefix(a, secretFlag+"=") {
			a = secretFlag + "=…"
		}
		words = append(words, hint.Arg{Text: a, Kind: hint.Value})
	}
	return hint.Message{{Command: append(words, flags...)}}
}

// Consistent is the value of a timestamp flag that lets the tool find the time.
const Consistent = "consistent"

// WithT returns a command line with another value of --to-ts; "": without that flag. It drops
// --yes, so that the operator sees the preview. It also drops --force=torn-transactions, which the
// operator has accepted only for the old T.
func WithT(args []string, value string) hint.Message {
	var flag []string
	if value != "" {
		flag = []string{"--to-ts", value}
	}
	var out []string
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "--":
			return Line(slices.Concat(out, flag, args[i:]))
		case a == "--to-ts":
			i++ // drop its value, too
		case strings.HasPrefix(a, "--to-ts="), a == "--yes", a == "-y": // dropped
		case a == "--force" && i+1 < len(args):
			i++
			out = append(out, forceForAnotherT(args[i])...)
		case strings.HasPrefix(a, "--force="):
			out = append(out, forceForAnotherT(strings.TrimPrefix(a, "--force="))...)
		default:
			out = append(out, a)
		}
	}
	return Line(append(out, flag...))
}

// forceForAnotherT returns the flag --force with a list of problems, but without torn-transactions;
// nil if no problem is left.
func forceForAnotherT(list string) []string {
	partial := new(problem.PartialTransactions).Name()
	names := slices.DeleteFunc(SplitList(list), func(name string) bool { return name == partial })
	if len(names) == 0 {
		return nil
	}
	return []string{"--force=" + strings.Join(names, ",")}
}

// withPlainSwitches returns a command line that means the same as args, but has -n -y in place of
// -ny, and --yes in place of --yes=true. Later code finds and drops such flags by these words.
func withPlainSwitches(args []string, flags *pflag.FlagSet) (out []string) {
	isValue := false // the previous word is a flag that takes this one as its value
	for i, arg := range args {
		if isValue {
			out, isValue = append(out, arg), false
			continue
		}
		if arg == "--" {
			return append(out, args[i:]...)
		}
		// Take the leading switches off a word such as -nyo, until only its last flag is left.
		for len(arg) > 2 && arg[2] != '=' && isSwitch(findFlag(flags, arg[:2])) {
			out, arg = append(out, arg[:2]), "-"+arg[2:]
		}
		name, value, hasValue := strings.Cut(arg, "=")
		flag := findFlag(flags, name)
		isTrue, _ := strconv.ParseBool(value)
		if isSwitch(flag) && isTrue {
			arg = name
		}
		out = append(out, arg)
		isValue = flag != nil && !hasValue && flag.NoOptDefVal == ""
	}
	return out
}

// findFlag returns the flag that a word such as --yes or -y names; nil for any other word.
func findFlag(flags *pflag.FlagSet, word string) *pflag.Flag {
	if long, ok := strings.CutPrefix(word, "--"); ok {
		return flags.Lookup(long)
	}
	if len(word) == 2 && word[0] == '-' {
		return flags.ShorthandLookup(word[1:])
	}
	return nil
}

func isSwitch(flag *pflag.Flag) bool { return flag != nil && flag.Value.Type() == "bool" }
