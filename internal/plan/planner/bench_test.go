package planner

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

var (
	fleetDir     = flag.String("fleet", "", "`directory` for the reports of 1,000 stores")
	fleetRegions = flag.Int("regions", 1_000_000, "regions of the fleet")
	fleetProgram = flag.String("program", "", "`path` of the tikv-repair that plans for the fleet")
)

// The goals for a million regions. The memory is the default of --memory. The ratio is that of the
// processor time of plan to that of measureDecoding, so it does not depend on the speed of the
// machine. It holds for the plain fleet: the others have more to decide.
const (
	goalRatio  = 0.55
	goalMemory = 512 << 20
)

func BenchmarkMake(b *testing.B) {
	f := fleet{regions: 20_000, stores: 300, busy: true}
	in := f.input()
	b.ReportAllocs()
	for b.Loop() {
		if p, _ := Make(in, f.options()); p.Summary.Rewritten == 0 {
			b.Fatal("no region has lost its quorum")
		}
	}
}

// TestFleet measures the process of tikv-repair plan, for 1,000 stores.
func TestFleet(t *testing.T) {
	if *fleetDir == "" {
		t.Skip("make bench-plan runs it")
	}
	for _, c := range []struct {
		name string
		fleet
	}{{"plain", fleet{}}, {"busy", fleet{busy: true}},
		{"consistent", fleet{busy: true, consistent: true}}} {
		t.Run(c.name, func(t *testing.T) {
			c.regions, c.stores = *fleetRegions, 1000
			dir := filepath.Join(*fleetDir, c.name)
			if err := os.MkdirAll(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			var files []string
			c.reports(func(store uint64, lines []any) {
				files = append(files, writeLines(t, dir, fmt.Sprint(store, ".report"), lines))
			})
			sheet := gate.NewSheet(fmt.Sprintf("plan %d regions, %s", c.regions, c.name))
			for round := 1; ; round++ {
				questions := c.measure(t, sheet, fmt.Sprint("round ", round), dir, files)
				if len(questions) == 0 {
					sheet.Value("rounds", gate.Count, int64(round))
					break
				}
				files = append(files, writeLines(t, dir, fmt.Sprint(round, ".answers"),
					c.answerLines(questions)))
			}
			if err := sheet.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// measure runs plan, and returns the questions without which the plan is not final.
func (f fleet) measure(t *testing.T, sheet *gate.Sheet, name, dir string,
	files []string) []report.Request {
	out := filepath.Join(dir, "plan.json")
	cmd := exec.Command(*fleetProgram, append([]string{"plan", "--failed-stores", "998,999,1000",
		"--force=empty-region", "-o", out}, files...)...)
	if f.consistent {
		cmd.Args = append(cmd.Args, "--to-ts", "consistent")
	}
	meter, err := gate.StartMeter()
	if err != nil {
		t.Fatal(err)
	}
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said[max(0, len(said)-2000):])
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	used, err := meter.Read(cmd)
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(out)
	var p struct {
		Questions []report.Request
		Summary   plan.Totals
	}
	if err != nil || json.Unmarshal(b, &p) != nil || p.Summary.Rewritten == 0 {
		t.Fatalf("%s repairs no region (%v)", out, err)
	}
	fmt.Printf("%-20s %4.1f s of processor time, %4d MiB of memory; plan of %d MB\n", name,
		cpu.Seconds(), used.Memory>>20, len(b)/1e6)
	sheet.Usage(name, used)
	sheet.MemoryGoal(name, used.Memory, goalMemory)
	if !f.busy {
		decoding := measureDecoding(t, files)
		ratio := cpu.Seconds() / decoding.Seconds()
		fmt.Printf("%-20s %4.1f s; plan takes %.2f times as long\n", "only decoding",
			decoding.Seconds(), ratio)
		sheet.TimeGoal(name+": times the processor time of decoding", ratio, gate.AtMost(goalRatio))
	}
	return p.Questions
}

// measureDecoding returns the processor time for merely decoding some reports.
func measureDecoding(t *testing.T, files []string) time.Duration {
	spent := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := spent()
	for _, file := range files {
		if err := collect.ReadFile(fsys.NewOS(), file, discardedLines{}); err != nil {
			t.Fatal(err)
		}
	}
	return spent() - before
}

// discardedLines parses each line, and keeps nothing. It does not use our own parser of reports, so
// the ratio also shows if that gets slower.
type discardedLines struct{}

func (discardedLines) Add(line []byte) error { return json.Unmarshal(line, &struct{}{}) }

func (discardedLines) CheckComplete() error { return nil }

// answerLines returns the answers of all stores.
func (f fleet) answerLines(questions []report.Request) (lines []any) {
	for store := uint64(1); store <= f.up(); store++ {
		head, answers := f.head(store), f.answers(store, questions)
		head.Answers, lines = "p", append(lines, head)
		for _, a := range answers {
			lines = append(lines, a)
		}
		lines = append(lines, &report.EndReport{StoreID: store, Answers: uint64(len(answers))})
	}
	return lines
}

func writeLines(t *testing.T, dir, name string, lines []any) (path string) {
	path = filepath.Join(dir, name)
	err := collect.WriteFile(fsys.NewOS(), path, func(w io.Writer) error {
		for _, l := range lines {
			b, err := report.MarshalLine(l)
			if err == nil {
				_, err = w.Write(b)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}
