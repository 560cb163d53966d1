package page

import (
	"regexp"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/internal/verdict/choice"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// tile is a box in the summary of the page, with one figure of a plan: "Lost stores: 2 of 5". Unit
// is the small print that completes the figure. Mood is "", ok, warning or error.
type tile struct{ Name, Figure, Unit, Mood string }

// fact has the sentences behind a figure. The page opens with the first ones.
type fact struct {
	Name        string
	First, Rest []string
}

const openSentences = 5

// tiles returns the figures of the plan. losses is its loss statement.
func (p *Page) tiles(m *regionMap, losses []preview.Fact) []tile {
	made := p.plan
	all := int64(len(m.Stores) + len(p.missingStores()))
	out := []tile{{Name: "Stores", Figure: text.Number(all)}}
	if m.lostStores > 0 {
		out[0] = tile{Name: "Lost stores", Figure: text.Number(int64(m.lostStores)),
			Unit: "of " + text.Number(all)}
	}
	if made.ToTS != 0 {
		out = append(out, timeTile("Recovery point T", made.ToTS), p.deletedTile())
	} else if ts := unusedConsistentTS(made); ts != 0 {
		out = append(out, timeTile("Consistent time", ts))
	}
	out = append(out, lossTiles(made, losses)...)
	if c := made.Verdict(); c != nil {
		t := tile{Name: "Transactions", Figure: "Not verified", Mood: "warning"}
		switch {
		case c.State == plan.TxnsTorn:
			t.Figure, t.Mood = "Inconsistent", "error"
		case c.State == plan.TxnsWhole:
			t.Figure, t.Mood = "Consistent", "ok"
		// Transactions are whole, provided that the tables without recent writes were really idle.
		case c.Verified():
			t.Figure, t.Mood = "Likely consistent", ""
		}
		out = append(out, t)
	}
	return out
}

func timeTile(name string, ts mvcc.TS) tile {
	return tile{Name: name, Figure: ts.Time().Format(clockLayout),
		Unit: ts.Time().Format(time.DateOnly) + " UTC"}
}

func countTile(name, mood string, n int64, one, many string) tile {
	return tile{name, text.Number(n), noun(n, one, many), mood}
}

// deletedTile says how much the rewind deletes: its commits, or its versions if only these were
// counted.
func (p *Page) deletedTile() tile {
	const name = "Deleted after T"
	price := p.plan.Price
	if c := p.plan.Verdict(); price == nil && p.loss == nil && p.plan.Consistent && c != nil {
		price = c.Price
	}
	var t tile
	switch {
	case price != nil && price.Commits > 0:
		t = countTile(name, "error", price.Commits, "commit", "commits")
	case p.loss == nil:
		return tile{name, "Not counted", "", "warning"}
	case p.loss.Logical.Versions+p.loss.Logical.RawEntries == 0:
		return tile{name, "Nothing", "", "ok"}
	default: // a raw entry of API V2 is a version, too
		t = countTile(name, "error", p.loss.Logical.Versions+p.loss.Logical.RawEntries,
			"version", "versions")
	}
	if price != nil && price.Estimated {
		t.Name += ", about"
	}
	return t
}

// lossTiles returns the tiles for the loss statement: one for a certain loss, and one for a
// possible loss. If there is neither, or the plan has open checks, a single tile says so. The
// versions that a rewind deletes are not included; deletedTile has them.
func lossTiles(made *plan.Plan, losses []preview.Fact) (out []tile) {
	has := func(name string) bool {
		return slices.ContainsFunc(losses, func(f preview.Fact) bool { return f.Name == name })
	}
	name := "Data loss"
	if made.ToTS != 0 {
		name = "Other data loss"
	}
	if has(preview.Unchecked) {
		return []tile{{name, "Not checked", "", "warning"}}
	}
	if has(preview.Certain) {
		out = append(out, extentTile("Data is lost in", "error", rangesOf(made, plan.FateLost)))
	}
	if has(preview.Possible) {
		ranges := rangesOf(made, plan.FatePossible)
		if c := made.Consistency; c != nil && c.Collected {
			ranges = nil // GC may have deleted rows of any table
		}
		out = append(out, extentTile("Data may be lost in", "warning", ranges))
	}
	switch {
	case out != nil:
		return out
	case has(preview.Unlikely):
		return []tile{{name, "Unlikely", "", ""}}
	}
	return []tile{{name, "None", "", "ok"}}
}

// rangesOf returns the key ranges with one fate.
func rangesOf(made *plan.Plan, fate plan.Fate) (out []plan.LossRange) {
	if made.Loss() == nil {
		return nil
	}
	for _, r := range made.Loss().Ranges {
		if r.Fate == fate {
			out = append(out, r)
		}
	}
	return out
}

// extentTile counts the tables of some key ranges. If a range has no table, it counts the ranges.
func extentTile(name, mood string, ranges []plan.LossRange) tile {
	if len(ranges) == 0 {
		return tile{name, "Some keys", "", mood}
	}
	tables := map[int64]bool{}
	for _, r := range ranges {
		for _, id := range r.Tables {
			tables[id] = true
		}
		if len(r.Tables) == 0 {
			tables[r.Table] = true
		}
	}
	const noTable = 0
	if tables[noTable] {
		return countTile(name, mood, int64(len(ranges)), "key range", "key ranges")
	}
	return countTile(name, mood, int64(len(tables)), "table", "tables")
}

var lossNames = map[string]string{preview.Unchecked: "Not checked yet", preview.Certain: "Lost",
	preview.Possible: "May be lost", preview.Unlikely: "Probably complete"}

// facts returns the sentences that explain the tiles.
func (p *Page) facts(losses []preview.Fact) (out []fact) {
	add := func(name, s string) {
		if len(out) == 0 || out[len(out)-1].Name != name {
			out = append(out, fact{Name: name})
		}
		if f := &out[len(out)-1]; len(f.First) < openSentences {
			f.First = append(f.First, s)
		} else {
			f.Rest = append(f.Rest, s)
		}
	}
	made := p.plan
	if loss := choice.DescribeUnseenLoss(made.Verdict()); loss != "" {
		add("Not counted", loss)
	}
	if rewound := preview.Rewound(made, p.loss); rewound != "" {
		add("Deleted", sentence(rewound))
	}
	if made.DeletedRows != "" {
		add("Deleted-rows file", made.DeletedRows)
	}
	for _, f := range losses {
		add(lossNames[f.Name], f.Text)
	}
	for _, s := range consistent.Verdict(made.Verdict()) {
		add("Transactions", sentence(s))
	}
	if c := made.Consistency; c != nil && c.TS != 0 {
		at := "" // without a rewind, a tile has the time
		if c.TS == made.ToTS {
			at = "It is the recovery point T. "
		} else if made.ToTS != 0 {
			at = "It is " + c.Time + ". "
		}
		add("Consistent time", at+"A rewind to it deletes "+consistent.Price(c))
	}
	for _, line := range preview.Feeds(made) {
		add(preview.FeedsTitle, sentence(line))
	}
	if len(made.Questions) > 0 {
		add("Not final", text.Plural(len(made.Questions), "question", "questions")+
			" to the stores")
	}
	add("Plan", made.PlanID)
	return out
}

// missingStores returns the stores that are neither given nor declared lost.
func (p *Page) missingStores() (ids []uint64) {
	for _, j := range p.problems {
		if j.Name == (*problem.MissingReport)(nil).Name() {
			ids = append(ids, placeOf(j).Store)
		}
	}
	return ids
}

func noun(n int64, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// phrase is a part of a text, and the time that follows it, if any.
type phrase struct{ Text, Time string }

var rfc3339 = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]{8,18}Z`)

// phrases finds the times in a text, so that the page can keep each on one line.
func phrases(s string) (out []phrase) {
	done := 0
	for _, at := range rfc3339.FindAllStringIndex(s, -1) {
		start, end := at[0], at[1]
		out = append(out, phrase{Text: s[done:start], Time: s[start:end]})
		done = end
	}
	return append(out, phrase{Text: s[done:]})
}
