package recordtext

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func WriteEntry(out io.Writer, e *describe.LogEntry) error {
	parts := words{fmt.Sprint(e.Index), fmt.Sprintf("term %d", e.Term), e.Status, e.Kind.String()}
	if h := e.Header; h != nil {
		parts.add("epoch %d/%d peer %d", h.Epoch.ConfVer, h.Epoch.Version, h.PeerID)
	}
	if e.Admin != nil {
		b, err := json.Marshal(e.Admin)
		parts.addIf(err == nil, "%s %s", e.Admin.Type, b)
	}
	for _, c := range e.NodeChanges {
		parts.add("%s %d", c.Type, c.NodeID)
	}
	parts.addIf(e.Unknown, "has fields that this tool does not know")
	parts.addIf(e.NoOp != "", "NO-OP: %s", e.NoOp)
	parts.addIf(e.Error != "", "DOES NOT DECODE: %s: %s", e.Error, e.Raw)
	if _, err := fmt.Fprintln(out, strings.Join(parts, "  ")); err != nil {
		return err
	}
	for i := range e.Requests {
		if _, err := fmt.Fprintln(out, "    "+requestText(&e.Requests[i])); err != nil {
			return err
		}
	}
	return nil
}

func requestText(r *describe.LogRequest) string {
	parts := words{r.Op.String(), r.CF}
	parts.addIf(r.Key == "" && r.DBKey != "", "%s", r.DBKey)
	parts.addIf(r.EndKey != "", "..%s", r.EndKey)
	parts.addIf(r.Key != "", "%s", r.Key)
	parts.addKey(r.KeyDecoded)
	parts.addIf(r.CommitTS != 0, "commit_ts %s %s", r.CommitTS, r.CommitTime)
	parts.addIf(r.StartTS != 0, "start_ts %s %s", r.StartTS, r.StartTime)
	if w := r.Write; w != nil && w.Error == "" {
		parts.add("%s start_ts %s", w.Type, w.StartTS)
		if w.ShortValue != nil {
			parts.add("value %s", *w.ShortValue)
		}
		parts.addIf(DetailsOfWrite(*w) != "", "%s", DetailsOfWrite(*w))
	}
	for _, l := range r.Locks {
		parts.addIf(l.Error == "", "%s start_ts %s primary %s", l.Type, l.StartTS, l.Primary)
		parts.addIf(DetailsOfLock(l) != "", "%s", DetailsOfLock(l))
	}
	if r.Value != nil {
		parts.add("%d bytes %s", r.ValueBytes, *r.Value)
	}
	parts.addIf(r.Truncated, "…")
	if r.SST != nil {
		b, err := json.Marshal(r.SST)
		parts.addIf(err == nil, "%s", b)
	}
	parts.addIf(r.Name != "", "%s", r.Name)
	parts.addIf(r.Error != "", "DOES NOT DECODE: %s", r.Error)
	return strings.Join(parts, "  ")
}

// LogSummary prints the indexes of a raft log, and counts its unapplied entries.
func LogSummary(res *describe.RaftLogResult) string {
	var b strings.Builder
	addField := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	d, t := res.Derived, &res.Unapplied
	addField("region", "%d, state %s, epoch %d/%d", res.RegionID, cmp.Or(res.State, "-"),
		res.Epoch.ConfVer, res.Epoch.Version)
	addField("log", "truncated %d, applied %d, commit %d, last %d, term %d; stored %d to %d",
		d.Truncated.Index, d.Applied, d.Commit, d.Last, d.Term, res.First, res.Last)
	if d.Unpersisted > 0 {
		addField("unpersisted", "%d entries were applied before they were persisted (TiKV 8.2 and "+
			"later): the log ends below applied", d.Unpersisted)
	}
	if len(res.Missing) > 0 {
		addField("MISSING", "%s", Ranges(res.Missing))
	}
	if t.Entries() == 0 && len(t.Missing) == 0 {
		addField("unapplied", "none: all entries are applied")
		return b.String()
	}
	addField("unapplied", "%s, %d of them committed",
		humanize.Plural(t.Entries(), "entry", "entries"), t.CommittedPart.Entries)
	kinds, requests := map[string]int{}, map[string]int{}
	for _, part := range []raftlog.PartSummary{t.CommittedPart, t.UncommittedPart} {
		for kind, n := range map[string]int{"empty": part.Empty, "write": part.Writes,
			"admin": part.Admin, "conf-change": part.ConfChange, "other": part.Other} {
			kinds[kind] += n
		}
		for cf, n := range part.Puts {
			requests["put "+cf] += n
		}
		for cf, n := range part.Deletes {
			requests["delete "+cf] += n
		}
		requests["delete_range"] += part.RangeDels
		requests["ingest_sst"] += part.Ingests
	}
	addField("kinds", "%s", countsText(kinds))
	addField("requests", "%s", cmp.Or(countsText(requests), "-"))
	if t.MinCommitTS != 0 {
		addField("commit_ts", "%s = %s to %s = %s", t.MinCommitTS, t.MinCommitTime, t.MaxCommitTS,
			t.MaxCommitTime)
	}
	if t.Ingests > 0 {
		addField("INGEST",
			"%d files: their data is in import/, not in the log; TiKV panics when one is missing",
			t.Ingests)
	}
	for _, e := range t.AdminEntries {
		status := "not committed"
		if e.Committed {
			status = "committed"
		}
		addField("admin", "%d %s, epoch %d/%d, %s", e.Index, e.Type, e.Epoch.ConfVer,
			e.Epoch.Version, status)
	}
	for _, n := range t.NoOps {
		addField("no-op", "%d %s", n.Index, n.Reason)
	}
	for _, e := range t.Bad {
		addField("UNDECODABLE", "%d %s", e.Index, e.Reason)
	}
	if t.EpochAfter != res.Epoch && t.EpochAfter != (raftstate.Epoch{}) {
		addField("epoch after", "%d/%d after the unapplied entries", t.EpochAfter.ConfVer,
			t.EpochAfter.Version)
	}
	return b.String()
}

func countsText(m map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if m[k] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", m[k], k))
		}
	}
	return strings.Join(parts, ", ")
}

func Ranges(rs [][2]uint64) string {
	var parts []string
	for _, r := range rs {
		if first, last := r[0], r[1]; first == last {
			parts = append(parts, fmt.Sprint(first))
		} else {
			parts = append(parts, fmt.Sprintf("%d to %d", first, last))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "-")
}
