package export

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// Format of the rows.
type Format string

// The formats.
const (
	SQL Format = "sql"
	CSV Format = "csv"
	// TSV has user key and value in upper-case hex, and JSONL an object for each row.
	TSV   Format = "tsv"
	JSONL Format = "jsonl"
)

// Options of Write, Print and PrintPairs.
type Options struct {
	Format  Format
	Threads int
	// Memory is the limit of the process, in bytes; 0: none.
	Memory int64
	Meter  *scan.Meter
	// ChunkSize is the least size of the SSTs whose rows one thread reads, and one file gets.
	ChunkSize int64
	// AllDatabases makes Write also create the users' databases that have none of the tables.
	AllDatabases bool
}

// Done is the result of dumping one table.
type Done struct {
	Table  *Table
	Rows   int64
	Unfit  int64 // rows with a value that does not fit its column, or that cannot be read
	Gaps   []Gap
	Newest mvcc.TS
	Bytes  int64 // of keys and values
	Kept   int   // files that an earlier run had finished
	// Missing estimates the number of rows in Gaps.
	Missing Estimate

	// caveats are those that the rows have shown.
	caveats caveats
	// resultSum adds up the tidb.ResultSum of all rows.
	resultSum uint64
	// minHandle and maxHandle bound the integer handles that add has seen, with the sign bit
	// flipped as in a key. They are 0 if the rows have no such handles.
	minHandle, maxHandle uint64
}

// job is one file of rows to write. It gets one chunk: a key range that one thread reads.
type job struct {
	done *Done // of the table
	name string
	keys cluster.Span
}

// Write writes the tables into a folder in the layout of Dumpling, which mysql, TiDB Lightning and
// IMPORT INTO take. For the table t of the database db, the main files are:
//
//	metadata                  identifies the dump
//	db-schema-create.sql      CREATE DATABASE
//	db.t-schema.sql           CREATE TABLE, with comments on the doubts about the rows
//	db.t.000000000.sql        the rows of the first chunk of keys
//	db.t.000000000.unfit.tsv  the rows of that chunk that do not fit the columns
//	db.t.000000000.note.json  the caveats of that chunk, for a rerun
//	db.t.000000000.sum.txt    the checksum of that chunk's generated columns, for a rerun
//	db.t.000000000.retry.txt  tells a rerun to read that chunk again, because it has met damage
//	db.t-check.txt            makes load.sh compare the generated columns with the stored ones
//	db.t-client.txt           tells load.sh that only the client loads this table exactly
//	warnings.txt              the lines of Warnings, which load.sh shows first
//	db.t-later.txt            statements for after the load, such as placement policies
//
// Write cuts the tables into chunks, and writes these in parallel. A file gets its final name only
// when it is complete. So a rerun keeps the existing files of rows, and writes only the others.
func (c *Cluster) Write(ctx context.Context, fs fsys.FS, dir string, tables []*Table,
	o Options) ([]*Done, error) {
	selected, done, err := c.startResults(tables)
	if err != nil {
		return nil, err
	}
	f := folder{fs: fs, dir: dir}
	if err := f.prepare(c.T, o.Format, c.sourceHash(tables)); err != nil {
		return nil, err
	}
	if err := f.writeSchemas(c, tables, o); err != nil {
		return nil, err
	}
	all, err := c.Cut(ctx, o.ChunkSize, selected.spans...)
	if err != nil {
		return nil, err
	}
	var jobs []job
	var chunks []cluster.Chunk
	fileCount := map[*Table]int{}
	for _, chunk := range all {
		t := selected.tables[chunk.Of] // Of is the index of the span that the chunk was cut from
		j := job{done[t], fmt.Sprintf("%s.%09d", t.fileName(), fileCount[t]), chunk.Span}
		fileCount[t]++
		kept, err := f.keepIfFinished(j, o.Format)
		if err != nil {
			return nil, err
		}
		if !kept {
			jobs, chunks = append(jobs, j), append(chunks, chunk)
			o.Meter.Total.Add(chunk.Size)
		}
	}
	threads, err := c.threadsFor(ctx, chunks, o)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	err = c.readInParallel(ctx, chunks, threads, func(_ context.Context, i int,
		r *cluster.Reader) error {
		w, err := f.write(c, jobs[i], o, r)
		if err != nil {
			return err
		}
		o.Meter.Done.Add(chunks[i].Size)
		mu.Lock()
		defer mu.Unlock()
		jobs[i].done.add(w.written, w.unfitRows)
		jobs[i].done.caveats.add(w.caveats...)
		jobs[i].done.resultSum += w.resultSum
		return nil
	})
	// Sync also after an error: the next run keeps the finished files.
	syncErr := fsys.SyncDir(fs, dir)
	if err := errors.Join(err, syncErr); err != nil {
		return nil, err
	}
	results := c.finishResults(ctx, tables, done)
	if err := f.writeChecks(c, results); err != nil {
		return nil, err
	}
	if err := f.writeWarnings(c, results, o.Format); err != nil {
		return nil, err
	}
	// Some doubts show only while the rows are read. And without the definitions, nobody can load
	// an unfinished folder by mistake.
	return results, f.writeDefinitions(ctx, c, tables)
}

// Count counts the rows of the tables.
func (c *Cluster) Count(ctx context.Context, tables []*Table) ([]*Done, error) {
	in, done, err := c.startResults(tables)
	if err != nil {
		return nil, err
	}
	chunks, tallies, err := c.Snapshot.Count(ctx, in.spans...)
	if err != nil {
		return nil, err
	}
	for i, t := range tallies {
		done[in.tables[chunks[i].Of]].add(t, t.Unreadable)
	}
	return c.finishResults(ctx, tables, done), nil
}

// startResults returns the key ranges of the tables' rows. For each table, it also returns a Done
// that has the ranges which no store has, and no counts yet.
func (c *Cluster) startResults(tables []*Table) (selection, map[*Table]*Done, error) {
	in, err := c.selectRows(tables)
	done := map[*Table]*Done{}
	for _, t := range tables {
		done[t] = &Done{Table: t}
	}
	for i, t := range in.tables {
		done[t].Gaps = append(done[t].Gaps, c.absentRanges(in.spans[i])...)
	}
	return in, done, err
}

// finishResults returns the results in the order of the tables, with estimates of the missing rows.
func (c *Cluster) finishResults(ctx context.Context, tables []*Table,
	done map[*Table]*Done) (out []*Done) {
	for _, t := range tables {
		out = append(out, done[t])
	}
	c.estimateMissing(ctx, out)
	for _, d := range out {
		c.noteOpaqueJSON(d.Table, d.caveats)
		if n := d.Missing.Rows; n > 0 {
			estimate := doubtOf(d.Table, absentRange, fmt.Sprintf(
				"about %s missing, to judge by %s",
				humanize.Plural(n, "row may be", "rows may be"), d.Missing.By))
			estimate.Rows = n
			c.note(estimate)
		}
		c.noteUnfit(d.Table, d.Unfit)
	}
	return out
}

// add counts the rows of one chunk.
func (d *Done) add(t cluster.Tally, unfit int64) {
	d.Rows, d.Unfit, d.Bytes = d.Rows+t.Rows, d.Unfit+unfit, d.Bytes+t.Bytes
	d.Newest = max(d.Newest, t.Newest)
	for _, key := range [][]byte{t.First, t.Last} {
		if _, h := tidb.SplitRow(key); len(h) == 8 {
			n := binary.BigEndian.Uint64(h)
			d.minHandle, d.maxHandle = min(cmp.Or(d.minHandle, n), n), max(d.maxHandle, n)
		}
	}
}

// fileName is the name of the table as it may stand in the name of a file.
func (t *Table) fileName() string {
	database := databaseFile(t.DB.Name)
	return database + "." + escapeName(string(t.Info.Name), maxNames-len(database))
}

// maxNames is the room for the two names in a file name of 255 bytes with the longest ending.
const maxNames = 255 - len(".") - len(".000000000.unfit.tsv"+partSuffix)

func databaseFile(name string) string { return escapeName(name, 200) }

// escapeName percent-encodes the characters that file systems or TiDB Lightning refuse in a file
// name. If the result has more than room bytes, a hash replaces its end. The statements in the
// files have the complete names.
func escapeName(name string, room int) string {
	var b strings.Builder
	for i := range len(name) {
		if c := name[i]; c < ' ' || strings.IndexByte(`%"*./:<>?\|`, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	// In Dumpling's layout, "-schema" marks a file with definitions.
	s := strings.ReplaceAll(b.String(), "-schema", "%2Dschema")
	if len(s) <= room {
		return s
	}
	sum := sha256.Sum256([]byte(name))
	const suffixLen = 17 // "~" and 16 hex digits
	return fmt.Sprintf("%s~%x", strings.ToValidUTF8(s[:room-suffixLen], ""), sum[:8])
}

// folder is the folder that Write fills. A file gets its name when it is complete.
type folder struct {
	fs  fsys.FS
	dir string
}

// partSuffix ends the name of a file until the file is complete.
const partSuffix = ".part"

func (f *folder) path(name string) string { return f.fs.PathJoin(f.dir, name) }

// prepare creates the folder and its file "metadata", which identifies the dump. It accepts an
// existing folder only if that is empty, or has an earlier run of the same dump.
func (f *folder) prepare(t mvcc.TS, format Format, source string) error {
	id := fmt.Sprintf("SHOW MASTER STATUS:\n\tLog: tidb-binlog\n\tPos: %d\n\tGTID:\n\n"+
		"Format: %s\nSource: %s\n", t, format, source)
	if err := f.fs.MkdirAll(f.dir, 0o755); err != nil {
		return errs.IO("create", f.dir, err)
	}
	path := f.path("metadata")
	was, readErr := fsys.ReadFile(f.fs, path, fsys.MediumFile)
	exists, statErr := fsys.Exists(f.fs, path)
	unreadable := exists && readErr != nil
	if statErr != nil || unreadable {
		return errors.Join(statErr, readErr)
	}
	if !exists {
		names, err := f.fs.List(f.dir)
		if err != nil {
			return errs.IO("list", f.dir, err)
		}
		// An interrupted run may have left its unfinished metadata, and a mount point has
		// lost+found.
		if slices.ContainsFunc(names, func(n string) bool {
			return n != "metadata"+partSuffix && n != "lost+found"
		}) {
			return &errs.Error{Class: errs.ErrUsage, Op: "write the tables", Path: f.dir,
				Reason: "the folder has other files",
				Advice: hint.Say("name an empty folder with `-o`")}
		}
		return f.put("metadata", id)
	}
	if string(was) != id {
		return &errs.Error{Class: errs.ErrUsage, Op: "write the tables", Path: f.dir,
			Reason: "the folder has a dump of another time, format or schema, or from other " +
				"directories, or in another zone",
			Advice: hint.Say("name an empty folder with `-o`")}
	}
	return nil
}

// put writes a small file atomically.
func (f *folder) put(name, content string) error {
	path := f.path(name)
	if err := fsys.WriteFileSync(f.fs, path+partSuffix, []byte(content), ""); err != nil {
		return err
	}
	return fsys.RenameSync(f.fs, path+partSuffix, path)
}

// writeSchemas writes the statements that make databases, views and sequences. Lightning
// would take other files for rows if their names ended with .sql.
func (f *folder) writeSchemas(c *Cluster, tables []*Table, o Options) error {
	files := map[string]string{"load.sh": c.loadScript(tables)}
	addDatabase := func(db tidb.Database) {
		name := databaseFile(db.Name)
		files[name+"-schema-create.sql"] = db.Create()
		// In a comment, the server reads the statement. TiDB takes no name with ` from the client.
		files[name+"-use.txt"] = "/*! USE " + tidb.Quote(db.Name) + " */;\n"
		if db.Policy != "" {
			files[name+"-later.txt"] = c.policies[db.Policy] + db.Later()
		}
	}
	for _, db := range c.databases {
		if o.AllDatabases && !report.SystemDB(db.Name) {
			addDatabase(db)
		}
	}
	for _, t := range tables {
		addDatabase(t.DB)
		name := t.fileName()
		switch {
		case t.Info.View != nil:
			files[name+"-schema.sql"] = rowsql.Head + t.Info.ViewTable()
			files[name+"-schema-view.sql"] = rowsql.Head + "DROP TABLE IF EXISTS " +
				tidb.Quote(string(t.Info.Name)) + ";\n" + t.Create()
		case t.Info.Sequence != nil:
			files[name+"-sequence.txt"] = rowsql.Head + t.Create()
		default:
			files[name+"-import.txt"] = c.importInto(t)
		}
		if statements := t.Info.Later(); statements != "" {
			policies := slices.Sorted(slices.Values(t.Info.Policies()))
			create := ""
			for _, p := range slices.Compact(policies) {
				create += c.policies[p]
			}
			files[name+"-later.txt"] = create + statements
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := f.put(name, files[name]); err != nil {
			return err
		}
	}
	return nil
}

// writeDefinitions writes the CREATE TABLE of each table, after comments with its verdict.
func (f *folder) writeDefinitions(ctx context.Context, c *Cluster, tables []*Table) error {
	verdict, err := c.Judge(ctx, tables)
	if err != nil {
		return err
	}
	for _, t := range tables {
		if t.Info.View != nil || t.Info.Sequence != nil {
			continue
		}
		comments := strings.Join(verdict.Of(t).comments(), "")
		if err := f.put(t.fileName()+"-schema.sql", rowsql.Head+comments+t.Create()); err != nil {
			return err
		}
	}
	return nil
}

// writeWarnings writes the caveats of the tables, for load.sh.
func (f *folder) writeWarnings(c *Cluster, done []*Done, format Format) error {
	for _, d := range done {
		if format != SQL || !slices.ContainsFunc(d.allCaveats(), needsClient) {
			continue
		}
		err := f.put(d.Table.fileName()+"-client.txt", "While this file exists, load.sh sends "+
			"the table through the client. warnings.txt says why.\n")
		if err != nil {
			return err
		}
	}
	var all strings.Builder
	for _, line := range c.Warnings(done, format) {
		all.WriteString(tidb.Comment(line))
	}
	if all.Len() == 0 {
		return nil
	}
	return f.put("warnings.txt", all.String())
}

// paths returns the file of a job, and the one for its rows that do not fit.
func (f *folder) paths(j job, format Format) (rows, unfit string) {
	return f.path(j.name + "." + string(format)), f.path(j.name + ".unfit.tsv")
}

// write writes the file of a job, and beside it one with the rows that do not fit.
func (f *folder) write(c *Cluster, j job, o Options, r *cluster.Reader) (*writer, error) {
	final, unfit := f.paths(j, o.Format)
	rows, err := fsys.CreatePrivate(f.fs, final+partSuffix)
	if err != nil {
		return nil, err
	}
	bad, err := fsys.CreatePrivate(f.fs, unfit+partSuffix)
	if err != nil {
		return nil, errors.Join(err, rows.Close())
	}
	out := c.newWriter(j.done.Table, o, rows, bad)
	err = r.Next(out.writeRow)
	closeErr := errors.Join(out.finish(), rows.Sync(), rows.Close(), bad.Sync(), bad.Close())
	if err != nil {
		return nil, err
	}
	if closeErr != nil {
		return nil, errs.IO("write", final, closeErr)
	}
	// The file of the rows comes last, because it marks the job as finished.
	if err := f.saveFindings(c, j, out); err != nil {
		return nil, err
	}
	if err := f.publish(unfit, out.unfitRows); err != nil {
		return nil, err
	}
	if err := f.publish(final, out.written.Rows); err != nil {
		return nil, err
	}
	return out, nil
}

// publish gives a written file its final path, or deletes the file if it has no rows.
func (f *folder) publish(path string, rows int64) error {
	if rows == 0 {
		return errs.IO("write", path, f.fs.Remove(path+partSuffix))
	}
	return errs.IO("write", path, fsys.RenameSync(f.fs, path+partSuffix, path))
}
