package real

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// advice is one row of the README's table.
type advice struct{ happened, command string }

func readmeTable(t *testing.T) (table []advice) {
	readme, err := os.ReadFile(checkout + "/README.md")
	check(t, err)
	row := regexp.MustCompile("(?m)^\\| (.+?) \\| `tikv-repair (.+?)` \\|")
	for _, m := range row.FindAllStringSubmatch(string(readme), -1) {
		table = append(table, advice{m[1], m[2]})
	}
	return table
}

// readme returns the command of the row that begins with happened. DIR… are all stores that are
// left. values has a value for each other placeholder, except CLUSTER.
func (c *cluster) readme(happened string, values ...any) []string {
	c.Helper()
	table := readmeTable(c.T)
	i := slices.IndexFunc(table, func(a advice) bool {
		return strings.HasPrefix(a.happened, happened)
	})
	if i < 0 {
		c.Fatalf("the README has no row %q", happened)
	}
	var args []string
	for _, word := range strings.Fields(withoutTiup(table[i].command)) {
		switch strings.TrimPrefix(word, "HOST:") {
		case "DIR…":
			args = append(args, c.dirs()...)
		case "PD-DIR":
			args = append(args, c.place("pd"))
		case "DIR", "T":
			args, values = append(args, fmt.Sprint(values[0])), values[1:]
		default:
			args = append(args, word)
		}
	}
	return args
}

// advised returns the repair with which check ends for the whole cluster.
func (c *cluster) advised() []string {
	c.Helper()
	return c.ending(c.checkAll())
}

// advisedForConsistentBooks is advised for an operator who accepts no partial transaction. If check
// finds that a rewind cures too few, the operator takes the alternative that it prints.
func (c *cluster) advisedForConsistentBooks() []string {
	c.Helper()
	output := c.checkAll()
	command := c.ending(output)
	if strings.Contains(output, "or with --to-ts consistent: rewind") {
		return append(command, "--to-ts", "consistent")
	}
	return command
}

// advisedFor is advised for some directories.
func (c *cluster) advisedFor(dirs ...string) []string {
	c.Helper()
	output, _ := c.attempt(append([]string{"check"}, dirs...)...)
	return c.ending(output)
}

// checkAll returns the screen of check for the whole cluster.
func (c *cluster) checkAll() string {
	c.Helper()
	output, _ := c.attempt(append([]string{"check", c.place("pd")}, c.dirs()...)...)
	return output
}

// ending returns the command that a screen of check recommends. Only alternatives follow it.
func (c *cluster) ending(output string) []string {
	c.Helper()
	last := regexp.MustCompile(`tikv-repair (.+)(?:\n +or .*)*\s+Result: `)
	line := last.FindStringSubmatch(output)
	if line == nil {
		c.Fatalf("check does not end with a command:\n%s", output)
	}
	return strings.Fields(line[1])
}

// keepingAllCommits returns the command that the preview of a rewind offers in its place. It
// returns the repair itself if that rewinds nothing.
func (c *cluster) keepingAllCommits(repair []string) []string {
	c.Helper()
	if !slices.Contains(repair, "--to-ts") {
		return repair
	}
	preview := c.run(0, append(repair, "--dry-run", "--verbose")...)
	offer := regexp.MustCompile(`To keep all commits.*\s+tikv-repair (.+)`)
	line := offer.FindStringSubmatch(preview)
	if line == nil {
		c.Fatal("the preview offers no command that keeps all commits")
	}
	return strings.Fields(line[1])
}

// recover returns the repair of an operator who does not ask check, and chooses the flags.
func (c *cluster) recover(flags ...string) []string {
	if lost := c.lostIDs(); len(lost) > 0 {
		flags = append(flags, "--failed-stores", join(lost))
	}
	return slices.Concat([]string{"recover", "--pd", c.place("pd")}, flags, c.dirs())
}

// withoutTiup returns a command with the directories that tiup would give it.
func withoutTiup(command string) string {
	command, tiup := strings.CutSuffix(command, " --tiup CLUSTER")
	switch {
	case !tiup:
		return command
	case strings.HasPrefix(command, "reset "):
		command += " --pd PD-DIR"
	}
	return command + " DIR…"
}

// place returns the argument for a directory of the cluster.
func (c *cluster) place(dir string) string { return cmp.Or(c.far[dir], dir) }

func (c *cluster) dirs() (dirs []string) {
	for _, i := range c.all() {
		dirs = append(dirs, c.place(c.stores[i].dir))
	}
	return dirs
}

func (c *cluster) lostIDs() (ids []uint64) {
	for _, s := range c.stores {
		if s.lost {
			ids = append(ids, s.id)
		}
	}
	return ids
}

func join(ids []uint64) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",")
}

// without returns a command without some words.
func without(args []string, words ...string) []string {
	return slices.DeleteFunc(slices.Clone(args), func(a string) bool {
		return slices.Contains(words, a)
	})
}

// execute runs a program in the cluster's folder.
func (c *cluster) execute(program string, args ...string) (stdout, stderr []byte, status int) {
	c.Helper()
	var out, talk bytes.Buffer
	cmd := exec.CommandContext(c.Context(), program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, &out, &talk
	cmd.Env = append(cmd.Environ(), c.env...)
	if err := cmd.Run(); cmd.ProcessState == nil {
		c.Fatal(err)
	}
	return out.Bytes(), talk.Bytes(), cmd.ProcessState.ExitCode()
}

// attempt types a command of tikv-repair, and returns its standard output, or all its text.
func (c *cluster) attempt(args ...string) (output string, status int) {
	c.Helper()
	c.noteDisks()
	stdout, stderr, status := c.execute(*tool, args...)
	shown := string(stdout) + string(stderr)
	output = shown
	if slices.Contains(args, "--json") {
		output, shown = string(stdout), string(stderr)
	}
	c.tell("$ tikv-repair %s   (exit status %d)\n%s", strings.Join(args, " "), status, shown)
	return output, status
}

// run is attempt for a command that must end with this exit status.
func (c *cluster) run(want int, args ...string) string {
	c.Helper()
	output, status := c.attempt(args...)
	if status != want {
		c.Fatalf("tikv-repair %s: exit status %d, want %d", args[0], status, want)
	}
	return output
}

// result has the fields of --json in which repairs make claims.
type result struct {
	State    string
	Plan     *plan.Plan
	Problems []problem.Record
	Losses   *plan.Losses
	// Loss has the problems of a rewind that only the sum of several stores shows.
	Loss struct{ Problems []problem.Record }
}

func (c *cluster) parse(output string) (r result) {
	c.Helper()
	if err := json.Unmarshal([]byte(output), &r); err != nil {
		c.Fatalf("the output is no result: %v", err)
	}
	r.Problems = append(r.Problems, r.Loss.Problems...)
	if r.Plan != nil {
		r.Problems = append(r.Problems, r.Plan.Problems...)
	}
	return r
}

// accept types a preview. If it refuses, the operator accepts those of its problems that are
// acceptable. It returns the arguments of the repair, and its plan if it has one.
func (c *cluster) accept(preview []string, acceptable ...string) ([]string, *plan.Plan) {
	c.Helper()
	args := append(without(preview, "--dry-run"), "--json")
	for _, status := c.attempt(append(without(args, "--json"), "--dry-run")...); status != 0; {
		var output string
		output, status = c.attempt(append(slices.Clone(args), "--dry-run")...)
		before := len(args)
		for _, p := range c.parse(output).Problems {
			if force := "--force=" + p.Name; p.Severity == problem.Error &&
				slices.Contains(acceptable, p.Name) && !slices.Contains(args, force) {
				args = append(args, force)
			}
		}
		if status != 0 && len(args) == before {
			c.Fatalf("tikv-repair %s refuses with exit status %d", args[0], status)
		}
	}
	p := c.parse(c.run(0, append(slices.Clone(args), "--dry-run")...)).Plan
	return append(without(args, "--json"), "--yes"), p
}

// repair is accept, and then types the repair. It reports whether a store has changed.
func (c *cluster) repair(preview []string, acceptable ...string) bool {
	c.Helper()
	args, p := c.accept(preview, acceptable...)
	if p != nil {
		c.dumpBefore(cmp.Or(p.ToTS, c.claims.T))
	}
	r := c.parse(c.run(0, append(args, "--json")...))
	c.believe(r)
	return r.State != "unchanged"
}

// printed returns the first line of a command in the text of another one.
func (c *cluster) printed(output, command string) []string {
	c.Helper()
	line := regexp.MustCompile(`tikv-repair (` + command + ` [^\n;]*)`).FindStringSubmatch(output)
	if line == nil {
		c.Fatalf("the output does not advise %s", command)
	}
	return strings.Fields(line[1])
}

// follow types the repair that the text of another command names.
func (c *cluster) follow(output, command string) {
	c.Helper()
	c.run(0, append(without(c.printed(output, command), "--dry-run"), "--yes")...)
}

// believe adds the statements of a repair to those that the verdict tests.
func (c *cluster) believe(r result) {
	cl := &c.claims
	if r.Plan != nil {
		// A lag that the repair only suspects, and does not go before, excuses no partial
		// transaction.
		verdict := *r.Plan.Consistency
		verdict.Silent = report.Tables{}
		cl.MayBePartial, cl.T = !verdict.Holds(), cmp.Or(r.Plan.ToTS, cl.T)
		r.Losses = cmp.Or(r.Losses, r.Plan.Losses)
	} else if r.Losses != nil && !r.Losses.Complete() {
		cl.MayBePartial = true
	}
	if r.Losses != nil {
		cl.Losses = append(cl.Losses, bank.LossesOf(r.Losses)...)
	}
}
