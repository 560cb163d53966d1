package term

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Messages, a list and an error share one screen. All that is left out is counted.
func TestRunFitsAScreen(t *testing.T) {
	run := func(data bool, flags ...string) string {
		var out bytes.Buffer
		e := memEnv(vfs.NewMem(), &out, &out)
		e.PipeColumns = Columns
		a := New(e)
		a.Root.RunE = func(*cobra.Command, []string) error {
			for i := range 50 {
				a.SayDamage(problem.Describe([]problem.Problem{&problem.WALDamage{
					Path: fmt.Sprint("/", i), Undecodable: true,
					Reason: "wal-mid-corruption: checksum mismatch"}})[0])
			}
			d := &Doc{Data: data}
			d.Result(OK, "Result: 100 keys.")
			d.List(100, 50, func(d *Doc, i int) { d.Line("key %d %0300d", i, i) })
			err := a.OutputDoc(nil, d)
			a.Warn("late")
			return err
		}
		if status := a.Run(t.Context(), append(flags, "--progress=none")); status != 0 {
			t.Fatal(status, &out)
		}
		return out.String()
	}
	got := run(false)
	wide := func(l string) bool { return columnsOf(l) > Columns }
	if linesOf(got) > Lines || !strings.HasSuffix(got, andMore(80)+"\nResult: 100 keys.\n") ||
		!strings.Contains(got, moreProblems(47, "wal-damage")) ||
		strings.Contains(got, "checksum") || slices.ContainsFunc(strings.Split(got, "\n"), wide) {
		t.Error(got)
	}
	if got := run(false, "--verbose"); strings.Count(got, "checksum mismatch") != 50 ||
		!strings.Contains(got, fmt.Sprintf("%0300d", 99)) {
		t.Error(got)
	}
	if got := run(true); !strings.Contains(got, fmt.Sprintf("key 49 %0300d\n", 49)) {
		t.Error(got)
	}
}

// In a pipe, a line breaks between clauses, and never in a command of any program.
func TestPipeBreaks(t *testing.T) {
	cause := strings.Repeat("why ", 30) + "not;"
	command := "curl -d '" + strings.Repeat("a: 1; ", 40) + "'"
	var d Doc
	d.Line("%s %s then: %s", cause, cause, command)
	if got := d.Text(Format{Width: Columns}); got != cause+"\n"+cause+" then:\n"+command+"\n" {
		t.Error(got)
	}
}
