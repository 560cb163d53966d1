package readcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/recordtext"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// optionsOfCompare are those without flags.
var optionsOfCompare = compare.Options{SafePoint: mvcc.MaxTS, Logs: true}

// compareCmd defines the command compare, which lists the regions and keys in which the replicas on
// two or more stores differ.
func (a *App) compareCmd() *cobra.Command {
	var pd []string
	var safePoint string
	o := optionsOfCompare
	cmd := term.Command("compare", func(cmd *cobra.Command, args []string) error {
		if len(args) < 2 {
			return term.Usagef("missing argument: compare needs the data directories of at " +
				"least two stores")
		}
		if o.Rows < 0 {
			return term.Usagef("--rows must not be negative")
		}
		// Open the replicas as they are, without their unapplied entries.
		how := datadir.OpenMode{Applied: true}
		return a.withCluster(cmd.Context(), args, how, func(c *cluster.Cluster) error {
			found, err := a.findPD(cmd.Context(), storesOf(c, args), pd)
			if err != nil {
				return err
			}
			if err := setSafePoint(&o, c, safePoint, found.Evidence); err != nil {
				return err
			}
			return a.compare(cmd.Context(), c, o, cmd.Flags().Changed("rows"))
		})
	})
	f := cmd.Flags()
	f.Var((*term.IDs)(&o.Regions), "region", "`id` of the region; repeat for more")
	f.IntVar(&o.Rows, "rows", 10, "list at most this many keys of a region")
	f.Var((*term.Places)(&pd), "pd", "data `directory` of the stopped PD")
	f.StringVar(&safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	return cmd
}

// setSafePoint sets o.SafePoint, below which GC can explain a difference between replicas. stated
// is the value of --safe-point, and fromPD may be nil. If both have a safe point, the higher one
// counts. If neither has, o stays unchanged.
//
// It also refuses a store of TiFlash.
func setSafePoint(o *compare.Options, c *cluster.Cluster, stated string,
	fromPD *describe.PDEvidence) (err error) {
	if fromPD == nil {
		if stated != "" {
			o.SafePoint, err = ParseSafePoint(stated)
		}
		return err
	}
	for _, m := range c.Members {
		err := scan.RefuseIfTiFlash(m.Dir(), m.StoreID, pdstate.TiFlashIDs(fromPD.Stores))
		if err != nil {
			return err
		}
	}
	switch {
	case stated != "":
		o.SafePoint, err = ParseSafePoint(stated)
		if err != nil {
			return err
		}
		o.SafePoint = max(o.SafePoint, fromPD.SafePoint.TS)
	case fromPD.SafePointKnown:
		// Clock is PD's last timestamp. A later commit on a store shows that this PD is out of
		// date.
		o.SafePoint, o.Clock = fromPD.SafePoint.TS, fromPD.TSOFloor
	}
	return nil
}

// compare compares the replicas of c, and prints the result. If any differ, it returns an error
// with the advice for a repair. rowsFlagSet says that the operator has typed --rows.
func (a *App) compare(ctx context.Context, c *cluster.Cluster, o compare.Options,
	rowsFlagSet bool) error {
	dirs := map[uint64]string{}
	var names []string
	for _, m := range c.Members {
		if other := dirs[m.StoreID]; other != "" {
			return term.Usagef("%s and %s are the same store: %d", other, m.Dir(), m.StoreID)
		}
		dirs[m.StoreID], names = m.Dir(), append(names, m.Dir())
	}
	found, isDamaged, err := a.compareAndNote(ctx, c, o)
	if err != nil {
		return err
	}
	r := found.Replicas
	if r.OldPD != nil {
		a.Warn("%s: %s", r.OldPD.Name(), problem.What(r.OldPD))
	}
	if len(r.Regions) == 0 && !isDamaged {
		return &errs.Error{Class: errs.ErrUsage, Op: "compare",
			Reason: "no region has a replica on two of these stores",
			Advice: hint.Say("`region DIR` lists the stores that have a region")}
	}
	if err := a.OutputDoc(r, compareDoc(r, rowsFlagSet)); err != nil {
		return err
	}
	if len(found.Differences) == 0 {
		return nil
	}
	e := &errs.Error{Class: errs.ErrProblems, Op: "compare",
		Advice: adviseOnWrongReplicas(found, dirs, names),
		Reason: countDiffering(found)}
	if p := found.Rewind; p != nil {
		e.Reason, e.Advice = e.Reason+": "+problem.What(p), problem.Advice(p)
	}
	return e
}

// adviseOnWrongReplicas returns the advice for replicas that differ. It always suggests recover,
// for a stopped cluster. For a running cluster, it adds tombstone commands that delete wrong
// replicas. It does so only if exactly one replica of a region is wrong, and no committed row would
// be lost with it.
//
// dirs has the directory of each store by its id, and names lists the same directories.
func adviseOnWrongReplicas(r *compare.Examination, dirs map[uint64]string,
	names []string) hint.Message {
	wrong, decided, confirmed := map[uint64][]uint64{}, true, true // regions by store
	for _, d := range r.Differences {
		// Odd replicas contradict the majority. Damaged ones differ for a known cause. Rivals means
		// that the replicas have different raft logs, so that a majority proves nothing. Alone
		// counts the committed keys that only the wrong replica has. At Unconfirmed keys, the odd
		// replica may be the right one.
		odd := slices.Concat(d.Odd, d.Damaged)
		switch {
		case d.NoMajority || d.Rivals || len(odd) == 0:
			decided = false
		case len(d.Unconfirmed) > 0:
			confirmed = false
		case len(odd) == 1 && d.Alone() == 0:
			wrong[odd[0]] = append(wrong[odd[0]], d.On(odd[0]).Region)
		}
	}
	next := hint.Say("if all stores are stopped: `recover --pd PD-DIR %D`", names)
	for i, store := range slices.Sorted(maps.Keys(wrong)) {
		step := hint.Say("`tombstone --regions %s %D`",
			strings.Join(recommend.FormatIDs(wrong[store]), ","), dirs[store])
		if i == 0 {
			step = hint.Say("otherwise: %s", step)
		}
		next = hint.Say("%s; %s", next, step)
	}
	if !confirmed {
		next = hint.Say("%s; delete no replica by hand before you know which of the unconfirmed "+
			"values is right", next)
	}
	if !decided {
		next = hint.Say("%s; where no majority shows the wrong replica, pass the directory of "+
			"one more store", next)
	}
	return next
}

// compareDoc lists the regions that differ, then the unclear ones. The lists are shortened to fit
// the screen, unless the operator has typed --rows.
func compareDoc(r *compare.Result, rowsFlagSet bool) *term.Doc {
	d := &term.Doc{Data: rowsFlagSet}
	byVerdict := map[compare.Outcome][]*compare.Region{}
	for i := range r.Regions {
		g := &r.Regions[i]
		byVerdict[g.Verdict] = append(byVerdict[g.Verdict], g)
	}
	listed := slices.Concat(byVerdict[compare.Differs], byVerdict[compare.Unclear])
	limit := term.LinesShown
	if rowsFlagSet {
		limit = len(listed)
	}
	d.List(len(listed), limit, func(d *term.Doc, i int) {
		addRegionDifference(d, listed[i], rowsFlagSet)
	})
	if r.Single > 0 {
		d.Line("not compared: %s of which only one of these stores has a replica",
			humanize.Plural(r.Single, "region", "regions"))
	}
	var dropped int64
	for _, g := range r.Regions {
		dropped += g.Dropped
	}
	if dropped > 0 {
		d.Line("not counted: %s in dropped tables, which each store deletes at its own time",
			humanize.Plural(dropped, "key that differs", "keys that differ"))
	}
	if r.NoSchema && slices.ContainsFunc(r.Regions, func(g compare.Region) bool {
		return slices.ContainsFunc(g.Rows,
			func(r compare.Row) bool { return r.KeyDecoded.TableID != 0 })
	}) {
		d.Line("note: no store here has the schema of TiDB, so rows of dropped tables count, " +
			"too")
	}
	d.Verdict(term.Unmarked, "Result: compared %s: %d equal, %d different, %d unclear.",
		humanize.Plural(len(r.Regions), "region", "regions"), len(byVerdict[compare.Equal]),
		len(byVerdict[compare.Differs]), len(byVerdict[compare.Unclear]))
	return d
}

// addRegionDifference says how the replicas of one region differ, and lists the keys. With
// rowsFlagSet, a full screen does not shorten that list.
func addRegionDifference(d *term.Doc, g *compare.Region, rowsFlagSet bool) {
	var found string
	switch {
	case len(g.StoreIDs) == 0:
		found = "no replica has complete data"
	// StoreIDs are the replicas that were compared at one log index. Those at other indexes follow
	// below, from g.Apart.
	case g.Verdict == compare.Unclear && len(g.StoreIDs) > 1:
		found = "equal"
	case g.Verdict == compare.Unclear:
		found = "no other replica is at this index"
	case g.Keys == 0 && g.Rivals:
		found = "the replicas have committed different log entries"
	case g.Keys == 0:
		found = "the data is equal"
	case len(g.Odd) == 0:
		found = humanize.Plural(g.Keys, "key differs", "keys differ") +
			", and no majority shows which replica is right"
	default:
		var odd []string
		winner := "the majority"
		if g.ByLog > 0 {
			winner = "the raft logs"
		}
		for _, o := range g.Odd {
			odd = append(odd, fmt.Sprintf("store %d differs from %s in %s", o.StoreID, winner,
				humanize.Plural(o.Keys, "key", "keys")))
		}
		if g.UnconfirmedKeys > 0 {
			odd = append(odd, "the raft logs do not confirm the winning value of "+
				humanize.Plural(g.UnconfirmedKeys, "key", "keys"))
		}
		if g.Undecided > 0 {
			odd = append(odd, humanize.Plural(g.Undecided, "key has", "keys have")+" no majority")
		}
		found = strings.Join(odd, "; ")
	}
	d.Line("region %d, %s at log index %d: %s", g.RegionID, humanize.Stores(g.StoreIDs), g.Index,
		found)
	d = d.Indent()
	if g.Record != "" { // it says how the region records differ
		d.Line("%s", g.Record)
	}
	for _, p := range g.Apart {
		how := "only the rows that it has were compared"
		if p.NoData {
			how = "it was not compared"
		}
		d.Line("store %d is at index %d: %s; %s", p.StoreID, p.Index, p.Reason, how)
	}
	addKeys := func(d *term.Doc, n int) {
		for i := range n {
			addRow(d, &g.Rows[i])
		}
		if more := g.Keys - int64(n); more > 0 {
			d.Line("… %s; --rows lists more", humanize.Plural(more, "more key", "more keys"))
		}
	}
	// Only one of these two lists is shown: the first with --verbose and on the HTML page, the
	// second otherwise. Fit calls its function during the layout, with the room that the list may
	// take.
	d.Verbose().Fit(func(d *term.Doc, _ int) { addKeys(d, len(g.Rows)) })
	d.Brief().Fit(func(d *term.Doc, room int) {
		if rowsFlagSet {
			addKeys(d, len(g.Rows))
		} else {
			addKeys(d, min(len(g.Rows), max(room, 1)))
		}
	})
}

func addRow(d *term.Doc, r *compare.Row) {
	d.Line("%s, key %s", r.Name(), r.Key)
	t := d.Indent().Table()
	same := sharedStart(r.Copies)
	for _, c := range r.Copies {
		t.Add(slices.Concat([]any{humanize.Stores(c.StoreIDs)}, recordCells(&c, same))...)
	}
}

// sharedStart returns how many leading hex digits to leave out of the replicas' values of one key.
// The output shows only the first digits of a value. Without this, long values that differ near
// their end would look equal.
func sharedStart(copies []compare.Copy) int {
	const shown = 16 // in front of the difference
	first := copies[0].Hex()
	n := len(first)
	for i := range copies {
		v := copies[i].Hex()
		at := 0
		for at < len(first) && at < len(v) && first[at] == v[at] {
			at++
		}
		n = min(n, at)
	}
	omit := n - n%2 - shown                 // two digits are one byte
	if omit < recordtext.ValueShown-shown { // the shared digits do not fill the column
		return 0
	}
	return omit
}

// recordCells returns the table cells for one record, in the format of the command mvcc. It leaves
// out the first omit hex digits of the value.
func recordCells(c *compare.Copy, omit int) []any {
	value := c.Hex()
	if omit > 0 && omit < len(value) {
		value = "…" + value[omit:]
	}
	value = recordtext.ShortenHex(value)
	switch {
	case len(c.Lock) > 0:
		l := c.Lock[0]
		return []any{l.StartTS, l.StartTime, "lock: " + l.Type, recordtext.DetailsOfLock(l)}
	case c.Version != nil:
		w := *c.Version
		if value == "" {
			value = recordtext.ValueOfWrite(w)
		}
		return []any{w.CommitTS, w.CommitTime, w.Type, cmp.Or(c.Columns, value),
			recordtext.DetailsOfWrite(w)}
	case c.Value != nil:
		ts := "-"
		if c.Value.StartTS != nil {
			ts = c.Value.StartTS.String()
		}
		return []any{ts, c.Value.StartTime, "raw", value, recordtext.DetailsOfValue(*c.Value)}
	}
	return []any{"nothing"}
}
