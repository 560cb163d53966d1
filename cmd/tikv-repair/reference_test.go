package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
)

// docs/reference.md has the help of every command.
func TestReference(t *testing.T) {
	const file = "../../docs/reference.md"
	want := reference(t, quietApp(t, new(strings.Builder), new(strings.Builder)).Root)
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

// reference prints the flags of all commands and the exit statuses once, at the end.
func reference(t *testing.T, root *cobra.Command) string {
	var b, sections strings.Builder
	b.WriteString("# Commands\n\nThis page is generated from the help texts:\n" +
		"`UPDATE_SCRIPTS=1 go test -run Reference ./cmd/tikv-repair`.\n")
	for _, g := range root.Groups() {
		fmt.Fprintf(&b, "\n| %s | |\n|---|---|\n", g.Title)
		for _, cmd := range root.Commands() {
			if cmd.GroupID != g.ID {
				continue
			}
			fmt.Fprintf(&b, "| [%s](#%[1]s) | %s |\n", cmd.Name(), cmd.Short)
			usage, _, found := strings.Cut(cmd.UsageString(), "\nFlags of all commands:\n")
			if !found {
				t.Fatalf("the help of %s lacks the flags of all commands", cmd.Name())
			}
			fmt.Fprintf(&sections, "\n## %s\n\n%s.\n\n```text\n%s\n\n%s```\n", cmd.Name(),
				cmd.Short, cmd.Long, usage)
		}
	}
	_, statuses, found := strings.Cut(root.UsageString(), "\nExit status:\n")
	if !found {
		t.Fatal("the help lacks the exit statuses")
	}
	fmt.Fprintf(&b, "%s\n## Flags of all commands\n\n```text\n%s```\n", &sections,
		root.PersistentFlags().FlagUsagesWrapped(100))
	fmt.Fprintf(&b, "\n## Exit status\n\n```text\n%s```\n", statuses)
	return b.String()
}
