package term

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/internal/ops/kinds"
)

// Every help fits into helpWidth columns. Without --verbose, it has at most helpLines lines.
const helpWidth, helpLines = 80, 40

// QuickHelp is the help of --quick, on every command.
const QuickHelp = "faster: leave old data unread"

// help has the help of each command without its flags. An entry begins with "== " and the usage
// line. It says what the command changes on disk, when it refuses, and how to go back.
//
//go:embed help.txt
var help string

// Command returns the command with this name. It takes several directories if its usage line says
// DIR…. Its help lists the flags in the order in which they are added.
func Command(name string, run func(*cobra.Command, []string) error) *cobra.Command {
	for entry := range strings.SplitSeq("\n\n"+strings.TrimSpace(help), "\n\n== ") {
		use, text, _ := strings.Cut(entry, "\n")
		cmd := &cobra.Command{Use: use, RunE: run, Args: DirArgs(strings.Contains(use, "DIR…"))}
		if cmd.Name() != name {
			continue
		}
		text, cmd.Example, _ = strings.Cut(text, "\n\nExamples:\n")
		cmd.Short, cmd.Long, _ = strings.Cut(text, "\n\n")
		cmd.Flags().SortFlags = false
		return cmd
	}
	panic("help.txt lacks " + name)
}

// Group is a part of the list that "tikv-repair help" prints.
type Group struct {
	Title    string
	Commands []*cobra.Command
}

// AddGroups adds the commands to the root command, in the order of the list.
func (a *App) AddGroups(groups ...Group) {
	for _, g := range groups {
		a.Root.AddGroup(&cobra.Group{ID: g.Title, Title: g.Title})
		for _, cmd := range g.Commands {
			cmd.GroupID = g.Title
			a.Root.AddCommand(cmd)
		}
	}
}

var (
	// outageFlags are the flags of recover that the help of tikv-repair itself lists first.
	outageFlags = append(kinds.Flags(), "pd", "failed-stores", "to-ts", "dry-run", "force")
	// rareFlags are listed only with --verbose, like the flags of all commands.
	rareFlags = []string{"help", "wal-dir", "raft-dir", "raft-wal-dir", "titan-dir",
		"without-manifest", "safe-point", "tiflash-stores", "alloc-id", "winner", "tombstone",
		"store-id", "cluster-id", "schema", "table-id", "keyspace", "key-from", "key-to",
		"include-dropped", "raft-lost"}
)

// helpText returns the help of a command. Unless all is set, it leaves out the rare flags, and the
// last paragraphs that do not fit.
func helpText(cmd *cobra.Command, all bool) string {
	// Build the lower part first: its length decides how much of the description fits above it.
	var b strings.Builder
	if cmd.HasParent() {
		fmt.Fprintf(&b, "\nUsage:\n  %s\n", cmd.UseLine())
	}
	writeCommands(&b, cmd, all)
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		inShortHelp := cmd.HasParent() && !slices.Contains(rareFlags, f.Name)
		if all || inShortHelp {
			flags.AddFlag(f)
		}
	})
	// The short help of the program itself lists no flags of its own, but some of recover.
	if recover, _, err := cmd.Find([]string{"recover"}); !all && !cmd.HasParent() && err == nil {
		for _, name := range outageFlags {
			flags.AddFlag(recover.Flag(name))
		}
	}
	writeFlags(&b, "Flags", flags)
	switch {
	case all:
		writeFlags(&b, "Flags of all commands", cmd.InheritedFlags())
		b.WriteString("\n" + ExitHelp)
	case cmd.HasParent():
		fmt.Fprintf(&b, "\nAll flags and details: %s --help --verbose\n", cmd.CommandPath())
	default:
		b.WriteString("\nAbout one command:         tikv-repair COMMAND --help\n" +
			"All flags, exit statuses:  tikv-repair --help --verbose\n" +
			"Completion for the shell:  tikv-repair completion bash --help\n")
	}
	// Add the paragraphs of the description. Only a command in a group has a limit of lines.
	limited := !all && cmd.GroupID != ""
	text := cmd.Short + ".\n"
	for part := range strings.SplitSeq(strings.TrimSpace(cmd.Long), "\n\n") {
		longer := text + "\n" + part + "\n"
		tooLong := limited && strings.Count(longer+b.String(), "\n") > helpLines
		if part == "" || tooLong {
			break
		}
		text = longer
	}
	return text + b.String()
}

// writeCommands lists the commands below cmd. Unless all is set, only the first group gets
// descriptions, and the others just their names.
func writeCommands(b *strings.Builder, cmd *cobra.Command, all bool) {
	for i, g := range cmd.Groups() {
		var names []string
		var lines strings.Builder
		for _, c := range cmd.Commands() {
			if c.GroupID == g.ID {
				names = append(names, c.Name())
				fmt.Fprintf(&lines, "  %-11s %s\n", c.Name(), c.Short)
			}
		}
		if all || i == 0 {
			fmt.Fprintf(b, "\n%s:\n%s", g.Title, &lines)
			continue
		}
		if i == 1 {
			b.WriteString("\n")
		}
		fmt.Fprintf(b, "%s:\n  %s\n", g.Title, strings.Join(names, ", "))
	}
}

func writeFlags(b *strings.Builder, title string, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		fmt.Fprintf(b, "\n%s:\n%s", title, FlagUsages(flags, helpWidth))
	}
}

// FlagUsages returns the help of some flags. pflag would append [=true|false] to each switch, which
// nobody types, and which takes the room of the descriptions.
func FlagUsages(flags *pflag.FlagSet, width int) string {
	plain := pflag.NewFlagSet("", pflag.ContinueOnError)
	plain.SortFlags = false
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // without IsBoolFlag
		}
		plain.AddFlag(&shown)
	})
	return plain.FlagUsagesWrapped(width)
}

// The list of commands has the order in which an operator needs them.
func init() { cobra.EnableCommandSorting = false }
