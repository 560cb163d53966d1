package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// By default, the command region prints only this many rows, and this many reasons against a start.
const (
	regionsShown = 20
	reasonsShown = 3
)

// replica is one row in the output of the command region.
type replica struct {
	store uint64
	*describe.RegionInfo
}

// urgency orders the rows: exceptions first, tombstones last.
func (r replica) urgency() int {
	switch {
	case r.Verdict.Starts == describe.StartsNo, r.LacksQuorum():
		return 3
	case r.Verdict.Starts == describe.StartsTombstone:
		return 0
	case len(r.Verdict.Violations) > 0 || r.notes() != "":
		return 2
	}
	return 1
}

// notes returns the unusual properties that no other column shows.
func (r replica) notes() string {
	notes := slices.DeleteFunc(slices.Clone(r.Flags), func(f string) bool {
		return f == "unapplied" || f == "uncommitted" || f == "single-peer"
	})
	if r.LacksQuorum() {
		notes = slices.Insert(notes, 0, "no-quorum")
	}
	if r.Verdict.Starts == describe.StartsNo {
		notes = slices.Insert(notes, 0, "does-not-start")
	}
	return strings.Join(notes, " ")
}

// RegionsDoc lists the regions of all stores in one table. all: print each row.
func RegionsDoc(stores []StoreRegions, all, verbose bool) *term.Doc {
	var rows []replica
	for _, s := range stores {
		for _, r := range s.Regions {
			rows = append(rows, replica{s.StoreID, r})
		}
	}
	slices.SortFunc(rows, func(a, b replica) int {
		return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(a.RegionID, b.RegionID),
			cmp.Compare(a.store, b.store))
	})
	d := &term.Doc{Data: all}
	var reasons []string
	for _, r := range rows {
		if len(r.Verdict.Violations) > 0 {
			reasons = append(reasons, fmt.Sprintf("region %d on store %d: %s", r.RegionID, r.store,
				r.Verdict.Text))
		}
	}
	SomeLines(d, reasonsShown, reasons)
	d.Gap()
	d.Fit(func(d *term.Doc, room int) {
		shown := rows
		if !all && !verbose {
			shown = rows[:min(len(rows), max(regionsShown*room/term.Roomy, 1))]
		}
		addRegionTable(d, shown, verbose)
		if n := len(rows) - len(shown); n > 0 {
			d.Line("and %d more; --all lists all", n)
		}
	})
	if len(rows) > 0 {
		d.Gap()
		d.Field("peers", "7@3 is peer 7 on store 3; * marks the peer of this row")
		d.Field("unapplied", "log entries that are committed + not known to be committed")
		d.Field("size", "approximate, as stored; without Titan's blob files")
		d.Brief().Line("--verbose adds the epoch, the term, more indexes, and the versions of a " +
			"single region.")
	}
	for _, r := range rows {
		if r.Versions != nil {
			addVersions(d, r)
		}
	}
	d.Gap()
	quorums := groupByQuorum(rows)
	SomeLines(d, len(quorumTexts), mapSlice(quorums, quorumGroup.String))
	d.Gap()
	return addRegionsVerdict(d, stores, rows, quorums)
}

// quorumGroup has the regions with one state of the quorum, and the stores of all their voters.
type quorumGroup struct {
	describe.Quorum
	regions []uint64
}

var quorumTexts = map[describe.QuorumState]string{
	describe.QuorumNo:         "No quorum",
	describe.QuorumUnknown:    "Quorum unknown",
	describe.QuorumAfterStart: "A quorum once TiKV runs",
	describe.QuorumYes:        "A quorum",
}

// groupByQuorum returns the worst state first.
func groupByQuorum(rows []replica) (groups []quorumGroup) {
	for _, state := range []describe.QuorumState{describe.QuorumNo, describe.QuorumUnknown,
		describe.QuorumAfterStart, describe.QuorumYes} {
		g := quorumGroup{State: state}
		for _, r := range rows {
			if q := r.Quorum; q != nil && q.State == state {
				g.regions = append(g.regions, r.RegionID)
				g.Running = append(g.Running, q.Running...)
				g.Stopped = append(g.Stopped, q.Stopped...)
				g.Missing = append(g.Missing, q.Missing...)
				g.Unknown = append(g.Unknown, q.Unknown...)
			}
		}
		if g.regions != nil {
			g.regions = sortedSet(g.regions)
			groups = append(groups, g)
		}
	}
	return groups
}

func sortedSet(ids []uint64) []uint64 { return slices.Compact(slices.Sorted(slices.Values(ids))) }

func (g quorumGroup) subject() string {
	if len(g.regions) == 1 {
		return fmt.Sprint("region ", g.regions[0])
	}
	return humanize.Plural(len(g.regions), "region", "regions")
}

func (g quorumGroup) String() string {
	var voters []string
	add := func(state string, stores []uint64) {
		if len(stores) > 0 {
			voters = append(voters, state+": "+humanize.Stores(sortedSet(stores)))
		}
	}
	add("missing", g.Missing)
	add("not seen", g.Unknown)
	add("stopped", g.Stopped)
	add("running", g.Running)
	return fmt.Sprintf("%s: %s. Voters %s", quorumTexts[g.State], g.subject(),
		cmp.Or(strings.Join(voters, "; "), "do not exist"))
}

func addRegionTable(d *term.Doc, rows []replica, verbose bool) {
	header := []string{"region", "start", "end", "peers", "applied", "unapplied"}
	if verbose {
		header = append(header, "commit", "last", "truncated", "term", "conf_ver", "version")
	}
	t := d.Table(append(header, "size", "notes")...)
	for _, r := range rows {
		g := r.Local.Region
		log := []any{"-", "-", "-", "-", "-", "-"}
		if x := r.Derived; x != nil {
			log = []any{x.Applied, fmt.Sprintf("%d+%d", x.Unapplied, x.Uncommitted), x.Commit,
				x.Last, x.Truncated.Index, x.Term}
		}
		peers := r.PeersText()
		if r.OwnPeer == nil {
			peers = strings.TrimSpace(fmt.Sprintf("%s (seen on store %d)", peers, r.store))
		}
		const asStart, asEnd = false, true
		start := withTable(describe.BoundText(g.StartKey, r.Start, asStart), r.Start)
		end := describe.BoundText(g.EndKey, r.End, asEnd)
		// row has the columns of --verbose, too. The header decides how many are printed.
		row := slices.Concat([]any{r.RegionID, start, end, peers}, log,
			[]any{g.Epoch.ConfVer, g.Epoch.Version})
		size := "-"
		if r.Bytes != nil {
			size = humanize.Bytes(*r.Bytes)
		}
		t.Add(append(row[:len(header)], size, r.notes())...)
	}
}

// withTable adds the name of a key's table to its text.
func withTable(key string, k *mvcc.KeyInfo) string {
	if k == nil || k.Table == "" {
		return key
	}
	return key + " (" + k.SQLName() + ")"
}

func addVersions(d *term.Doc, r replica) {
	v := r.Versions
	d.Title("Region %d on store %d: %s, %s deleted, %s", r.RegionID, r.store,
		humanize.Count(v.Rows, "row or index entry", "rows or index entries"),
		humanize.Number(v.DeletedRows), humanize.Count(v.Versions, "version", "versions"))
	t := d.Table("versions", "key").Right(0)
	for _, k := range v.Most {
		t.Add(humanize.Number(k.Versions), withTable(fmt.Sprint(k.KeyDecoded), k.KeyDecoded))
	}
}

func addRegionsVerdict(d *term.Doc, stores []StoreRegions, rows []replica,
	quorums []quorumGroup) *term.Doc {
	starts := map[string]int{}
	for _, r := range rows {
		starts[r.Verdict.Starts]++
	}
	live := len(rows) - starts[describe.StartsTombstone]
	one, many := "region", "regions"
	if len(stores) > 1 {
		one, many = "replica", "replicas"
	}
	of := func(state string) string {
		return recommend.Share(starts[state], live, "this "+one, many)
	}
	switch {
	case starts[describe.StartsNo] > 0:
		Steps(d.Section("Next"), CheckCommandFor(stores))
		d.Gap()
		d.Verdict(term.Failed, "Result: TiKV would not start because of %s.", of(describe.StartsNo))
	case len(quorums) > 0 && quorums[0].State == describe.QuorumNo:
		Steps(d.Section("Next"), CheckCommandFor(stores))
		d.Gap()
		d.Verdict(term.Failed, "Result: no quorum for %s.", quorums[0].subject())
	case starts[describe.StartsUnknown] > 0:
		d.Verdict(term.Failed, "Result: unknown for %s, because the raft store cannot be read.",
			of(describe.StartsUnknown))
	case live > 0:
		d.Verdict(term.OK, "Result: TiKV would accept the records of %s.", of(describe.StartsYes))
	case len(rows) > 0:
		d.Verdict(term.Note, "Result: only %s.",
			humanize.Plural(len(rows), "tombstone", "tombstones"))
	default:
		d.Verdict(term.Note, "Result: no region.")
	}
	return d
}

func CheckCommandFor(stores []StoreRegions) hint.Message {
	return hint.Say("`check %D`", mapSlice(stores, func(s StoreRegions) string { return s.Dir }))
}

// StoreRegions is the JSON form of one store.
type StoreRegions struct {
	Dir       string               `json:"dir"`
	ClusterID uint64               `json:"cluster_id"`
	StoreID   uint64               `json:"store_id"`
	Regions   describe.RegionInfos `json:"region_infos"`
}
