package faults

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The operator of this file repairs nothing, and types dump, tables, history and diff in all their
// formats. Each must print the truth, or exit with another status than 0.

const wrongRead findingKind = "a reader misstates rows, and exits with 0"

// How an outage of this operator ends.
const (
	readAll  ending = "read"            // each command has exited with 0
	readPart ending = "read in part"    // some have
	readNone ending = "not read at all" // none has
)

// reader types the commands for one outage.
type reader struct {
	*person
	stores      []string // the arguments that name them
	typed, good int      // commands, and those with the status 0
}

// readRows reads at the newest commit, at two earlier ones, and the periods between them. One
// operator in four has only some of the stores.
func (p *person) readRows(r *rand.Rand) ending {
	hasAll := p.withTiup || len(p.given) < 2 || !oneIn(r, 2)
	if !hasAll {
		r.Shuffle(len(p.given), func(i, j int) { p.given[i], p.given[j] = p.given[j], p.given[i] })
		p.given = p.given[:1+r.IntN(len(p.given)-1)]
	}
	rd := &reader{person: p, stores: p.nameReadStores()}
	if len(p.given) == 0 {
		return readNone
	}
	times := []mvcc.TS{choose(r, p.life.commits), choose(r, p.life.commits), p.life.newestCommit()}
	slices.Sort(times)
	var states []state
	for _, t := range slices.Compact(times) {
		// No bound of a period is a commit, so it does not matter whether the period includes it.
		s := rd.dump(t + 1)
		rd.dumpLedger(s)
		for _, earlier := range states {
			rd.diff(earlier, s)
			rd.history(earlier, s)
		}
		states = append(states, s)
	}
	if len(p.landed) == 0 && hasAll {
		rd.dumpHealthy()
	}
	switch rd.good {
	case 0:
		return readNone
	case rd.typed:
		return readAll
	}
	return readPart
}

// dumpHealthy demands that dump has no doubt about a cluster without a fault. The plain keys
// include a dropped table. If a client of TiKV cannot read one of its rows, dump may exit with 2,
// but not for the keys before and after that table.
func (rd *reader) dumpHealthy() {
	dump := func(bounds ...string) screen {
		return rd.read(append([]string{"dump", "--at", "consistent"}, bounds...)...)
	}
	screens := []screen{dump()}
	if screens[0].status == 2 && rd.excuses(halfDestroyed, rd.hasDestroyedValue()) {
		keys := keyrange.TableSpan(rd.life.dropped)
		screens = []screen{dump("--to", hexKey(string(keys.Start))),
			dump("--from", hexKey(string(keys.End)))}
	}
	for _, s := range screens {
		if s.status != 0 {
			rd.find(falseAlarm, "dump ends with %d: %.300s", s.status, s.lastError())
		}
	}
}

// hasDestroyedValue tells whether a given store has a row of the dropped table without its value.
func (rd *reader) hasDestroyedValue() bool {
	for _, d := range (&verdict{person: rd.person}).readDisks() {
		for row := range d.rows {
			if rd.life.isDropped(row, rd.life.safePoint) && d.rows.at(row, mvcc.MaxTS).broken {
				return true
			}
		}
	}
	return false
}

// nameReadStores returns the arguments for the given stores, and PD. They leave out the stores
// without a database, which would only fail each command.
func (p *person) nameReadStores() []string {
	if p.withTiup {
		p.deploy(stream(p.seed, ofHosts))
		p.network.Refusing = nil
	}
	p.given = slices.DeleteFunc(p.given, func(i int) bool { return !p.isReadable(i) })
	for i := range p.life.dirs {
		if !slices.Contains(p.given, i) {
			p.leftOut = append(p.leftOut, nodeOf(i))
		}
	}
	return p.cluster()
}

func (l *life) newestCommit() (t mvcc.TS) {
	for _, versions := range l.history {
		t = max(t, versions[0].commit)
	}
	return t
}

func (rd *reader) read(args ...string) screen {
	told := rd.story.Len()
	s := rd.run(append(args, rd.stores...)...)
	if len(s.stdout) > 2000 { // the story needs no rows
		before := rd.story.String()[:told]
		rd.story.Reset()
		rd.tell("%s$ tikv-repair %s\n…\n%sstatus %d", before, strings.Join(args, " "), s.stderr,
			s.status)
	}
	if !slices.Contains([]int{0, 1, 2, 10, 16}, s.status) {
		rd.find(badStatus, "%s ends with %d: %.300s", args[0], s.status, s.lastError())
	}
	rd.typed++
	if s.status == 0 {
		rd.good++
	}
	return s
}

// expect types a command. If its status is 0, parse must find some items in its output.
func (rd *reader) expect(want map[string]string, parse func(string) map[string]string,
	args ...string) {
	s := rd.read(args...)
	if s.status != 0 {
		return
	}
	got := parse(s.stdout)
	names := slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(got))
	slices.Sort(names)
	for _, name := range names {
		if got[name] != want[name] {
			rd.find(wrongRead, "%s: %s is %.40q, and should be %.40q", strings.Join(args, " "),
				name,
				got[name], want[name])
			return
		}
	}
}

// matches returns a parser for which the two groups of a pattern are a name and its value.
func matches(pattern string) func(string) map[string]string {
	re := regexp.MustCompile("(?m)" + pattern)
	return func(out string) map[string]string {
		items := map[string]string{}
		for _, found := range re.FindAllStringSubmatch(out, -1) {
			items[found[1]] += found[2]
		}
		return items
	}
}

// state has the version of each row that a reader must find at a time.
type state struct {
	at   mvcc.TS
	rows map[string]version
}

// dump judges the formats that print keys and values. It returns the true state, but with the
// versions that the program has read instead, if no disk shows that they are wrong.
func (rd *reader) dump(t mvcc.TS) state {
	got := parseVersions(rd.read("dump", "--at", t.String(), "--format", "jsonl").stdout)
	v := &verdict{person: rd.person, at: t}
	s, want := state{t, map[string]version{}}, map[string]string{}
	for _, row := range keysOf(rd.life.history, got) {
		x := rd.life.history.at(row, t)
		if read := got.at(row, t); !read.readsAs(x) && v.mayRead(row, x, read) {
			x = read
		}
		s.rows[row] = x
		if x.exists() {
			want[hexKey(row)] = fmt.Sprintf("%X.", x.value)
		}
	}
	rd.expect(want, func(out string) map[string]string {
		return matches(`^(\w+)\t(\w*\.)`)(strings.ReplaceAll(out, "\n", ".\n"))
	}, "dump", "--at", t.String())
	for _, format := range []string{"--format=jsonl", "--json"} {
		rd.expect(want, func(out string) map[string]string {
			items := map[string]string{}
			for row, versions := range parseVersions(out) {
				items[hexKey(row)] = fmt.Sprintf("%X.", versions[0].value)
			}
			return items
		}, "dump", "--at", t.String(), format)
	}
	return s
}

// mayRead tells whether a reader may get another version than the true one.
func (v *verdict) mayRead(row string, want, got version) bool {
	isUndecided := got.commit > want.commit && v.life.undecided[prewrite{row, got.start}]
	return v.excuses(readAfterDrop, v.life.isDropped(row, v.at)) ||
		v.excuses(undecidedWrite, isUndecided) ||
		v.isUnknowable(row, want, got)
}

func hexKey(row string) string {
	user, _, _ := mvcc.DecodeBytes([]byte(row))
	return fmt.Sprintf("%X", user)
}

// parseVersions returns the rows in the output of dump --format jsonl.
func parseVersions(out string) rows {
	all := rows{}
	for line := range strings.Lines(out) {
		var x struct {
			Key, Value string
			Commit     mvcc.TS `json:"commit_ts"`
			Start      mvcc.TS `json:"start_ts"`
		}
		if json.Unmarshal([]byte(line), &x) == nil && x.Key != "" {
			key, _ := hex.DecodeString(x.Key)
			value, _ := hex.DecodeString(x.Value)
			all.add(string(mvcc.EncodeBytes(nil, key)),
				version{commit: x.Commit, start: x.Start, value: string(value)})
		}
	}
	return all
}

// legibleTables returns the tables of the ledger whose rows the judge can predict in the formats of
// SQL. A wrong value that no disk refutes may be any bytes.
func (rd *reader) legibleTables(states ...state) []int64 {
	if !rd.life.hasSchema {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(rd.life.ledger), func(table int64) bool {
		return rd.excuses(illegibleTable, slices.ContainsFunc(rd.life.hot, func(row string) bool {
			return describeRow(row).TableID == table &&
				slices.ContainsFunc(states, func(s state) bool {
					return rd.falsified[row] && !s.rows[row].readsAs(rd.life.history.at(row, s.at))
				})
		}))
	})
}

// dumpLedger judges the formats that print the columns of a table, or count its rows.
func (rd *reader) dumpLedger(s state) {
	for _, table := range rd.legibleTables(s) {
		name, notes := fmt.Sprint("shop.t", table), map[string]string{}
		for id := range int64(ledgerRows) {
			if x := s.rows[ledgerRow(table, id)]; x.exists() {
				notes[fmt.Sprint(id)] = noteOf(x)
			}
		}
		if rd.excuses(readAfterDrop, rd.life.isDropped(ledgerRow(table, 0), s.at)) {
			continue
		}
		at := []string{"--at", s.at.String(), "--table", name}
		rd.expect(notes, matches(`^(\d+),"(.*)"`), append([]string{"dump", "--format=csv"}, at...)...)
		rd.expect(notes, matches(`^\((\d+),'(.*)'`), append([]string{"dump", "--format=sql"}, at...)...)
		count := map[string]string{fmt.Sprint(table): fmt.Sprint(len(notes))}
		rd.expect(count, matches(`^shop\.t(\d+) +(\d+)`), append([]string{"tables"}, at...)...)
		rd.expect(count, matches(`"table_id": ?(\d+),\s*"rows": ?(\d+)`),
			append([]string{"tables", "--json"}, at...)...)
	}
}

// diff judges the changes of the ledger between two states. No --table limits the command, so it
// must not leave a table out.
func (rd *reader) diff(a, b state) {
	tables := rd.legibleTables(a, b)
	if len(tables) == 0 || len(tables) < len(rd.life.ledger) {
		return
	}
	lines, keys, counts := map[string]string{}, map[string]string{}, map[string]int{}
	for _, table := range tables {
		for id := range int64(ledgerRows) {
			row := ledgerRow(table, id)
			before, after := a.rows[row], b.rows[row]
			if rd.life.isDropped(row, a.at) {
				continue
			} else if rd.life.isDropped(row, b.at) {
				before, after = rd.life.history.at(row, a.at), version{}
			}
			if before.exists() != after.exists() || before.exists() && before.value != after.value {
				lines[fmt.Sprintf("t%d %d", table, id)], keys[hexKey(row)] = "changed", "changed"
				counts[fmt.Sprint(table)]++
			}
		}
	}
	args := []string{"diff", "--from", a.at.String(), "--to", b.at.String()}
	rd.expect(lines, func(out string) map[string]string {
		items := map[string]string{}
		for _, found := range diffLine.FindAllStringSubmatch(out, -1) {
			items[found[1]+" "+found[2]] = "changed"
		}
		return items
	}, args...)
	rd.expect(keys, func(out string) map[string]string {
		var doc struct{ Changes []struct{ Key string } }
		must(rd.t, json.Unmarshal([]byte(out), &doc))
		items := map[string]string{}
		for _, c := range doc.Changes {
			if slices.ContainsFunc(rd.life.hot,
				func(row string) bool { return hexKey(row) == c.Key }) {
				items[c.Key] = "changed"
			}
		}
		return items
	}, append(args, "--json")...)
	reverted := map[string]string{}
	for table, n := range counts {
		reverted[table] = fmt.Sprint(n)
	}
	rd.expect(reverted, countReverted, append(args, "--format=sql")...)
}

var (
	diffLine     = regexp.MustCompile(`(?m)^[-+~] shop\.(t\d+)[,:] id=(\d+)`)
	revertedRows = regexp.MustCompile(`(?m)^-- shop\.t(\d+): (.*)`)
	numberOfRows = regexp.MustCompile(`(\d+) rows? (is|are) `)
)

// countReverted returns the rows that a script of diff reverts, by the id of their table.
func countReverted(script string) map[string]string {
	counts := map[string]string{}
	for _, table := range revertedRows.FindAllStringSubmatch(script, -1) {
		sum := 0
		for _, found := range numberOfRows.FindAllStringSubmatch(table[2], -1) {
			var n int
			_, _ = fmt.Sscan(found[1], &n) // the pattern has only digits
			sum += n
		}
		if sum > 0 {
			counts[table[1]] = fmt.Sprint(sum)
		}
	}
	return counts
}

// history judges the count of the versions between two states. A fault can add or remove a version
// that neither state has, so tables with a false record are left out.
func (rd *reader) history(a, b state) {
	for _, table := range rd.legibleTables(a, b) {
		puts, deletes, isKnown := 0, 0, true
		for id := range int64(ledgerRows) {
			row := ledgerRow(table, id)
			isKnown = isKnown && !rd.falsified[row] &&
				b.rows[row].readsAs(rd.life.history.at(row, b.at))
			for _, x := range rd.life.history[row] {
				if a.at < x.commit && x.commit < b.at && x.deleted {
					deletes++
				} else if a.at < x.commit && x.commit < b.at {
					puts++
				}
			}
		}
		if rd.excuses(illegibleTable, !isKnown) {
			continue
		}
		want := map[string]string{"written": fmt.Sprint(puts), "deleted": fmt.Sprint(deletes)}
		args := []string{"history", "--since", a.at.String(), "--until", b.at.String(), "--table",
			fmt.Sprint(table)}
		rd.expect(want, func(out string) map[string]string {
			for _, counts := range []*regexp.Regexp{historyResult, historyTable} {
				if found := counts.FindStringSubmatch(out); found != nil {
					return map[string]string{"written": found[1], "deleted": found[2]}
				}
			}
			return map[string]string{"written": "0", "deleted": "0"}
		}, args...)
		rd.expect(want, func(out string) map[string]string {
			var doc struct{ Buckets []struct{ Puts, Deletes int } }
			must(rd.t, json.Unmarshal([]byte(out), &doc))
			puts, deletes := 0, 0
			for _, b := range doc.Buckets {
				puts, deletes = puts+b.Puts, deletes+b.Deletes
			}
			return map[string]string{"written": fmt.Sprint(puts), "deleted": fmt.Sprint(deletes)}
		}, append(args, "--json")...)
	}
}

// After a DROP, the result has only the sum, and the list of tables has both counts.
var (
	historyResult = regexp.MustCompile(`(\d+) rows? written, (\d+) deleted`)
	historyTable  = regexp.MustCompile(`(?m)^ *shop\.t\d+ +(\d+) +(\d+) `)
)
