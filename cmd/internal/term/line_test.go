package term

import (
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestPlainSwitches(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.BoolP("yes", "y", false, "")
	flags.BoolP("dry-run", "n", false, "")
	flags.StringP("output", "o", "", "")
	for typed, want := range map[string]string{
		"-ny dir":          "-n -y dir",
		"--yes=true -n=1":  "--yes -n",
		"--yes=false":      "--yes=false",
		"-ny=true":         "-n -y",
		"-ny=false":        "-n -y=false",
		"-nyo file":        "-n -y -o file",
		"-yony":            "-y -ony",
		"-yo -ny":          "-y -o -ny",
		"--output -ny -ny": "--output -ny -n -y",
		"- -- -ny":         "- -- -ny",
	} {
		if got := strings.Join(withPlainSwitches(strings.Fields(typed), flags), " "); got != want {
			t.Errorf("%s: %s, want %s", typed, got, want)
		}
	}
}

// Consent to partial transactions holds for one T, however it was typed.
func TestWithT(t *testing.T) {
	for typed, want := range map[string]string{
		"--to-ts 5 -y dir":                      "dir --to-ts 7",
		"--to-ts=5 -- --yes":                    "--to-ts 7 -- --yes",
		"--force=torn-transactions dir":         "dir --to-ts 7",
		"--force torn-transactions dir":         "dir --to-ts 7",
		"--force=data-lost,torn-transactions":   "--force=data-lost --to-ts 7",
		"--force torn-transactions,data-lost,x": "--force=data-lost,x --to-ts 7",
	} {
		got := WithT(strings.Fields(typed), "7")
		if !reflect.DeepEqual(got, Line(strings.Fields(want))) {
			t.Errorf("%s: %v, want %s", typed, got, want)
		}
	}
}
