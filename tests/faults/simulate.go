package faults

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/tests/findings"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// ending is how an outage ends.
type ending string

const (
	repaired ending = "repaired" // without a flag about the stores
	flagged  ending = "flagged"  // after the operator has added such a flag
	refused  ending = "refused"  // no store is left that the program can use
)

// played is one run of an outage.
type played struct {
	*person
	ending ending
}

// play lets an outage happen, lets the operator repair it, and judges both.
func play(t testing.TB, o *outage, program Program) (out played) {
	p := newPerson(newSite(t, o), program)
	out = played{p, refused}
	defer func() {
		if failure := recover(); failure != nil {
			p.find(crash, "%v\n%s", failure, debug.Stack())
		}
	}()
	switch o.variant {
	case reading:
		out.ending = p.readRows(stream(o.seed, ofReads))
		return out
	case tired:
		out.ending = p.workTired(stream(o.seed, ofSteps))
		return out
	case quick:
		out.ending = p.workQuickly()
		return out
	}
	if len(p.landed) == 0 {
		p.judgeCheck()
	}
	p.judgeLockMends()
	work := p.work
	if o.pastes {
		work = p.paste
	}
	worked := work()
	p.judgeAlarms()
	switch {
	case worked && p.flagged():
		out.ending = flagged
	case worked:
		out.ending = repaired
	case len(p.findings)+len(p.repairs) == 0:
		if path := p.firstChange(p.struck); path != "" {
			p.find(refusalWrote, "%s", path)
		}
	}
	if worked {
		p.judgeResult()
	}
	if worked && !o.pastes && p.readsAll() {
		p.judgeTypedRepair(p)
	}
	return out
}

// shrink leaves out one fault after the other, as long as a finding of some kind stays. It returns
// the numbers of these faults, and the run without them.
func shrink(t testing.TB, o *outage, failed played, kind findingKind,
	program Program) (without []int, _ played) {
	for smaller := true; smaller; {
		smaller = false
		for _, b := range failed.blows {
			fewer := append(slices.Clone(without), b.number)
			again := play(t, o.without(fewer), program)
			if slices.ContainsFunc(again.findings, func(f finding) bool { return f.kind == kind }) {
				without, failed, smaller = fewer, again, true
				break
			}
		}
	}
	return without, failed
}

// Seeds are the outages of one run.
type Seeds struct {
	First, Last uint64
	// Without are the numbers of faults to leave out.
	Without []int
	// Variant is the kind of operator, or of outage.
	Variant Variant
	// Hot: one row has very many versions. See counter.go.
	Hot bool
	// IDs: TiDB gives out ids. See ids.go.
	IDs bool
	// Fence: old versions get a gc_fence. See laterollback.go.
	Fence bool
	// NoLull: no life ends with a lull, or with a quietEnd.
	NoLull bool
	// Young: no cluster is old.
	Young bool
	// NoDDL: no old cluster has a state of ddl.go.
	NoDDL bool
	// Large: the rows are large, and the memory is small. See large.go.
	Large bool

	pdURL string // of a PD that does not serve; Simulate sets it
}

// Variant is the prefix of the seeds whose outages have another operator, or more kinds of events.
type Variant string

const (
	// pasting: the operator only types check, and pastes its last command.
	pasting Variant = "paste:"
	// badLinks is pasting with tiup, in which links also break, and silent hosts come back.
	badLinks Variant = "links:"
	// serving is pasting after a partial outage: see serving.go.
	serving Variant = "serving:"
	// weighing is serving with an aftermath: see weighing.go.
	weighing Variant = "weighing:"
	// shortLog is serving with many sales, and with the proof of only the last missed transactions.
	shortLog Variant = "shortlog:"
	// moving is pasting after an unfinished move of raft logs: see raftmove.go.
	moving Variant = "moving:"
	// withLeftovers is pasting, with the files that the engines leave: see leftovers.go.
	withLeftovers Variant = "leftovers:"
	// flaky: each repair is first planned on a disk whose reads can fail.
	flaky Variant = "flaky:"
	// reading: the operator repairs nothing, and reads the rows. See reading.go.
	reading Variant = "reading:"
	// tired: the operator pastes any printed command, in any order. See tired.go.
	tired Variant = "tired:"
	// shared: most replicas have the same fault. See shared.go.
	shared Variant = "shared:"
	// quick: the outage is repaired with and without --quick. See quick.go.
	quick Variant = "quick:"
)

// These prefixes begin the text of Seeds that have the field of the same name set.
const (
	noDDLPrefix  = "noddl:"
	youngPrefix  = "young:"
	noLullPrefix = "nolull:"
)

// ageOf returns the age of the cluster of one of the seeds.
func (s Seeds) ageOf(seed uint64) age {
	if s.Young {
		return age{}
	}
	a := drawAge(stream(seed, ofAge))
	if s.NoDDL || s.IDs || s.Variant == reading {
		return a
	}
	return a.withDDL(stream(seed, ofDDL))
}

// draw makes the outage of one of the seeds.
func (s Seeds) draw(t testing.TB, seed uint64) *outage {
	a, from := s.ageOf(seed), origins
	a.hasLedger, a.largeRows, a.hasOldRows = s.Variant == reading, s.Large, s.Variant == quick
	isPartial := s.Variant == serving || s.Variant == weighing || s.Variant == shortLog
	if isPartial {
		a.hasLastID, from = true, []string{wideFixture}
	}
	a.hasFences = s.Fence
	if s.Hot {
		a.counterSeed = seed + 1
	}
	if s.IDs {
		a.idSeed, a.hasLedger = seed+1, true
	}
	o := drawOutage(t, seed, a, from)
	o.variant = s.Variant
	if isPartial {
		var quiet quietEnd
		var after aftermath
		switch s.Variant {
		case weighing:
			after = drawAftermath(stream(seed, ofAftermath))
		case shortLog:
			after = aftermath{missed: 40, sellsStock: true, hasShortLog: true}
		}
		if !s.NoLull && !after.hasShortLog {
			quiet = drawQuietEnd(stream(seed, ofLull))
		}
		o.addPartialOutage(stream(seed, ofPartialOutage), quiet, after)
	} else {
		if !s.NoLull {
			o.addLull(stream(seed, ofLull))
		}
		o.aimAtAge(stream(seed, ofAgedBlows))
		o.aimAtDDL(stream(seed, ofDDLBlows))
	}
	if s.Variant == tired {
		o.cutPower(stream(seed, ofPower))
	}
	if s.Variant == shared {
		o.shareFault(stream(seed, ofShared))
	}
	if s.Variant == quick {
		o.aimAtOldRows(stream(seed, ofOldRows))
	}
	o = o.without(s.Without)
	if slices.Contains([]Variant{"", flaky, shared, quick}, s.Variant) {
		return o
	}
	return o.pasting(s.pdURL)
}

// String is the inverse of ParseSeeds.
func (s Seeds) String() string {
	text := fmt.Sprint(s.Variant, s.First)
	if s.IDs {
		text = idsPrefix + text
	}
	if s.Hot {
		text = hotPrefix + text
	}
	if s.Fence {
		text = fencePrefix + text
	}
	if s.NoLull {
		text = noLullPrefix + text
	}
	if s.Young {
		text = youngPrefix + text
	} else if s.NoDDL {
		text = noDDLPrefix + text
	}
	if s.Large {
		text = largePrefix + text
	}
	if s.Last != s.First {
		text += fmt.Sprint("-", s.Last)
	}
	separator := "/"
	for _, number := range s.Without {
		text += separator + strconv.Itoa(number)
		separator = ","
	}
	return text
}

// ParseSeeds reads "FIRST-LAST", "SEED", or "SEED/1,3" for a seed without its faults 1 and 3.
// Before that may come, in this order: "large:", "young:" or "noddl:", "nolull:", "fence:", "hot:",
// "ids:", and a Variant.
func ParseSeeds(text string) (s Seeds, err error) {
	text, s.Large = strings.CutPrefix(text, largePrefix)
	text, s.Young = strings.CutPrefix(text, youngPrefix)
	if !s.Young {
		text, s.NoDDL = strings.CutPrefix(text, noDDLPrefix)
	}
	text, s.NoLull = strings.CutPrefix(text, noLullPrefix)
	text, s.Fence = strings.CutPrefix(text, fencePrefix)
	text, s.Hot = strings.CutPrefix(text, hotPrefix)
	text, s.IDs = strings.CutPrefix(text, idsPrefix)
	for _, v := range []Variant{pasting, badLinks, serving, weighing, shortLog, flaky, reading,
		tired, shared, quick, moving, withLeftovers} {
		if rest, ok := strings.CutPrefix(text, string(v)); ok {
			text, s.Variant = rest, v
			break
		}
	}
	seeds, without, _ := strings.Cut(text, "/")
	first, last, many := strings.Cut(seeds, "-")
	if !many {
		last = first
	}
	if s.First, err = strconv.ParseUint(first, 10, 64); err != nil {
		return s, err
	}
	if s.Last, err = strconv.ParseUint(last, 10, 64); err != nil {
		return s, err
	}
	for _, field := range strings.FieldsFunc(without, func(r rune) bool { return r == ',' }) {
		number, err := strconv.Atoi(field)
		if err != nil {
			return s, err
		}
		s.Without = append(s.Without, number)
	}
	return s, nil
}

// Simulate plays outages, and lists their findings by kind: package findings says which of them
// fail the test. A single seed tells its whole story. If TIKV_REPAIR_KEEP names a directory, it
// also leaves its cluster there, as the operator has found it. Each range ends with its tally.
func Simulate(t *testing.T, all []Seeds, program Program) {
	stoppedPD := httptest.NewServer(http.NotFoundHandler())
	defer stoppedPD.Close()
	t.Setenv("TIUP_HOME", tiupHome)
	t.Setenv("PATH", "") // the hosts do not have the systemd or the tiup of this machine
	list := findings.NewList(t)
	for _, seeds := range all {
		seeds.pdURL = stoppedPD.URL
		simulateRange(t, seeds, program, list)
	}
}

func simulateRange(t *testing.T, seeds Seeds, program Program, list *findings.List) {
	total := newTally()
	defer func() { t.Logf("seeds %s: %s", seeds, total) }()
	if seeds.First == seeds.Last {
		defer limits.Shrink(seeds.ageOf(seeds.First).caps)()
		run := replay(t, seeds.draw(t, seeds.First), program)
		for _, f := range run.findings {
			list.Add(f.kind.listed(), f.what, replayCommand(seeds))
		}
		total.add(run)
		return
	}
	var mu sync.Mutex
	seeds.each(func(seed uint64) {
		o := seeds.draw(t, seed)
		run := play(t, o, program)
		for _, kind := range run.kinds() {
			without, smallest := shrink(t, o, run, kind, program)
			list.Add(kind.listed(), smallest.describe(kind), replayCommand(o.seeds(without)))
		}
		mu.Lock()
		defer mu.Unlock()
		total.add(run)
	})
}

// each calls fn for all seeds, on all cores. The caps hold for the entire process, so only seeds
// with the same caps run at the same time.
func (s Seeds) each(fn func(seed uint64)) {
	for _, value := range shrunkCaps {
		restore := limits.Shrink(value)
		queue := make(chan uint64)
		var workers sync.WaitGroup
		for range runtime.GOMAXPROCS(0) {
			workers.Go(func() {
				for seed := range queue {
					fn(seed)
				}
			})
		}
		for seed := s.First; seed <= s.Last; seed++ {
			if s.ageOf(seed).caps == value {
				queue <- seed
			}
		}
		close(queue)
		workers.Wait()
		restore()
	}
}

// kinds returns each kind of the findings once.
func (run played) kinds() (all []findingKind) {
	for _, f := range run.findings {
		if !slices.Contains(all, f.kind) {
			all = append(all, f.kind)
		}
	}
	return all
}

// describe tells the first finding of a kind, and the faults that have led to it.
func (run played) describe(kind findingKind) string {
	first := slices.IndexFunc(run.findings, func(f finding) bool { return f.kind == kind })
	var b strings.Builder
	fmt.Fprintf(&b, "%s\nseed %d, %s, %s", run.findings[first].what, run.seed, run.life.name,
		run.repair.way)
	if run.life.age.old {
		fmt.Fprint(&b, ", ", run.life.age)
	}
	for _, blow := range run.landed {
		fmt.Fprintf(&b, "\n%s", blow.describe(run.life.dirs))
	}
	return b.String()
}

// seeds returns the Seeds that draw this outage, without some of its faults.
func (o *outage) seeds(without []int) Seeds {
	a := o.life.age
	return Seeds{First: o.seed, Last: o.seed, Without: without, Variant: o.variant,
		NoLull: !o.life.endsWithLull(), Young: !a.old, NoDDL: a.ddl == noDDL,
		Hot: a.counterSeed != 0, Large: a.largeRows, Fence: a.hasFences, IDs: a.idSeed != 0}
}

func replayCommand(s Seeds) string { return "make outages OUTAGES=" + s.String() }

func replay(t *testing.T, o *outage, program Program) played {
	run := play(t, o, program)
	t.Logf("%s\nthe outage ends: %s", run.story, run.ending)
	if dir := os.Getenv("TIKV_REPAIR_KEEP"); dir != "" {
		fixtures.CopyToDisk(t, run.struck, "/", dir)
	}
	return run
}
