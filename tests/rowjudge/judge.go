// Package rowjudge lets a real database judge the commands that write rows: reenter, its --revert,
// and the script of diff.
//
// A seed gives tables and a history (case.go), which an application plays (play.go, ddl.go). The
// program then runs as a binary. A twin database replays the SQL of the transactions that should be
// there, and both must have the same rows and indexes (reenter.go, takeback.go). The program may
// refuse, but must say so, and the judge counts that.
//
// The stores are those of a real cluster. For MariaDB or a lone tidb-server, store.go writes one.
package rowjudge

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sync/errgroup"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Cluster is the TiKV cluster below a TiDB.
type Cluster interface {
	// Stores returns the data directories, once diff can read all commits so far.
	Stores() []string
	// Rewind deletes all commits after a time, and returns the path of the deleted-rows file. TiDB
	// then runs again, at the same address.
	Rewind(to mvcc.TS) string
}

// Judge plays cases on a server that nobody else uses, as root without a password.
type Judge struct {
	T *testing.T
	// Tool is the path of the program.
	Tool string
	// Address is HOST:PORT.
	Address string
	// Cluster is nil if the server has no TiKV.
	Cluster Cluster

	dialect
	pool *sql.DB
	// home is the directory in which the program runs.
	home string
	// cases counts the databases. clock is the last timestamp, if the judge makes them itself.
	cases int
	clock mvcc.TS
}

// Broken is the kind of a finding for which the judge or its server is to blame.
const Broken = "the judge is broken"

// Verdict is the result of a case.
type Verdict struct {
	Case
	Mode string
	// Kind names the finding; "": there is none.
	Kind, Detail string
	// Story has the statements and the commands.
	Story []string
	// Script is the output of diff.
	Script string
	// Tried counts the transactions of reenter, and the runs of the other commands. The program has
	// Refused some. Needless has the reasons of those that would have done no harm.
	Tried, Refused int
	Needless       []string
	// IsUndecided: the twin could not show the only right result.
	IsUndecided bool
}

func (j *Judge) must(err error) {
	j.T.Helper()
	if err != nil {
		j.T.Fatal(err)
	}
}

func (j *Judge) connect() {
	config := mysql.NewConfig()
	config.User, config.Net, config.Addr = "root", "tcp", j.Address
	config.MultiStatements, config.Logger = true, &mysql.NopLogger{}
	connector, err := mysql.NewConnector(config)
	j.must(err)
	j.pool, j.home, j.clock = sql.OpenDB(connector), j.T.TempDir(), firstTS
	j.pool.SetMaxIdleConns(0) // sessions have settings, and a rewind ends them
	j.T.Cleanup(func() { j.pool.Close() })
	var version string
	j.must(j.pool.QueryRow("SELECT VERSION()").Scan(&version))
	j.dialect = dialect{isTiDB: strings.Contains(version, "TiDB"), isReal: j.Cluster != nil}
}

// Judge plays cases. All that have the same zone of the server share one rewind.
func (j *Judge) Judge(cases []Case) []Verdict {
	if j.pool == nil {
		j.connect()
	}
	verdicts, batches := make([]Verdict, len(cases)), map[string][]*run{}
	for i, c := range cases {
		j.cases++
		r := &run{Judge: j, plot: generate(c, j.dialect), number: j.cases, verdict: &verdicts[i]}
		r.db = &database{r: r, name: fmt.Sprint("case", r.number)}
		r.twin = &database{r: r, name: fmt.Sprint("twin", r.number), isTwin: true}
		verdicts[i] = Verdict{Case: c, Mode: r.mode}
		batches[r.serverZone] = append(batches[r.serverZone], r)
	}
	for _, zone := range slices.Sorted(maps.Keys(batches)) {
		j.playBatch(zone, batches[zone])
	}
	return verdicts
}

// workers is the number of cases that run at once. Most of the time, DDL only waits.
const workers = 4

func (j *Judge) playBatch(zone string, all []*run) {
	_, err := j.pool.Exec("SET GLOBAL time_zone='" + zone + "'")
	j.must(err)
	each(all, workers, (*run).setUp)
	// The histories follow each other, so that each has a period of the file.
	each(all, 1, (*run).playHistory)
	all = slices.DeleteFunc(slices.Clone(all), func(r *run) bool { return r.verdict.Kind != "" })
	if len(all) == 0 {
		return
	}
	cluster := j.Cluster
	if cluster == nil {
		s := newStore(j, zone, all)
		defer s.remove()
		cluster = s
	}
	var diffs, others []*run
	for _, r := range all {
		if r.mode == modeDiff {
			diffs = append(diffs, r)
		} else if r.transactions() != nil {
			others = append(others, r)
		}
	}
	if diffs != nil {
		stores := cluster.Stores()
		each(diffs, workers, func(r *run) { r.judgeDiff(stores) })
	}
	if others != nil {
		j.splitFile(cluster.Rewind(all[0].from), others)
		each(others, workers, (*run).judgeRewound)
	}
}

// each runs a phase of the cases that have no finding yet.
func each(all []*run, atOnce int, phase func(*run)) {
	var g errgroup.Group
	g.SetLimit(atOnce)
	for _, r := range all {
		g.Go(func() error {
			defer r.twin.disconnect()
			defer r.db.disconnect()
			defer func() {
				if p := recover(); p != nil && p != any(r) {
					panic(p)
				}
			}()
			if r.verdict.Kind == "" {
				phase(r)
			}
			return nil
		})
	}
	_ = g.Wait()
}

// splitFile gives each case a file with the lines of its period.
func (j *Judge) splitFile(path string, all []*run) {
	text, err := os.ReadFile(path)
	j.must(err)
	var end map[string]json.RawMessage
	lines := map[*run][][]byte{}
	for line := range bytes.Lines(text) {
		var fields struct {
			Commit mvcc.TS `json:"commit_ts"`
			End    json.RawMessage
		}
		j.must(json.Unmarshal(line, &fields))
		if fields.End != nil {
			j.must(json.Unmarshal(fields.End, &end))
			line = bytes.Replace(line, append([]byte(`,"end":`), fields.End...), nil, 1)
		}
		for _, r := range all {
			if r.from < fields.Commit && fields.Commit <= r.to {
				lines[r] = append(lines[r], line)
			}
		}
	}
	for _, r := range all {
		end["lines"] = fmt.Append(nil, len(lines[r]))
		closing, err := json.Marshal(end)
		j.must(err)
		r.file = filepath.Join(j.home, r.db.name+".jsonl")
		j.must(os.WriteFile(r.file, fmt.Appendf(bytes.TrimSuffix(bytes.Join(lines[r], nil),
			[]byte("}\n")), `,"end":%s}`+"\n", closing), 0o600))
	}
}

// run is a case while it is played.
type run struct {
	*Judge
	plot
	number   int
	verdict  *Verdict
	db, twin *database
	// events has all that the application has done. It has done setup before T, and history after
	// from and until to.
	events, setup, history []*event
	from, to               mvcc.TS
	file                   string
	// mayReuseKeys: a transaction may give the key of one row to another one.
	mayReuseKeys bool
	// retired has the ids that the application will not take: see writeNewer.
	retired []string
}

func (r *run) tell(format string, args ...any) {
	r.verdict.Story = append(r.verdict.Story, fmt.Sprintf(format, args...))
}

// fail ends the case with a finding.
func (r *run) fail(kind, format string, args ...any) {
	r.verdict.Kind, r.verdict.Detail = kind, fmt.Sprintf(format, args...)
	panic(r)
}

func (r *run) check(err error) {
	if err != nil {
		r.fail(Broken, "%v", err)
	}
}

func (r *run) refuse(isNeedless bool, reason string) {
	r.verdict.Refused++
	if isNeedless {
		r.verdict.Needless = append(r.verdict.Needless, reason)
	}
}

// isRepeatedHour tells whether the program has refused a time that the zone has twice.
func (r *run) isRepeatedHour(reason string) bool {
	return strings.Contains(r.plot.zone, "/") && strings.Contains(reason, "hour")
}

func (r *run) now() mvcc.TS {
	if !r.isReal {
		return r.tick()
	}
	ts, err := mvcc.ParseTS(r.db.mustQuery("BEGIN; SELECT @@tidb_current_ts; COMMIT")[0])
	r.check(err)
	return ts
}

func (r *run) lastTransaction() (start, commit mvcc.TS) {
	if !r.isReal {
		commit = r.tick()
		return commit - 1, commit
	}
	var info struct {
		Start  uint64 `json:"start_ts"`
		Commit uint64 `json:"commit_ts"`
	}
	r.check(json.Unmarshal([]byte(r.db.mustQuery("SELECT @@tidb_last_txn_info")[0]), &info))
	return mvcc.TS(info.Start), mvcc.TS(info.Commit)
}

// transactions returns those of the history that have changed a row.
func (r *run) transactions() (all []*event) {
	for _, e := range r.history {
		if !e.isDDL && len(e.changedRows()) > 0 {
			all = append(all, e)
		}
	}
	return all
}

// create makes the database, and replays some events.
func (d *database) create(events []*event) {
	d.must(fmt.Sprintf("DROP DATABASE IF EXISTS %s; CREATE DATABASE %[1]s COLLATE utf8mb4_bin; "+
		"USE %[1]s", d.name))
	d.schema = &schema{}
	for _, e := range events {
		d.r.check(d.replay(e))
	}
}

func (r *run) setUp() {
	r.tell("-- %s; the server is in %s, and the application in %s", r.mode, r.serverZone,
		r.plot.zone)
	r.db.create(nil)
	for i, t := range r.schema.tables {
		so := &schema{r.schema.tables[:i+1], r.schema.lastID}
		if sql := so.createSQL(t); !r.define(step{}, createTable, t.tag, sql, so) {
			r.db.must(sql) // for its error
		}
	}
	for _, s := range r.fill {
		r.transact(s)
	}
	r.setup = r.events
	if r.mode == modeReenter || r.mode == modeDiff {
		r.twin.create(r.setup)
	}
}

func (r *run) playHistory() {
	r.mayReuseKeys = !slices.ContainsFunc(r.newer, func(s step) bool { return s.ops != nil }) &&
		!slices.ContainsFunc(r.plot.history, func(s step) bool { return s.isMarked })
	r.tell("-- T")
	r.from = r.now()
	for _, s := range r.plot.history {
		if s.isDDL && s.ops != nil {
			r.migrate(s)
		} else {
			r.transact(s)
		}
	}
	r.to, r.history = r.now(), r.events[len(r.setup):]
}

func (r *run) judgeRewound() {
	r.tell("-- the rewind to T")
	if !r.isReal {
		r.db.create(r.setup)
	}
	atT := r.setup[len(r.setup)-1]
	r.db.schema = atT.schema
	r.wantRows("the rewind is wrong", atT.after)
	switch r.mode {
	case modeReenter:
		r.judgeReenter()
	case modeUnrewound:
		r.judgeUnrewound()
	case modeRevert:
		r.judgeRevert()
	}
}

func (r *run) zoneFlags() []string {
	if r.plot.zone == r.serverZone {
		return nil
	}
	return []string{"--time-zone=" + r.plot.zone}
}

func (j *Judge) clientFlags() []string {
	host, port, _ := net.SplitHostPort(j.Address)
	return []string{"--host", host, "--port", port}
}

func (r *run) reenter(flags ...string) (out []byte, said string, status int) {
	out, said, status = r.command(append([]string{"reenter"}, flags...),
		append(r.clientFlags(), "--json", r.file)...)
	return out, said + string(out), status
}

var timestamp = regexp.MustCompile(`\d{18}`)

// command runs the program. The story omits the last arguments, and has labels for timestamps.
func (r *run) command(args []string, more ...string) (out []byte, said string, status int) {
	out, said, status = r.execute(nil, r.Tool, slices.Concat(args, more)...)
	r.tell("$ tikv-repair %s   # status %d", timestamp.ReplaceAllStringFunc(join(args, " "),
		func(text string) string {
			ts, _ := mvcc.ParseTS(text)
			for _, e := range r.history {
				if e.start <= ts && ts <= e.commit {
					return r.label(e)
				}
			}
			return text
		}), status)
	if strings.Contains(said, "goroutine ") {
		r.fail("the program crashes", "%s", said)
	}
	return out, said, status
}

func (j *Judge) execute(in []byte, program string, args ...string) ([]byte, string, int) {
	var out, said bytes.Buffer
	cmd := exec.CommandContext(j.T.Context(), program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(in), &out, &said
	cmd.Dir, cmd.Env = j.home, []string{"HOME=" + j.home, "TMPDIR=" + j.home, "GOGC=400"}
	if err := cmd.Run(); cmd.ProcessState == nil {
		j.T.Error(err)
	}
	return out.Bytes(), said.String(), cmd.ProcessState.ExitCode()
}
