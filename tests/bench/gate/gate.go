// Package gate decides whether a benchmark fails.
//
// Bytes, counts and memory hardly depend on the load of a machine, so they must not exceed their
// recorded values. Times do, so a goal for a time is only printed as met or missed. A missed goal
// for anything else fails, unless the records know that miss.
package gate

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// Unit says what a value measures.
type Unit int

const (
	Bytes  Unit = iota // that a process reads or writes
	Calls              // system calls
	Count              // of things that each run has equally
	Memory             // the peak of a process, in bytes
)

// limit returns the highest value that counts as equal to a recorded one. Two runs of one program
// differ by the order of threads, by Go's collector, and by RocksDB's compactions in the generator.
func (u Unit) limit(recorded int64) int64 {
	switch u {
	case Bytes:
		return recorded + recorded/10 + 256<<10
	case Calls:
		return recorded + recorded/10 + 500
	case Memory:
		return recorded + recorded/4 + 16<<20
	}
	return recorded
}

// Bound is the border of a goal.
type Bound struct {
	words string
	isMet func(measured float64) bool
}

// AtMost includes the bound.
func AtMost(bound float64) Bound {
	return Bound{fmt.Sprint("at most ", bound), func(x float64) bool { return x <= bound }}
}

// AtLeast includes the bound.
func AtLeast(bound float64) Bound {
	return Bound{fmt.Sprint("at least ", bound), func(x float64) bool { return x >= bound }}
}

// Below excludes the bound.
func Below(bound float64) Bound {
	return Bound{fmt.Sprint("below ", bound), func(x float64) bool { return x < bound }}
}

// Sheet collects the values and goals of one shape.
type Sheet struct {
	shape  string
	values []value
	goals  []goal
}

type value struct {
	name     string
	unit     Unit
	measured int64
}

type goal struct {
	name     string
	measured float64
	Bound
	isTime bool
}

// NewSheet returns an empty sheet. The names of the shape and of a value are the key of its record,
// so they must have each size that changes the value.
func NewSheet(shape string) *Sheet { return &Sheet{shape: shape} }

// Value notes a value that must not exceed its record.
func (s *Sheet) Value(name string, unit Unit, measured int64) {
	s.values = append(s.values, value{s.shape + ": " + name, unit, measured})
}

// Usage notes the bytes and the memory of a process.
func (s *Sheet) Usage(name string, u Usage) {
	s.Value(name+": bytes read", Bytes, u.Read)
	s.Value(name+": bytes written", Bytes, u.Written)
	s.Value(name+": memory", Memory, u.Memory)
}

// Goal notes an upper bound for bytes, counts or memory.
func (s *Sheet) Goal(name string, measured float64, b Bound) {
	s.goals = append(s.goals, goal{s.shape + ": " + name, measured, b, false})
}

// MemoryGoal notes the goal that a peak is at most some bytes.
func (s *Sheet) MemoryGoal(name string, measured, most int64) {
	const mib = 1 << 20
	s.Goal(name+": MiB of memory", float64(measured)/mib, AtMost(float64(most)/mib))
}

// TimeGoal notes a goal that depends on a time.
func (s *Sheet) TimeGoal(name string, measured float64, b Bound) {
	s.goals = append(s.goals, goal{s.shape + ": " + name, measured, b, true})
}

// missKey is the name of the record of a goal that is known to be missed.
func (g goal) missKey() string { return g.name + ": goal missed, in thousandths" }

// isKnownMiss tells whether the records have the miss of a goal, and it has grown by at most 5 %.
func (g goal) isKnownMiss(r records) bool {
	return 1000*g.measured <= 1.05*float64(r[g.missKey()])
}

// judge prints each goal, and what the records say about the values.
func (s *Sheet) judge(w io.Writer, r records) (failed error) {
	for _, g := range s.goals {
		verdict := "met"
		if !g.isMet(g.measured) {
			verdict = "MISSED"
			if !g.isTime && !g.isKnownMiss(r) {
				failed = errors.Join(failed, fmt.Errorf("%s: %.4g, must be %s", g.name, g.measured,
					g.words))
			}
		}
		fmt.Fprintf(w, "  goal %-6s  %s: %.4g, %s\n", verdict, g.name, g.measured, g.words)
	}
	var within, above, unrecorded int
	var notes strings.Builder
	for _, v := range s.values {
		switch recorded, ok := r[v.name]; {
		case !ok:
			unrecorded++
		case v.measured > v.unit.limit(recorded):
			above++
			failed = errors.Join(failed, fmt.Errorf("%s: %d exceeds the record of %d", v.name,
				v.measured, recorded))
		default:
			within++
			if recorded > v.unit.limit(v.measured) {
				fmt.Fprintf(&notes, "  %s: %d is well below the record of %d\n", v.name, v.measured,
					recorded)
			}
		}
	}
	if unrecorded > 0 {
		fmt.Fprintf(&notes, "  NO RECORD for %d values of %s, so these cannot fail. "+
			"BENCH_RECORD=1 records them.\n", unrecorded, s.shape)
	}
	fmt.Fprintf(w, "  %s: values within their records: %d, above them: %d\n%s\n", s.shape, within,
		above, &notes)
	return failed
}

// record replaces the records of this sheet.
func (s *Sheet) record(r records) {
	for _, v := range s.values {
		r[v.name] = v.measured
	}
	for _, g := range s.goals {
		delete(r, g.missKey())
		if !g.isTime && !g.isMet(g.measured) {
			r[g.missKey()] = int64(1000 * g.measured)
		}
	}
}
