package readcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/inspect/recordtext"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// mvccCmd returns the command mvcc. It prints the locks, write records and values of one key.
func (a *App) mvccCmd() *cobra.Command {
	var k oneKey
	var limit int
	cmd := term.Command("mvcc", func(cmd *cobra.Command, args []string) error {
		if err := k.check(); err != nil {
			return err
		}
		if limit < 0 {
			return term.Usagef("--limit is 0 or more")
		}
		how := datadir.OpenMode{LogOptional: true}
		return a.withCluster(cmd.Context(), args, how, func(c *cluster.Cluster) error {
			return a.printMVCC(cmd.Context(), c, &k, limit)
		})
	})
	k.addFlags(cmd.Flags())
	cmd.Flags().IntVar(&limit, "limit", 20, "print this `number` of the newest versions; 0: all")
	a.addReadFlags(cmd.Flags())
	return cmd
}

// printMVCC prints the records of a key in its best replica, and in those that differ from it.
func (a *App) printMVCC(ctx context.Context, c *cluster.Cluster, k *oneKey, limit int) error {
	keys, keyErr := k.candidateKeys(ctx, c)
	if len(keys) == 0 {
		return keyErr
	}
	r, err := explain.ExplainKey(ctx, c, keys, limit)
	if err != nil {
		return err
	}
	if err := cmp.Or(keyErr, r.CheckPossible()); err != nil && !r.IsStored {
		return err
	}
	user := r.User
	if best := r.Replicas[0]; len(c.Members) > 1 {
		a.Say("the records are those of store %d, %s", best.StoreID, best.Dir)
	}
	if err := a.OutputDoc(r, keyDoc(r)); err != nil {
		return err
	}
	if _, isRowID := tidb.ParseRowID(k.handle); isRowID && r.Table != nil &&
		!r.Table.IsCommonHandle && r.Table.Primary() != nil && !r.Table.PKIsHandle {
		a.Warn("the primary key is not clustered, so %s is read as a _tidb_rowid. For the primary "+
			"key, pass --handle %s", k.handle, r.Table.HandleForm())
	}
	if !r.IsStored && c.Raw == scan.RawV2 && r.KeyDecoded.KeyspaceID == nil {
		a.Warn("the cluster has API V2, and this key has no keyspace. %s", inKeyspace(0, user))
	}
	// Warn if the replica may lack records of this key, for example because it is damaged or lags.
	// That does not fail the command: it shows the stored records, and does not promise that they
	// are complete.
	newest := export.Cluster{Snapshot: c.Unresolved()}
	onlyThisKey := c.Span(user, append(user, 0))
	if in := newest.IncompleteKeys(onlyThisKey); in.Has(cluster.Absent) {
		a.Warn("no live region of these directories holds the key: clients do not see these records")
	} else {
		for _, line := range in.Lines() {
			a.Warn("%s", line)
		}
	}
	if hasUnreadableRecord(r.KeyReport) {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "mvcc", Path: r.Replicas[0].Dir,
			Reason: "the key has a record that cannot be read",
			Advice: hint.Say("another replica of region %d may have it", r.Region)}
	}
	return checkReplicasAgree(r.Replicas)
}

func checkReplicasAgree(replicas []explain.Replica) error {
	var different []uint64
	var dirs []string
	for _, r := range replicas {
		dirs = append(dirs, r.Dir)
		if r.Agreement == explain.Different {
			different = append(different, r.StoreID)
		}
	}
	if different == nil {
		return nil
	}
	slices.Sort(different)
	return &errs.Error{Class: errs.ErrProblems, Op: "mvcc",
		Reason: fmt.Sprintf("the replicas are inconsistent: store %d differs from %s",
			replicas[0].StoreID, humanize.Stores(different)),
		Advice: hint.Say("`check %D`", dirs)}
}

// hasUnreadableRecord tells whether any record of the key does not decode or lacks its value.
func hasUnreadableRecord(r *describe.KeyReport) bool {
	badLock := func(l describe.LockView) bool { return l.Error != "" || l.ValueMissing }
	return r.Total.Unreadable > 0 || slices.ContainsFunc(r.Locks, badLock)
}

// keyDoc formats a key.
func keyDoc(r *explain.Key) *term.Doc {
	d := &term.Doc{Data: true}
	d.Field("key", "%s", r.Key)
	d.Field("is", "%s", r.KeyDecoded)
	if name := r.KeyDecoded.SQLName(); name != "" {
		d.Field("table", "%s", name)
	}
	d.Field("db key", "%s", r.DBKey)
	d.Field("region", "%s", regionText(r.Region))
	switch {
	case r.IsStored:
	case r.Table == nil && r.KeyDecoded.TableID != 0:
		d.Title("these stores have no record of this key, and no definition of table %d",
			r.KeyDecoded.TableID)
		return d
	default:
		d.Title("nothing is stored under this key")
		return d
	}
	for _, other := range r.Replicas[1:] {
		d.Field("replica", "store %d, %s: %s", other.StoreID, other.Dir,
			describeAgreement(other, r.Replicas[0]))
	}
	for _, t := range r.Transactions {
		d.Field("lock", "transaction %s %s: %s", t.StartTS, outcomeTexts[t.Outcome], t.Reason)
	}
	for _, t := range r.Transactions {
		if t.SessionQuery != "" {
			d.Section("To find the session of transaction %s, run this in TiDB:", t.StartTS).
				Verbatim(t.SessionQuery)
		}
	}
	addRecords(d, r.KeyReport, r.Replicas[0].StoreID)
	if len(r.Rows) > 0 {
		d.Title("values, by the newest definition of the table")
	}
	t := d.Table("commit_ts", "content")
	for _, row := range r.Rows {
		if row.CommitTS == 0 {
			t.Add("(lock)", row.Text)
		} else {
			t.Add(row.CommitTS, row.Text)
		}
	}
	for _, other := range r.Replicas {
		if other.Agreement == explain.Different || other.Agreement == explain.OtherIndex {
			d.Title("The replica on store %d, %s", other.StoreID, other.Dir)
			addRecords(d, other.Records, other.StoreID)
		}
	}
	return d
}

var outcomeTexts = map[txn.Outcome]string{
	txn.OutcomeUnknown:    "has an unknown outcome",
	txn.OutcomeCommitted:  "is committed",
	txn.OutcomeRolledBack: "is rolled back",
	txn.OutcomePending:    "is still open",
}

func describeAgreement(r, best explain.Replica) string {
	switch r.Agreement {
	case explain.OlderVersions:
		return "only older versions differ, as GC can leave them"
	case explain.OtherIndex:
		return fmt.Sprintf("differs, and is at log index %d instead of %d", r.Index, best.Index)
	case explain.Different:
		return fmt.Sprintf("DIFFERS from store %d at the same log index", best.StoreID)
	}
	return "equal"
}

// addRecords adds one table for each column family, and one for RawKV data.
func addRecords(d *term.Doc, r *describe.KeyReport, store uint64) {
	if r.Empty() {
		d.Title("store %d has no record of this key", store)
	}
	table := func(title string, rows, total int, header ...string) *term.Table {
		switch {
		case rows < total:
			d.Title("%s: %s of %s records; --limit 0 prints all", title,
				humanize.Number(rows), humanize.Number(total))
		case rows > 0:
			d.Title("%s", title)
		}
		return d.Table(header...)
	}
	t := table("lock column family", len(r.Locks), len(r.Locks),
		"type", "start_ts", "started", "primary", "more")
	for _, l := range r.Locks {
		t.Add(l.Type, l.StartTS, l.StartTime, l.Primary, recordtext.DetailsOfLock(l))
	}
	t = table("write column family, newest first", len(r.Writes), r.Total.Writes,
		"commit_ts", "committed", "type", "start_ts", "value", "more")
	for _, w := range r.Writes {
		t.Add(w.CommitTS, w.CommitTime, w.Type, w.StartTS, recordtext.ValueOfWrite(w),
			recordtext.DetailsOfWrite(w))
	}
	t = table("default column family, newest first", len(r.Values), r.Total.Values,
		"start_ts", "started", "bytes", "value", "of", "more")
	for _, v := range r.Values {
		t.Add(startText(v.StartTS), v.StartTime, v.Bytes, recordtext.ShortenHex(v.Value), v.Owner,
			recordtext.DetailsOfValue(v))
	}
	t = table("raw data, newest first", len(r.Raw), r.Total.Raw,
		"ts", "time", "bytes", "value", "more")
	for _, v := range r.Raw {
		t.Add(startText(v.StartTS), v.StartTime, v.Bytes, recordtext.ShortenHex(v.Value),
			recordtext.DetailsOfValue(v))
	}
}

func startText(ts *mvcc.TS) string {
	if ts == nil {
		return "-"
	}
	return ts.String()
}

func regionText(id uint64) string {
	if id == 0 {
		return "none here"
	}
	return fmt.Sprint(id)
}
