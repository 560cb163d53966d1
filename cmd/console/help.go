package console

import (
	_ "embed"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the number of columns that every help text fits into.
const helpWidth = 80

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

const helpTemplate = "{{.Short}}.\n{{with .Long}}\n{{.}}\n{{end}}\n{{.UsageString}}"

// usageText is the part of the help that lists commands or flags. It ends with the exit statuses.
func usageText(cmd *cobra.Command) string {
	var b strings.Builder
	if cmd.HasParent() {
		fmt.Fprintf(&b, "Usage:\n  %s\n", cmd.UseLine())
	} else {
		b.WriteString("Usage:\n  tikv-repair COMMAND [flags] DIR…\n")
	}
	for _, g := range cmd.Groups() {
		fmt.Fprintf(&b, "\n%s:\n", g.Title)
		for _, c := range cmd.Commands() {
			if c.GroupID == g.ID {
				fmt.Fprintf(&b, "  %-11s %s\n", c.Name(), c.Short)
			}
		}
	}
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	flagsText(&b, "Flags", cmd.LocalFlags())
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if _, rare := f.Annotations[Rare]; !rare {
			all.AddFlag(f)
		}
	})
	flagsText(&b, "Flags of all commands", all)
	if !cmd.HasParent() {
		b.WriteString("\nTo learn about one command:          tikv-repair COMMAND --help\n" +
			"To complete commands in your shell:  tikv-repair completion bash --help\n")
	}
	return b.String() + "\n" + exitHelp
}

// Rare marks flags that only the help of tikv-repair itself lists: few people need them.
const Rare = "rare"

func flagsText(b *strings.Builder, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "uintSlice" {
			f.DefValue = "" // pflag would print an empty list as a default
		}
	})
	fmt.Fprintf(b, "\n%s:\n%s", title, flags.FlagUsagesWrapped(helpWidth))
}

// The list of commands has the order in which an operator needs them.
func init() { cobra.EnableCommandSorting = false }
