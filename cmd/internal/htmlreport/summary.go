package htmlreport

import (
	"regexp"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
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

// maxDetails limits the folded list of the losses by table.
const maxDetails = 1000

// tiles returns the figures of the plan.
func (p *Page) tiles(m *regionMap, loss *loss.Summary) []tile {
	made := p.plan
	all := int64(len(m.Stores) + len(render.MissingStores(p.problems)))
	out := []tile{{Name: "Stores", Figure: humanize.Number(all)}}
	if m.lostStores > 0 {
		out[0] = tile{Name: "Lost stores", Figure: humanize.Number(int64(m.lostStores)),
			Unit: "of " + humanize.Number(all)}
	}
	if made.ToTS != 0 {
		out = append(out, timeTile("Recovery point T", made.ToTS), deletedTile(loss.Deleted))
	} else if ts := unusedConsistentTS(made); ts != 0 {
		out = append(out, timeTile("Consistent time", ts))
	}
	out = append(out, lossTiles(loss, made.ToTS != 0)...)
	if c := made.Verdict(); c != nil {
		t := tile{Name: "Transactions", Figure: "Not verified", Mood: "warning"}
		switch {
		case c.State == report.TxnsPartial:
			t.Figure, t.Mood = "Inconsistent", "error"
		case c.State == report.TxnsConsistent:
			t.Figure, t.Mood = "Consistent", "ok"
		// Transactions are consistent, provided that the tables without recent writes were really
		// idle.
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
	return tile{name, humanize.Number(n), humanize.Noun(n, one, many), mood}
}

// deletedTile says how much the rewind deletes: its commits, or its rows if only these were
// counted. r is nil if it deletes nothing.
func deletedTile(r *loss.Rewind) tile {
	const name = "Deleted after T"
	var t tile
	switch {
	case r == nil:
		return tile{name, "Nothing", "", "ok"}
	case !r.IsCounted():
		return tile{name, "Not counted", "", "warning"}
	case r.Commits > 0:
		t = countTile(name, "error", r.Commits, "commit", "commits")
	default:
		t = countTile(name, "error", r.Rows+r.IndexEntries+r.RawEntries, "key", "keys")
	}
	if r.Estimated {
		t.Name += ", about"
	}
	return t
}

// lossTiles returns one tile for a certain loss, and one for a possible loss. If there is neither,
// or the plan has open checks, a single tile says so. deletedTile has the commits of a rewind.
func lossTiles(s *loss.Summary, rewinds bool) (out []tile) {
	has := func(label render.Label) bool {
		return slices.ContainsFunc(render.ShortLoss(s),
			func(l render.LabeledLine) bool { return l.Label == label })
	}
	name := render.LossHeading
	if rewinds {
		name = "Other data loss"
	}
	if has(render.Unchecked) {
		return []tile{{name, "Not checked", "", "warning"}}
	}
	if has(render.Certain) {
		out = append(out, extentTile("Data is lost in", "error", s.Of(loss.Certain)))
	}
	if has(render.Possible) {
		tables := s.Of(loss.Possible)
		if s.MayBeCollected {
			tables = nil // GC may have deleted rows of any table
		}
		out = append(out, extentTile("Data may be lost in", "warning", tables))
	}
	switch {
	case out != nil:
		return out
	case s.ForbidsTiDB():
		return []tile{{name, "The schema", "", "error"}}
	case has(render.Unlikely), has(render.Period):
		return []tile{{name, "Unlikely", "", ""}}
	}
	return []tile{{name, "None", "", "ok"}}
}

// extentTile counts the tables among some losses. If there are none, it counts the key ranges.
func extentTile(name, mood string, losses []loss.Table) tile {
	var tables int64
	for _, t := range losses {
		tables += int64(replicastate.Btoi(t.Owner != loss.KeyRange && t.Owner != loss.Schema))
	}
	switch {
	case tables > 0:
		return countTile(name, mood, tables, "table", "tables")
	case len(losses) > 0:
		return countTile(name, mood, int64(len(losses)), "key range", "key ranges")
	}
	return tile{name, "Some keys", "", mood}
}

var lossNames = map[render.Label]string{render.Unchecked: "Not checked yet",
	render.Certain: "Lost", render.Possible: "May be lost",
	render.Unlikely: "Probably complete", render.Deleted: "Deleted",
	render.Period: "Period", render.Copies: "Copies", render.Accepted: "Accepted"}

// facts returns the sentences that explain the tiles. check has no plan, and only the loss summary.
func (p *Page) facts(loss *loss.Summary) (out []fact) {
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
	for _, l := range render.ShortLoss(loss) {
		add(lossNames[l.Label], l.Text)
	}
	made := p.plan
	if made == nil {
		return out
	}
	details := render.LossDetails(made.Loss())
	if len(details) > 0 {
		folded := fact{Name: "By table"}
		for _, l := range details[:min(len(details), maxDetails)] {
			folded.Rest = append(folded.Rest, lossNames[l.Label]+": "+l.Text)
		}
		out = append(out, folded)
	}
	if made.DeletedRows != "" {
		add("Deleted-rows file", made.DeletedRows)
	}
	for _, s := range recoverypoint.Verdict(made.Verdict()) {
		add("Transactions", sentence(s))
	}
	if c := made.Consistency; c != nil && c.TS != 0 {
		at := "" // without a rewind, a tile has the time
		if c.TS == made.ToTS {
			at = "It is the recovery point T. "
		} else if made.ToTS != 0 {
			at = "It is " + c.Time + ". "
		}
		add("Consistent time", at+"A rewind to it deletes "+recoverypoint.DescribeLoss(c))
	}
	for _, line := range render.ReplicationTasks(made) {
		add(render.TasksTitle, sentence(line))
	}
	if len(made.Questions) > 0 {
		add("Not final", humanize.Plural(len(made.Questions), "question", "questions")+
			" to the stores")
	}
	add("Plan", made.PlanID)
	return out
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
