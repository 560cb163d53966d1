package htmlreport

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// view is the data for the HTML template. A Page collects the output, the problems and the plan
// while a command runs. buildView turns them into a verdict, grouped problems, a map of the
// regions, and a list of SQL tables.
type view struct {
	Page           *Page
	CSS            template.CSS
	JS             template.JS
	Title          string
	Line           string // the command line
	Output         string // the text that the command has printed
	Mood           string // ok, warning, error
	Verdict, Error string
	Next           hint.Message
	Tiles          []tile
	Facts          []fact
	Problems       []*group
	Count          int // of the problems
	Time           *timeLine
	Map            *regionMap
	Tables         []tableLine
	Data           string // Map, packed for the script
	Hash           string // of the script: the browser runs no other
	Lines          string // the length of Output, such as "12 lines"
	Open           bool   // show the output unfolded
}

// tableLine counts the regions with rows of a table by state.
type tableLine struct {
	Name    string
	Regions int
	Parts   []statePart // such as "2 lost", "5 healthy"
	Loss    string
}

type statePart struct {
	State state
	Text  string
}

// group has the problems of one name. First are visible at once, and Rest are folded.
type group struct {
	First, Rest []shownProblem
	More        int // not listed
}

// shownProblem is a problem with the region that it is about; 0: none.
type shownProblem struct {
	problem.Record
	Region   uint64
	Accepted bool
	Steps    hint.Message
}

// openAlike limits group.First, and maxAlike limits group.Rest.
const (
	openAlike = 2
	maxAlike  = 200
)

func (p *Page) buildView(failed error) (*view, error) {
	if !p.problemsKnown && p.reports != nil {
		for _, s := range p.reports.Stores {
			p.Problems(s.Problems)
		}
	}
	v := &view{Page: p, CSS: template.CSS(pageCSS), JS: template.JS(pageJS),
		Title: "tikv-repair " + p.Command, Line: term.Line(p.Args).String(),
		Output: p.Output.String(),
		Map:    p.buildMap()}
	var err error
	if v.Data, err = v.Map.pack(); err != nil {
		return nil, err
	}
	v.groupProblems(p)
	v.Open = p.plan == nil && len(p.problems) == 0
	v.setVerdict(p, failed)
	loss := p.summarizeLoss()
	if p.plan != nil {
		v.Tiles = p.tiles(v.Map, loss)
	}
	v.Facts = p.facts(loss)
	v.Time = p.timeLine(v.Map.Stores)
	v.Tables = v.Map.tables()
	v.Lines = humanize.Plural(strings.Count(v.Output, "\n"), "line", "lines")
	sum := sha256.Sum256([]byte(pageJS))
	v.Hash = "sha256-" + base64.StdEncoding.EncodeToString(sum[:])
	return v, nil
}

// tables counts the regions of each table, the worst tables first. A higher state is worse.
// Here and below, a region is an index into the columns of m, such as m.Width.
func (m *regionMap) tables() []tableLine {
	owners := m.ownersOfSegments()
	var out []tableLine
	worst := map[string]state{}
	for _, t := range m.Tables {
		regions := regionsOfTable(t, owners)
		for _, region := range regions {
			worst[t.Name] = max(worst[t.Name], m.stateOf(region))
		}
		out = append(out, tableLine{Name: t.Name, Regions: len(regions),
			Parts: m.describeStates(regions), Loss: m.describeLosses(regions)})
	}
	slices.SortStableFunc(out, func(a, b tableLine) int {
		return cmp.Or(cmp.Compare(worst[b.Name], worst[a.Name]), cmp.Compare(b.Regions, a.Regions))
	})
	return out
}

// noRegion is the owner of a segment that no region serves.
const noRegion = -1

// ownersOfSegments returns the region that serves each segment. A segment has the keys between two
// neighbouring boundaries in m.Keys. Old and new regions may overlap, so not every region is an
// owner.
func (m *regionMap) ownersOfSegments() []int {
	owners := slices.Repeat([]int{noRegion}, len(m.Keys))
	firstSegment := 0
	for region, distanceFromPrevious := range m.Start {
		firstSegment += distanceFromPrevious
		if !m.stateOf(region).ownsKeys() {
			continue
		}
		for i := range m.Width[region] {
			owners[firstSegment+i] = region
		}
	}
	return owners
}

// ownsKeys is false for a region whose keys belong to other regions.
func (s state) ownsKeys() bool { return s != none && s != replaced && s != outdated }

// regionsOfTable returns the owners of the segments of t, in key order.
func regionsOfTable(t table, owners []int) (regions []int) {
	previous := noRegion
	for segment := t.First; segment < t.End; segment++ {
		owner := owners[segment]
		if owner != noRegion && owner != previous {
			regions = append(regions, owner)
		}
		previous = owner
	}
	return regions
}

// describeStates counts regions by state, the worst state first.
func (m *regionMap) describeStates(regions []int) (parts []statePart) {
	counts := make([]int, len(stateNames))
	for _, region := range regions {
		counts[m.stateOf(region)]++
	}
	for s, count := range slices.Backward(counts) {
		if count > 0 {
			parts = append(parts, statePart{state(s), fmt.Sprintf("%d %s", count, stateNames[s])})
		}
	}
	return parts
}

// describeLosses counts regions by how much of their data is lost, the greatest harm first.
func (m *regionMap) describeLosses(regions []int) string {
	counts := make([]int, len(harmTexts))
	for _, region := range regions {
		counts[m.harm[region]]++
	}
	var losses []string
	for h := allData; h > noHarm; h-- {
		if counts[h] > 0 {
			losses = append(losses, fmt.Sprintf(harmTexts[h],
				humanize.Plural(counts[h], "region", "regions")))
		}
	}
	return strings.Join(losses, "; ")
}

// stateOf returns the state of a region after the repair. If there is no plan, it returns the
// present state.
func (m *regionMap) stateOf(r int) state {
	if m.After {
		return m.Is[r]
	}
	return m.Was[r]
}

// place is where a problem is; 0: nowhere.
type place struct {
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id"`
}

// placeOf returns the region and the store that the details of a problem name.
func placeOf(j problem.Record) (at place) {
	if json.Unmarshal(j.Details, &at) != nil {
		return place{} // the details of this problem have other fields
	}
	return at
}

// groupProblems groups the problems: the worst first, and those of the cluster before those of
// regions.
func (v *view) groupProblems(p *Page) {
	problems := slices.Clone(p.problems)
	hasRegion := func(j problem.Record) int { return replicastate.Btoi(placeOf(j).Region != 0) }
	slices.SortStableFunc(problems, func(a, b problem.Record) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity),
			cmp.Compare(hasRegion(a), hasRegion(b)))
	})
	groups := map[string]*group{}
	v.Count = len(problems)
	for _, j := range problems {
		g := groups[j.Name]
		if g == nil {
			g = &group{}
			groups[j.Name], v.Problems = g, append(v.Problems, g)
		}
		at, dir := placeOf(j), ""
		for _, s := range v.Map.Stores {
			if s.ID == at.Store {
				dir = s.Name
			}
		}
		j.What = sentence(j.What)
		x := shownProblem{Record: j, Region: at.Region, Steps: p.completeCommands(j.NextStep(),
			dir),
			Accepted: p.plan != nil && j.Forceable && slices.Contains(p.plan.Forced, j.Name)}
		switch {
		case len(g.First) < openAlike:
			g.First = append(g.First, x)
		case len(g.Rest) < maxAlike:
			g.Rest = append(g.Rest, x)
		default:
			g.More++
		}
	}
}

// successTexts says what a command without an error has done.
var successTexts = map[string]string{"recover": "repaired and verified",
	"reset": "repaired and verified",
	"plan":  "the plan is made", "collect": "the report is written", "verify": "everything holds"}

// setVerdict says in one sentence how the run ended, and what to type next.
func (v *view) setVerdict(p *Page, failed error) {
	if failed != nil {
		v.setFailure(p, failed)
		return
	}
	dry := slices.ContainsFunc(p.Args, func(a string) bool { return a == "--dry-run" || a == "-n" })
	// The verdict has two halves: what the command did, and the worst reservation about it.
	did, reservation := successTexts[p.Command], ""
	// The plan is idle if it changes no store.
	idle := p.plan != nil && p.plan.Busy() == 0
	if idle {
		did = "nothing to do"
	} else if dry {
		did = "dry run, nothing was written"
	}
	var txns *report.Consistency // says whether the transactions are consistent after the plan
	if p.plan != nil {
		txns = p.plan.Verdict()
	}
	// Do not claim more than the repair has verified. A nil txns counts as verified.
	isQuick := p.plan != nil && p.plan.LeavesOldDataUnread()
	if (isQuick || !txns.Verified()) && did == successTexts["recover"] {
		did = "repaired"
	}
	v.Mood = "warning"
	// The first case that applies is the gravest.
	switch harmed := v.Map.harm; {
	case p.Command == "plan" && p.plan != nil && p.plan.Unchecked != nil:
		v.Verdict, v.Next = "The plan has questions; its loss is not checked yet", p.Next
		return
	case slices.Contains(harmed, allData):
		v.Mood, reservation = "error", "data is lost"
	case txns != nil && txns.State == report.TxnsPartial:
		v.Mood, reservation = "error", "transactions are inconsistent"
	case slices.Contains(harmed, someWrites):
		reservation = "committed writes are lost"
	case slices.Contains(harmed, maybeLastWrites):
		reservation = "the last writes may be lost"
	// No partial transaction was found, but there is evidence against the result, such as a lag.
	case !txns.Holds():
		reservation = "transactions may be inconsistent"
	case len(p.Lost) > 0:
		reservation = "versions newer than T are deleted"
	case slices.ContainsFunc(p.problems, func(j problem.Record) bool {
		return j.Severity >= problem.Warning
	}):
		reservation = "there are warnings"
	default:
		v.Mood = "ok"
		if did == "" {
			reservation = "no problems"
		}
	}
	v.Verdict = sentence(strings.Trim(did+"; "+reservation, "; "))
	// Choose the next step. The recommended choice comes first, if the plan is still a preview, or
	// leaves transactions partial.
	if next := p.adviseOtherChoice(dry); next != nil {
		v.Next = next
		return
	}
	if idle {
		return
	}
	if dry {
		v.Next = hint.Say("To apply it: %s",
			term.Line(p.argsWithout("--dry-run", "-n", "--yes", "-y")))
	} else if p.Next != nil {
		v.Next = p.Next
	} else if p.Command == "recover" || p.Command == "reset" {
		v.Open = true
		v.Next = hint.Say("Start PD, then TiKV. The output of the command has the steps.")
	}
}

// setFailure sets the verdict and the next step of a run that has failed.
func (v *view) setFailure(p *Page, failed error) {
	v.Mood, v.Error = "error", sentence(failed.Error())
	const unknownDir = ""
	v.Next = p.completeCommands(term.NextStep(failed, nil), unknownDir)
	switch {
	case errors.Is(failed, errs.ErrPartial):
		v.Verdict = "Stopped half-way"
	case !errors.Is(failed, errs.ErrProblems):
		v.Verdict = "Failed"
	case p.Command == "check" || p.Command == "verify":
		v.Verdict = "There are errors"
	default:
		v.Verdict = "Refused, nothing was written"
	}
}

// sentence returns s with a capital first letter.
func sentence(s string) string {
	return strings.ToUpper(s[:min(1, len(s))]) + s[min(1, len(s)):]
}

// outcome returns how the keys of a region fare by a plan.
func outcome(r *plan.RegionPlan) state {
	switch r.Decision {
	case plan.DecisionHealthy, plan.DecisionWait:
		return healthy
	case plan.DecisionRewind:
		return rewound
	case plan.DecisionCreate:
		return empty
	case plan.DecisionStale:
		return fromOldReplica
	case plan.DecisionMerged:
		return replaced
	case plan.DecisionSuperseded, plan.DecisionRemoved:
		return outdated
	}
	return repaired
}

// adviseOtherChoice returns the recommended command; nil if the plan needs no such advice.
func (p *Page) adviseOtherChoice(isPreview bool) hint.Message {
	if p.plan == nil {
		return nil
	}
	best, differs := choice.RecommendInstead(p.plan)
	if !differs {
		return nil
	}
	txns := p.plan.Verdict()
	curesPartial := txns.PartialCount > 0 && best.Kind == choice.Consistent &&
		recoverypoint.Cures(p.plan)
	if !curesPartial && (!isPreview || p.Command != "recover" && p.Command != "reset") {
		return nil
	}
	return hint.Say("This is not the recommended choice. %s. Instead: %s",
		best.Reason.Explain(txns.Outage), term.WithT(p.Args, best.ToTS()))
}
