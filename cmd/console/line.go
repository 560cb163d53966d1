package console

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
)

const secretFlag = "--" + advice.SecretFlag

// Line returns the command line with these arguments. It hides the value of secretFlag, the command
// that prints the master key.
func Line(args []string) advice.Text {
	words := []advice.Arg{}
	for i, a := range args {
		if i > 0 && args[i-1] == secretFlag {
			a = "…"
		} else if strings.HasPrefix(a, secretFlag+"=") {
			a = secretFlag + "=…"
		}
		words = append(words, advice.Arg{Text: a, Kind: advice.Value})
	}
	return advice.Text{{Command: words}}
}

// Consistent is the value of a timestamp flag that lets the tool find the time.
const Consistent = "consistent"

// WithT returns a command line with another value of --to-ts; "": without that flag. It drops
// --yes, so that the operator sees the preview. It also drops --force=torn-transactions, which the
// operator has accepted only for the old T.
func WithT(args []string, value string) advice.Text {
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
		case strings.HasPrefix(a, "--to-ts="), a == "--yes", a == "-y",
			a == "--force=torn-transactions": // dropped
		default:
			out = append(out, a)
		}
	}
	return Line(append(out, flag...))
}

// joinedSwitches matches several short flags without values in one word, such as -ny.
var joinedSwitches = regexp.MustCompile(`^-[nqy]{2,}$`)

// withPlainSwitches returns a command line that means the same as args, but has -n -y in place of
// -ny, and --yes in place of --yes=true. Later code finds and drops such flags by these words.
func withPlainSwitches(args []string, flags *pflag.FlagSet) (out []string) {
	isValue := false // the previous word is a flag that takes this one as its value
	for i, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		var flag *pflag.Flag
		if long, ok := strings.CutPrefix(name, "--"); ok {
			flag = flags.Lookup(long)
		} else if len(name) == 2 && name[0] == '-' {
			flag = flags.ShorthandLookup(name[1:])
		}
		isTrue, _ := strconv.ParseBool(value)
		switch {
		case isValue:
			out, isValue = append(out, arg), false
		case arg == "--":
			return append(out, args[i:]...)
		case joinedSwitches.MatchString(arg):
			for _, letter := range arg[1:] {
				out = append(out, "-"+string(letter))
			}
		case flag != nil && flag.Value.Type() == "bool" && isTrue:
			out = append(out, name)
		default:
			out = append(out, arg)
			isValue = flag != nil && !hasValue && flag.NoOptDefVal == ""
		}
	}
	return out
}
