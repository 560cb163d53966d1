package export

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Format of the rows.
type Format string

// The formats.
const (
	SQL Format = "sql"
	CSV Format = "csv"
)

// Options of Write.
type Options struct {
	T       mvcc.TS
	Format  Format
	Threads int
	Meter   *scan.Meter
	// ChunkSize is the least size of the tables in the store that make one file.
	ChunkSize int64
}

// Done says what was written of one table.
type Done struct {
	Table  *Table
	Rows   int64
	Unfit  int64 // rows with a value that does not fit its column, or that cannot be read
	Gaps   []Gap
	Newest mvcc.TS
	Bytes  int64 // of keys and values
	Kept   int   // files that an earlier run had finished
	// Missing is about the rows in Gaps.
	Missing Estimate

	first, last uint64 // the numbers in the keys, as they sort; 0: they have none
}

// job is one file to write.
type job struct {
	chunk
	done *Done // of the table
	name string
}

// Write writes the tables into a folder in the layout of Dumpling, which mysql, TiDB Lightning and
// IMPORT INTO take. Files that an earlier run has finished are kept.
func (c *Cluster) Write(ctx context.Context, fs base.FS, dir string, tables []*Table,
	o Options) ([]*Done, error) {
	for _, t := range tables { // before there is a file
		if _, err := c.ranges(t, t.Info.ID); t.Info.HasRows() && err != nil {
			return nil, err
		}
	}
	f := folder{fs: fs, dir: dir}
	if err := f.begin(o, c.source()); err != nil {
		return nil, err
	}
	if err := f.schemas(c, tables); err != nil {
		return nil, err
	}
	done, err := c.run(ctx, tables, o, f.write)
	return done, errors.Join(err, base.SyncDir(fs, dir))
}

// Count counts the rows of the tables.
func (c *Cluster) Count(ctx context.Context, tables []*Table, o Options) ([]*Done, error) {
	return c.run(ctx, tables, o, func(ctx context.Context, j job, o Options) (*Done, error) {
		d := &Done{}
		return d, j.each(ctx, o.Meter, func(r *scan.Rows) error {
			value, err := r.Value()
			if err != nil && !base.Unreadable(err) {
				return err
			}
			if err != nil {
				d.Unfit++
			}
			d.count(r, value)
			return nil
		})
	})
}

func (d *Done) count(r *scan.Rows, value []byte) {
	d.Rows++
	d.Bytes += int64(len(r.UserKey()) + len(value))
	d.Newest = max(d.Newest, r.CommitTS())
	if _, h := tidb.SplitRow(r.UserKey()); len(h) == 8 {
		n := binary.BigEndian.Uint64(h)
		d.numbers(n, n)
	}
}

func (d *Done) numbers(first, last uint64) {
	if last > 0 && (d.last == 0 || first < d.first) {
		d.first = first
	}
	d.last = max(d.last, last)
}

// run calls do for each piece of the tables, several at a time, and adds the results up.
func (c *Cluster) run(ctx context.Context, tables []*Table, o Options,
	do func(context.Context, job, Options) (*Done, error)) ([]*Done, error) {
	var done []*Done
	var jobs []job
	for _, t := range tables {
		chunks, gaps, err := c.rows(t, o.ChunkSize)
		if err != nil {
			return nil, err
		}
		d := &Done{Table: t, Gaps: gaps}
		done = append(done, d)
		for n, k := range chunks {
			jobs = append(jobs, job{k, d, fmt.Sprintf("%s.%09d", t.fileName(), n)})
			o.Meter.Total.Add(k.slice.Size)
		}
	}
	var mu sync.Mutex
	g, running := base.NewGroup(ctx)
	g.SetLimit(max(1, o.Threads))
	for _, j := range jobs {
		g.Go(func() error {
			part, err := do(running, j, o)
			if err != nil {
				return err
			}
			o.Meter.Done.Add(j.slice.Size)
			mu.Lock()
			defer mu.Unlock()
			d := j.done
			d.Rows, d.Unfit, d.Bytes = d.Rows+part.Rows, d.Unfit+part.Unfit, d.Bytes+part.Bytes
			d.Newest, d.Kept = max(d.Newest, part.Newest), d.Kept+part.Kept
			d.numbers(part.first, part.last)
			return nil
		})
	}
	err := g.Wait()
	if err == nil {
		c.estimate(ctx, done)
	}
	return done, err
}

// fileName is the name of the table as it may stand in the name of a file.
func (t *Table) fileName() string {
	return escaped(t.DB.Name) + "." + escaped(string(t.Info.Name))
}

// escaped replaces what file systems or Lightning's rules for names do not take.
func escaped(name string) string {
	var b strings.Builder
	for i := range len(name) {
		if c := name[i]; c < ' ' || strings.IndexByte(`%"*./:<>?\|`, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return strings.ReplaceAll(b.String(), "-schema", "%2Dschema")
}

// folder is the folder that Write fills. A file gets its name when it is complete.
type folder struct {
	fs  base.FS
	dir string
}

const unfinished = ".part"

func (f *folder) path(name string) string { return f.fs.PathJoin(f.dir, name) }

// begin refuses a folder with another dump.
func (f *folder) begin(o Options, source string) error {
	id := fmt.Sprintf("SHOW MASTER STATUS:\n\tLog: tidb-binlog\n\tPos: %d\n\tGTID:\n\n"+
		"Format: %s\nSource: %s\n", o.T, o.Format, source)
	if err := f.fs.MkdirAll(f.dir, 0o755); err != nil {
		return base.IO("create", f.dir, err)
	}
	path := f.path("metadata")
	was, err := base.ReadFile(f.fs, path)
	exists, e := base.Exists(f.fs, path)
	if e != nil || exists && err != nil {
		return errors.Join(e, err)
	}
	if !exists {
		names, err := f.fs.List(f.dir)
		if err != nil {
			return base.IO("list", f.dir, err)
		}
		if slices.ContainsFunc(names, func(n string) bool { return n != "metadata"+unfinished }) {
			return &base.Error{Class: base.ErrUsage, Op: "write the tables", Path: f.dir,
				Reason: "the folder has other files", Next: "name an empty folder with -o"}
		}
		return f.put("metadata", id)
	}
	if string(was) != id {
		return &base.Error{Class: base.ErrUsage, Op: "write the tables", Path: f.dir,
			Reason: "the folder has a dump of another time, in another format, or from other " +
				"directories",
			Next: "name an empty folder with -o"}
	}
	return nil
}

func (f *folder) put(name, content string) error {
	path := f.path(name)
	if err := base.WriteFileSync(f.fs, path+unfinished, []byte(content), ""); err != nil {
		return err
	}
	return base.RenameSync(f.fs, path+unfinished, path)
}

// schemas writes the statements that make databases, tables, views and sequences. Lightning would
// take other files for rows if their names ended with .sql.
func (f *folder) schemas(c *Cluster, tables []*Table) error {
	files := map[string]string{"load.sh": c.script(tables)}
	for _, t := range tables {
		database, name := escaped(t.DB.Name), t.fileName()
		files[database+"-schema-create.sql"] = t.DB.Create()
		// In a comment, the server reads the statement. TiDB takes no name with ` from the client.
		files[database+"-use.txt"] = "/*! USE " + tidb.Quote(t.DB.Name) + " */;\n"
		if t.DB.Policy != "" {
			files[database+"-later.txt"] = c.policies[t.DB.Policy] + t.DB.Later()
		}
		switch {
		case t.Info.View != nil:
			files[name+"-schema.sql"] = sqlHead + t.Info.ViewTable()
			files[name+"-schema-view.sql"] = sqlHead + "DROP TABLE IF EXISTS " +
				tidb.Quote(string(t.Info.Name)) + ";\n" + t.Create()
		case t.Info.Sequence != nil:
			files[name+"-sequence.txt"] = sqlHead + t.Create()
		default:
			files[name+"-schema.sql"] = sqlHead + t.Create()
			files[name+"-import.txt"] = t.importInto()
		}
		if later := t.Info.Later(); later != "" {
			policies := t.Info.Policies()
			slices.Sort(policies)
			create := ""
			for _, p := range slices.Compact(policies) {
				create += c.policies[p]
			}
			files[name+"-later.txt"] = create + later
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := f.put(name, files[name]); err != nil {
			return err
		}
	}
	return nil
}

// write writes the file of a job, and beside it one with the rows that do not fit.
func (f *folder) write(ctx context.Context, j job, o Options) (*Done, error) {
	final, unfit := f.path(j.name+"."+string(o.Format)), f.path(j.name+".unfit.tsv")
	if ok, err := base.Exists(f.fs, final); ok || err != nil {
		before, e := base.ReadFile(f.fs, unfit)
		if errors.Is(e, os.ErrNotExist) {
			e = nil
		}
		return &Done{Kept: 1, Unfit: int64(bytes.Count(before, []byte("\n")))}, cmp.Or(err, e)
	}
	rows, err := f.fs.Create(final+unfinished, base.DiskWriteCategory)
	if err != nil {
		return nil, base.IO("create", final, err)
	}
	bad, err := f.fs.Create(unfit+unfinished, base.DiskWriteCategory)
	if err != nil {
		return nil, errors.Join(base.IO("create", unfit, err), rows.Close())
	}
	out := newWriter(j.done.Table, o.Format, rows, bad)
	err = j.each(ctx, o.Meter, out.row)
	if e := errors.Join(out.end(), rows.Sync(), rows.Close(), bad.Sync(), bad.Close()); err == nil {
		err = base.IO("write", final, e)
	}
	if err != nil {
		return nil, err
	}
	for _, x := range []struct {
		path string
		keep bool
	}{{unfit, out.done.Unfit > 0}, {final, out.done.Rows > 0}} {
		if x.keep {
			err = base.RenameSync(f.fs, x.path+unfinished, x.path)
		} else {
			err = f.fs.Remove(x.path + unfinished)
		}
		if err != nil {
			return nil, base.IO("write", x.path, err)
		}
	}
	return out.done, nil
}
