package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
)

// docs/reference.md has the help of every command.
func TestReference(t *testing.T) {
	const file = "../../docs/reference.md"
	want := reference(quietApp(t, new(strings.Builder), new(strings.Builder)).Root)
	if os.Getenv("UPDATE_SCRIPTS") != "" {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(got), want); diff != "" {
		t.Errorf("docs/reference.md is outdated; UPDATE_SCRIPTS=1 renews it:\n%s", diff)
	}
}

// readsOnly begins the help of most commands that only look.
const readsOnly = `Changes   Nothing.
Refuses   Nothing. If TiKV runs on a directory, it reads the store as it is now.
Go back   Not needed.

`

// reference has all that the help says, except the examples, which the runbooks have. It prints
// once what several commands share.
func reference(root *cobra.Command) string {
	var b, sections strings.Builder
	b.WriteString("# Commands\n\n<!-- Generated from the help texts: " +
		"UPDATE_SCRIPTS=1 make test PACKAGES=./cmd/tikv-repair RUN=Reference -->\n\n" +
		"With `--help`, most commands also print examples.\n\n" +
		"If a section does not say what its command changes, the command changes nothing. It " +
		"then reads the\nstore of a running TiKV as it is now.\n\n")
	users := map[string]int{}
	for _, cmd := range root.Commands() {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { users[f.Name+f.Usage]++ })
	}
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, g := range root.Groups() {
		var links []string
		for _, cmd := range root.Commands() {
			if cmd.GroupID != g.ID {
				continue
			}
			links = append(links, fmt.Sprintf("[%s](#%[1]s)", cmd.Name()))
			own, also := pflag.NewFlagSet("", pflag.ContinueOnError), ""
			own.SortFlags = false
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
				switch first := shared.Lookup(f.Name); {
				case f.Hidden:
				case users[f.Name+f.Usage] < 4 || first != nil && first.Usage != f.Usage:
					own.AddFlag(f)
				case first == nil:
					shared.AddFlag(f)
					fallthrough
				default:
					also += " `--" + f.Name + "`"
				}
			})
			parts := []string{"tikv-repair " + cmd.Use, strings.TrimPrefix(cmd.Long, readsOnly),
				strings.TrimSuffix(term.FlagUsages(own, 100), "\n")}
			fmt.Fprintf(&sections, "\n## %s\n\n%s.\n\n```text\n%s\n```\n", cmd.Name(), cmd.Short,
				strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }),
					"\n\n"))
			if also != "" {
				fmt.Fprintf(&sections, "\n[Also](#shared-flags):%s\n", also)
			}
		}
		fmt.Fprintf(&b, "- %s: %s\n", g.Title, strings.Join(links, ", "))
	}
	fmt.Fprintf(&b, "%s\n## Shared flags\n\n```text\n%s```\n", &sections,
		term.FlagUsages(shared, 100))
	fmt.Fprintf(&b, "\n## Flags of all commands\n\n```text\n%s```\n",
		term.FlagUsages(root.PersistentFlags(), 100))
	fmt.Fprintf(&b, "\n## Exit status\n\n```text\n%s```\n",
		strings.TrimPrefix(term.ExitHelp, "Exit status:\n"))
	return b.String()
}
