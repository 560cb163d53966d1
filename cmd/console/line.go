package console

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
)

// Line returns the command line with these arguments. It hides the command that prints the master
// key, because people share the output.
func Line(args []string) advice.Text {
	words := []advice.Arg{}
	const secret = "--master-key-command"
	for i, a := range args {
		if i > 0 && args[i-1] == secret {
			a = "…"
		} else if strings.HasPrefix(a, secret+"=") {
			a = secret + "=…"
		}
		words = append(words, advice.Arg{Text: a, Kind: advice.Value})
	}
	return advice.Text{{Command: words}}
}

// Consistent is the value of a timestamp flag that lets the tool find the time.
const Consistent = "consistent"

// ToConsistent returns a command line with --to-ts consistent instead of its own T. It drops --yes,
// so that the operator sees the preview.
func ToConsistent(args []string) advice.Text {
	var out []string
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "--":
			return Line(append(append(out, "--to-ts", Consistent), args[i:]...))
		case a == "--to-ts":
			i++
		case !strings.HasPrefix(a, "--to-ts=") && a != "--yes" && a != "-y" &&
			a != "--force=torn-transactions":
			out = append(out, a)
		}
	}
	return Line(append(out, "--to-ts", Consistent))
}
