package reenter

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/ops/sqlclient"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The revert log is a table of the sink with each rewind that was reverted. A second run would
// delete the rows that were entered again. TiCDC's own database exists only in sinks, and TiCDC 8.1
// and later replicate no statement about it.
const (
	revertLogDatabase, revertLogName = "tidb_cdc", "tikv_repair_reverted"
	revertLog                        = revertLogDatabase + "." + revertLogName
)

// RevertOptions describe the changefeed of a sink.
type RevertOptions struct {
	Options
	// Checkpoint is that of the paused changefeed; 0 if it is unknown. Only a checkpoint before T
	// explains a row that equals no version in the file.
	Checkpoint mvcc.TS
	// IgnoredTables are those that the changefeed does not replicate, as DB.TABLE.
	IgnoredTables []string
}

// RevertResult says what Revert has done.
type RevertResult struct {
	T      mvcc.TS `json:"to_ts"`
	Server string  `json:"server"`
	DryRun bool    `json:"dry_run"`
	// WasRevertedBefore: an earlier run has used the file, so nothing was changed.
	WasRevertedBefore bool            `json:"reverted_before"`
	Tables            []RevertedTable `json:"tables"`
	IgnoredTables     []string        `json:"ignored_tables"`
	Zoned             *Zoned          `json:"zoned,omitempty"`
}

// RevertedTable counts the rows of one table.
type RevertedTable struct {
	Table string `json:"table"`
	// Rows are those of the file, including rows that are new since T.
	Rows int64 `json:"rows"`
	// In a sink that is behind T, Outdated rows equal no version in the file. They stay, except for
	// the Displaced ones, which held a unique value of T. The changefeed writes all of them again.
	Outdated  int64 `json:"outdated"`
	Displaced int64 `json:"displaced"`
}

// Revert sets each row of the file to its value at T, in one transaction of a sink. It refuses
// unless the file has everything that the sink can have beyond T.
func Revert(ctx context.Context, o RevertOptions) (*RevertResult, error) {
	f, err := openFile(o.Options)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := &reverter{RevertOptions: o, file: f,
		result: &RevertResult{DryRun: o.DryRun, Tables: []RevertedTable{}}}
	err = r.revert(ctx)
	if err == nil {
		return r.result, nil
	}
	if errs.Advice(err) != nil || classify(ctx, err) == errs.ErrUsage {
		return nil, err
	}
	return nil, &errs.Error{Class: classify(ctx, err), Op: opRevert, Err: err, Advice: hint.Words(
		"no row was changed. Correct the cause, or copy and reload the sink: " + sinksRunbook)}
}

const (
	opRevert     = "return the sink to T"
	sinksRunbook = "docs/runbooks/sinks.md"
)

// reverter is one run of Revert. sinktable.go has the part that compares and writes rows.
type reverter struct {
	RevertOptions
	file    *file
	catalog *catalog
	phase   *progress.Phase
	result  *RevertResult

	// places has the lines of each table that TiCDC can replicate.
	places map[string][]extent
	// rewindSum identifies the versions, even if the file is written again with other bytes.
	rewindSum, fileSum string
	// The start_ts of each line is in this range.
	firstStart, lastStart mvcc.TS
}

func (r *reverter) revert(ctx context.Context) (err error) {
	if err := r.readFile(); err != nil {
		return err
	}
	for _, name := range r.IgnoredTables {
		if r.places[name] == nil {
			return usagef("--ignore-table: the file has no row of %s", name)
		}
	}
	r.result.IgnoredTables = append([]string{},
		slices.Compact(slices.Sorted(slices.Values(r.IgnoredTables)))...)
	client, err := sqlclient.New(r.FS, r.Server)
	if err != nil {
		return err
	}
	defer client.Close()
	r.result.Server = client.Address
	s, err := connect(ctx, client)
	if err != nil {
		return err
	}
	defer s.close()
	if r.catalog, err = newCatalog(s, r.Zone); err != nil {
		return err
	}
	if r.result.WasRevertedBefore, err = r.isInRevertLog(); err != nil {
		return err
	}
	tables, err := r.findTables()
	if err != nil {
		return err
	}
	if r.result.WasRevertedBefore {
		tables = nil // but the script's record must move to the revert log
	} else if err := r.checkNotEntered(); err != nil || len(tables) == 0 {
		return err
	}
	r.result.Zoned = r.catalog.listZoned()
	return r.write(tables)
}

var doubtTexts = map[deletedrows.Doubt]string{
	deletedrows.OtherLoss:      "the repair may have lost commits that the file does not have",
	deletedrows.OtherStores:    "the file may be missing the rows of other stores",
	deletedrows.Unlisted:       "a store had versions that could not be saved",
	deletedrows.MaybeCollected: "GC may have deleted the rows of T",
	deletedrows.ReplicasDiffer: "the replicas had different rows",
	deletedrows.Unreadable:     "values are destroyed",
	noEnd:                      "the file does not show that it is complete",
}

// DescribeDoubts returns the meaning and the name of each doubt.
func DescribeDoubts(doubts []deletedrows.Doubt) string {
	texts := make([]string, len(doubts))
	for i, d := range doubts {
		texts[i] = fmt.Sprintf("%s (%s)", cmp.Or(doubtTexts[d], "the file has a doubt"), d)
	}
	return strings.Join(texts, "; ")
}

// readFile fails unless the lines are all that a sink can have beyond T.
func (r *reverter) readFile() error {
	r.places, r.firstStart = map[string][]extent{}, math.MaxUint64
	fileSum, rewindSum := sha256.New(), sha256.New()
	var last line
	var revertsDDL, hasKeyspace, isUnsorted bool
	end, err := r.file.scan(fileSum, func(l *line, at extent) error {
		// Each step of a DDL job raises the schema version, and stores its difference.
		revertsDDL = revertsDDL || strings.HasPrefix(l.metaKey, "SchemaVersionKey") ||
			l.isSchemaStep()
		hasKeyspace = hasKeyspace || l.keyspace != ""
		// TiCDC does not replicate these databases: those of a sink have its own rows.
		if l.kind != mvcc.KeyRow || l.isIn("mysql", "sys", revertLogDatabase) {
			return nil
		}
		isUnsorted = isUnsorted || l.key < last.key || l.key == last.key && l.commit >= last.commit
		last, r.firstStart, r.lastStart = *l, min(r.firstStart, l.start), max(r.lastStart, l.start)
		_, _ = io.WriteString(rewindSum, l.key+" "+l.commit.String()+"\n") // a hash never fails
		places := r.places[l.table]
		if n := len(places) - 1; n >= 0 && places[n].offset+places[n].length == at.offset {
			places[n].length += at.length
		} else {
			r.places[strings.Clone(l.table)] = append(places, at)
		}
		return nil
	})
	r.result.T = end.to
	r.fileSum, r.rewindSum = hex.EncodeToString(fileSum.Sum(nil)),
		hex.EncodeToString(rewindSum.Sum(nil))
	switch {
	case err != nil:
		return err
	case hasKeyspace:
		return mismatch("the file has keys of a keyspace, which may not be that of the sink")
	case len(end.doubts) > 0:
		return mismatch(DescribeDoubts(end.doubts))
	case revertsDDL:
		return mismatch("the rewind has reverted DDL, which the sink may have executed")
	case isUnsorted:
		return r.file.refuse("its lines are not in their original order")
	}
	return nil
}

func (r *reverter) isInRevertLog() (bool, error) {
	found, err := r.catalog.hasRow("SELECT 1 FROM %s WHERE sha256 = '%s'", revertLog, r.rewindSum)
	if err != nil || found {
		return found, err
	}
	return r.isInScriptLog()
}

// unlessDenied is for the tables of journalDatabase. A changefeed that filters them needs no right
// to read them, and its user cannot have written them.
func unlessDenied(err error) error {
	if isDenied(err) {
		return nil
	}
	return err
}

// checkNotEntered fails if transactions of the file were entered again. Their rows equal versions
// in the file, but they are newer than the repair.
func (r *reverter) checkNotEntered() error {
	found, err := r.catalog.hasJournalBetween(r.firstStart, r.lastStart)
	if found {
		return mismatchf("%s has transactions of the file. So this server is the cluster itself, "+
			"or its changefeed has continued", journal)
	}
	return unlessDenied(err)
}

// findTables returns the tables to revert. Only the operator knows whether the changefeed ignores a
// table that the sink does not have, or writes it under another name.
func (r *reverter) findTables() (tables []*table, _ error) {
	var causes []string
	var flags []hint.Flag
	for _, name := range slices.Sorted(maps.Keys(r.places)) {
		if slices.Contains(r.IgnoredTables, name) {
			continue
		}
		t, err := r.catalog.findTable(name)
		switch {
		case err != nil:
			return nil, err
		case t.isMissing:
			causes = append(causes, "the sink has no table "+name)
		case r.result.WasRevertedBefore:
			continue
		case t.flaw != nil:
			return nil, t.flaw
		case !t.hasKey():
			causes = append(causes, "cannot identify the rows of "+name+", which has no primary "+
				"key or NOT NULL unique key")
		default:
			tables = append(tables, t)
			continue
		}
		flags = append(flags, hint.Flag{Name: "ignore-table", Value: name})
	}
	if causes == nil {
		return tables, nil
	}
	return nil, &errs.Error{Class: errs.ErrProblems, Op: opRevert,
		Reason: strings.Join(causes, "; ") + ". No row was changed",
		Advice: hint.Say("if the changefeed routes such a table to another name, or has "+
			"force-replicate, reload the sink: %s. If it does not replicate these tables, add `%s`",
			sinksRunbook, hint.FlagArgs(flags...))}
}

// write reverts the tables, and records that in the revert log.
func (r *reverter) write(tables []*table) error {
	s := r.catalog.session
	if r.DryRun {
		if _, err := s.exec(beginDryRun); err != nil {
			return err
		}
		return r.revertTables(tables) // closing the session rolls back
	}
	if err := s.createTable(revertLogDatabase, revertLogName,
		"sha256 CHAR(64) PRIMARY KEY"); err != nil {
		return err
	}
	written, err := s.exec(fmt.Sprintf("%s; INSERT IGNORE INTO %s VALUES ('%s')", beginPessimistic,
		revertLog, r.rewindSum))
	if err != nil {
		return err
	}
	if written[len(written)-1] == 0 { // perhaps by a run that has begun at the same time
		r.result.WasRevertedBefore = true
		return nil
	}
	if err := r.revertTables(tables); err != nil {
		return err
	}
	if _, err := s.exec("COMMIT"); err != nil {
		return &errs.Error{Class: errs.ErrPartial, Op: "tell whether the sink has committed",
			Err: err, Advice: hint.Words("run the same command again")}
	}
	return nil
}

func (r *reverter) revertTables(tables []*table) error {
	var size int64
	for _, t := range tables {
		for _, at := range r.places[t.name] {
			size += at.length
		}
	}
	const passes = 2
	r.phase = progress.Begin(r.FS, "returning the rows to T").Reads(passes * size).Main()
	defer r.phase.End()
	for _, t := range tables {
		sink := &sinkTable{name: t.name, reverter: r, counts: RevertedTable{Table: t.name},
			isBehind: r.Checkpoint != 0 && r.Checkpoint < r.result.T}
		if err := sink.revertRows(); err != nil {
			return err
		}
		r.result.Tables = append(r.result.Tables, sink.counts)
	}
	return nil
}
