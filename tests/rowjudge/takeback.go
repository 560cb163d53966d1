package rowjudge

import (
	"cmp"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file judges the two commands that take changes back.

// judgeRevert makes the rewound database a sink that is ahead of T. A changefeed has written all of
// the history, or a prefix. If the tables are independent, each can have a prefix of its own.
func (r *run) judgeRevert() {
	atT, indexesAtT := r.db.read(), r.db.readIndexes()
	hasDDL := slices.ContainsFunc(r.history, func(e *event) bool { return e.isDDL })
	isByTable := !hasDDL && r.db.schema.find(func(t *table) bool { return t.parent != "" }) == nil
	for _, e := range r.history {
		written := *e
		written.statements = slices.DeleteFunc(slices.Clone(e.statements), func(s statement) bool {
			question := "prefix"
			if isByTable {
				question += s.table
			}
			last := r.plot.history[0].n + int(r.roll(question)%30)
			return r.oneIn(2, "lags") && e.n > last
		})
		if len(written.statements) > 0 {
			r.tell("%s -- in the sink", &written)
			r.check(r.db.replay(&written))
		}
	}
	ahead := r.db.read()
	r.verdict.Tried++
	if _, said, status := r.reenter(append(r.zoneFlags(), "--revert")...); status != 0 {
		r.wantRows("a refusal has written", ahead)
		if !hasDDL && r.db.schema.find((*table).isKeyless) == nil && !r.isRepeatedHour(said) {
			r.fail("refused without a cause", "%s", said)
		}
		r.refuse(false, said)
		return
	}
	r.wantRows("tables differ", atT)
	r.wantIndexes(indexesAtT)
}

// selectForDiff returns the flags of diff, and the transactions that they select.
func (r *run) selectForDiff() (flags []string, reverted []*event) {
	var marked, others []mvcc.TS
	all := r.transactions()
	for _, e := range all {
		if e.isMarked {
			marked, reverted = append(marked, e.start), append(reverted, e)
		} else {
			others = append(others, e.start)
		}
	}
	if marked == nil {
		return nil, nil
	}
	first, last := reverted[0], reverted[len(reverted)-1]
	flags = []string{"--from", r.from.String(), "--to", r.to.String()}
	switch r.choose("form", []string{"transaction", "period", "include", "exclude"}) {
	case "transaction":
		return []string{"--transaction", first.commit.String()}, reverted[:1]
	case "period":
		return []string{"--from", (first.commit - 1).String(), "--to", last.commit.String()},
			all[slices.Index(all, first) : slices.Index(all, last)+1]
	case "include":
		flags = append(flags, "--include", join(marked, ","))
	case "exclude":
		if others != nil {
			flags = append(flags, "--exclude", join(others, ","))
		}
	}
	return flags, reverted
}

var utcSuffix = regexp.MustCompile(`(\d)\+00:00'`)

// judgeDiff lets the twin play everything but the reverted transactions. The script must lead to
// the same tables, or change nothing and fail.
func (r *run) judgeDiff(stores []string) {
	flags, reverted := r.selectForDiff()
	if reverted == nil {
		return
	}
	script, said, status := r.command(slices.Concat([]string{"diff", "--format", "sql"}, flags,
		r.zoneFlags()), stores...)
	events := r.history
	for _, s := range r.newer {
		if e := r.writeNewer(s); e != nil {
			events = append(slices.Clip(events), e)
		}
	}
	before := r.db.read()
	if !r.isTiDB { // the script is for TiDB: MariaDB finds no time with a zone in an index
		script = utcSuffix.ReplaceAll(script, []byte("$1'"))
	}
	client, _ := exec.LookPath("mariadb")
	_, clientSaid, clientStatus := r.execute(script, cmp.Or(client, "mysql"),
		append([]string{"--no-defaults", "--comments", "--user=root"}, r.clientFlags()...)...)
	r.tell("%s$ mysql < script   # status %d\n%s", said, clientStatus, clientSaid)
	r.verdict.Script = string(script)

	later := slices.DeleteFunc(slices.Clone(events[slices.Index(events, reverted[0]):]),
		func(e *event) bool { return slices.Contains(reverted, e) })
	r.verdict.Tried++
	if status != 0 || clientStatus != 0 {
		r.wantRows("a refusal has written", before)
		if len(later) == 0 && !r.isRepeatedHour(said) {
			r.fail("refused without a cause", "%s%s", said, clientSaid)
		}
		if status == 0 {
			said = clientSaid
		}
		r.refuse(!slices.ContainsFunc(later, func(e *event) bool { return meets(e, reverted) }),
			said)
		return
	}
	isClear := !slices.ContainsFunc(later, func(e *event) bool { return repeats(e, reverted) })
	for _, e := range events {
		if !slices.Contains(reverted, e) && r.twin.replay(e) != nil {
			isClear = false
		}
	}
	for _, row := range r.db.read() {
		if row.parent == orphan {
			r.fail("leaves an orphan", "%s", row)
		}
	}
	// If the rest of the history needs a reverted transaction, other results can be right, too.
	if want := r.twin.read(); !isClear && len(changedRows(r.db.rows, want)) > 0 {
		r.verdict.IsUndecided = true
		return
	}
	r.wantRows("tables differ", r.twin.rows)
	if isClear {
		r.wantIndexes(r.twin.readIndexes())
	}
}

// meets tells whether an event is DDL, or shares something with one of some transactions.
func meets(e *event, all []*event) bool {
	claims := e.claims()
	return e.isDDL || slices.ContainsFunc(all, func(other *event) bool {
		return slices.ContainsFunc(other.claims(),
			func(claim string) bool { return slices.Contains(claims, claim) })
	})
}

// claims returns the rows, parents, ids and positions of the rows that an event changes.
func (e *event) claims() (all []string) {
	for _, uid := range e.changedRows() {
		for _, r := range []*row{e.before[uid], e.after[uid]} {
			if r != nil {
				all = append(all, uid, cmp.Or(r.parent, uid), r.table+" u "+r.values["u"],
					r.table+" id "+strings.ToLower(r.values["id"]))
			}
		}
	}
	return all
}

// repeats tells whether a transaction sets a column to a value that an earlier one has set. A
// script that compares values cannot know who has written it.
func repeats(e *event, earlier []*event) bool {
	sets := func(e *event, uid, name, value string) bool {
		was, is := e.before[uid], e.after[uid]
		return was != nil && is != nil && was.values[name] != value && is.values[name] == value
	}
	for uid, is := range e.after {
		for name, value := range is.values {
			if !e.isDDL && sets(e, uid, name, value) && slices.ContainsFunc(earlier,
				func(o *event) bool { return o.commit < e.commit && sets(o, uid, name, value) }) {
				return true
			}
		}
	}
	return false
}
