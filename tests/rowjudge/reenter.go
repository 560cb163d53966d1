package rowjudge

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// answer is the output of reenter --json.
type answer struct {
	Shapes    []struct{ Shape string }
	Conflicts []struct {
		Transaction mvcc.TS
		Reason      string
	}
	StoppedAt *struct {
		Transaction mvcc.TS
		CommitTS    mvcc.TS `json:"commit_ts"`
	} `json:"stopped_at"`
}

// operator re-enters a history, and keeps the twin in step.
type operator struct {
	*run
	flags   []string
	entered map[*event]bool
	// repeated has the DDL that is decided: true if the server has run it. After the first DDL that
	// it has not run, isSkipping is true, and no later one is run either.
	repeated   map[*event]bool
	isSkipping bool
	twinHas    map[*event]bool
	// isDisturbed: something is excluded, or the application has written. So conflicts can occur.
	isDisturbed bool
	// reasons says why reenter has first left out a transaction.
	reasons map[*event]string
}

func (r *run) newOperator() *operator {
	o := &operator{run: r, flags: append(r.zoneFlags(), "--all"), entered: map[*event]bool{},
		repeated: map[*event]bool{}, twinHas: map[*event]bool{}, reasons: map[*event]string{}}
	if r.oneIn(3, "by shape") {
		var a answer
		out, _, _ := r.execute(nil, r.Tool, "reenter", r.file, "--json")
		r.check(json.Unmarshal(out, &a))
		o.flags = r.zoneFlags()
		for _, s := range a.Shapes {
			o.flags = append(o.flags, "--shape", s.Shape)
		}
	}
	return o
}

// amountFlags names the amounts of the tables that both the file and the server have.
func (o *operator) amountFlags() (flags []string) {
	for _, t := range o.db.schema.tables {
		if o.hasAmounts && slices.ContainsFunc(o.transactions(), func(e *event) bool {
			return slices.ContainsFunc(e.changedRows(), func(uid string) bool {
				return e.either(uid).table == t.name
			})
		}) {
			flags = append(flags, "--amount", o.db.name+"."+t.name+".n")
		}
	}
	return flags
}

// either returns a changed row: after the event, or before it if it was deleted.
func (e *event) either(uid string) *row {
	if r := e.after[uid]; r != nil {
		return r
	}
	return e.before[uid]
}

const forceFlag = "--force=not-rewound"

func (o *operator) enter() (a answer, status int, said string) {
	out, said, status := o.reenter(append(o.amountFlags(), o.flags...)...)
	isRefused := status == 1 && strings.Contains(said, forceFlag)
	if err := json.Unmarshal(out, &a); (err != nil || status > 1) && !isRefused {
		o.fail("reenter fails", "status %d: %s", status, said)
	}
	return a, status, said
}

// judgeUnrewound runs reenter on a server that has the history.
func (r *run) judgeUnrewound() {
	// reenter promises to notice such a server only if it could enter a change twice.
	isRefused := false
	for _, e := range r.history {
		r.check(r.db.replay(e))
		for _, uid := range e.changedRows() {
			was, is := e.before[uid], e.after[uid]
			isRefused = isRefused || was == nil && e.schema.named(is.table).isKeyless() ||
				was != nil && is != nil && was.values["n"] != is.values["n"]
		}
	}
	if want := r.db.read(); isRefused {
		r.tell("-- the server has this history")
		r.newOperator().enter()
		r.wantRows("entered twice", want)
	}
}

func (r *run) judgeReenter() {
	o := r.newOperator()
	for _, e := range r.transactions() {
		if e.isMarked {
			o.flags, o.isDisturbed = append(o.flags, "--exclude", e.start.String()), true
		}
	}
	// Some operators first add the tables, columns and partitions that the rows will need.
	for _, e := range r.history {
		if e.isDDL && !(e.onlyAdds() && r.oneIn(3, "adds first")) {
			break
		} else if e.isDDL && o.repeat(e) {
			o.mirror(e)
		}
	}
	newer := r.newer
	for n := 2; ; n = 1 {
		n = min(n, len(newer))
		for _, s := range newer[:n] {
			if e := r.writeNewer(s); e != nil {
				r.check(r.twin.replay(e))
				o.isDisturbed = true
			}
		}
		newer = newer[n:]
		if isStopped := o.runOnce(); !isStopped {
			break
		}
	}
	if o.runOnce() {
		r.fail("second run stops", "the first run had passed all DDL")
	}
	o.catchUp(mvcc.MaxTS, nil)
	r.wantRows("tables differ", r.twin.read())
	r.wantIndexes(r.twin.readIndexes())
	o.countRefusals()
}

func (e *event) onlyAdds() bool {
	return slices.Contains([]int{createTable, addColumn, addPartition}, e.job)
}

// runOnce runs reenter and judges the result. If reenter stops at DDL, the operator decides.
func (o *operator) runOnce() (isStopped bool) {
	a, status, said := o.enter()
	if strings.Contains(said, forceFlag) && !slices.Contains(o.flags, forceFlag) {
		o.wantRows("a refusal has written", o.twin.read())
		o.refuse(true, said)
		o.flags = append(o.flags, forceFlag)
		a, status, said = o.enter()
	}
	o.followJournal()
	o.wantRows("tables differ", o.twin.read())
	until := mvcc.MaxTS
	if a.StoppedAt != nil {
		until = a.StoppedAt.CommitTS
	}
	reasons := map[mvcc.TS]string{}
	for _, c := range a.Conflicts {
		reasons[c.Transaction] = c.Reason
	}
	isLeftOut := false
	for _, e := range o.transactions() {
		reason, isNamed := reasons[e.start]
		switch {
		case o.entered[e] && (e.isMarked || e.commit > until):
			o.fail("entered against the flags", "%s is excluded, or after the stop", o.label(e))
		case isNamed && (o.entered[e] || e.isMarked):
			o.fail("named falsely", "%s is entered or excluded: %s", o.label(e), reason)
		case o.entered[e] || e.isMarked || e.commit > until:
		case !isNamed:
			o.fail("left out silently", "%s is neither entered nor named: %s", o.label(e), said)
		case !o.isDisturbed && !o.isRepeatedHour(reason):
			o.fail("refused without a cause", "%s: %s", o.label(e), reason)
		default:
			isLeftOut, o.isDisturbed = true, true
			o.reasons[e] = cmp.Or(o.reasons[e], reason)
		}
	}
	if (status == 1) != (isLeftOut || a.StoppedAt != nil) {
		o.fail("wrong status", "status %d: %s", status, said)
	}
	if a.StoppedAt != nil {
		o.decide(a.StoppedAt.Transaction, until)
	}
	return a.StoppedAt != nil
}

// decide answers a stop.
func (o *operator) decide(id, commit mvcc.TS) {
	i := slices.IndexFunc(o.history,
		func(e *event) bool { return e.isDDL && e.start < commit && commit <= e.commit })
	if i < 0 || slices.Contains(o.flags, id.String()) {
		o.fail("wrong stop", "%s is no DDL, or is decided", id)
	}
	e := o.history[i]
	if e.onlyAdds() && o.repeated[e] {
		o.fail("wrong stop", "the server already has %s", o.label(e))
	}
	o.catchUp(e.commit, nil)
	if o.repeated[e] {
		o.flags = append(o.flags, "--repeated", id.String())
	} else {
		o.flags = append(o.flags, "--exclude", id.String())
	}
}

// repeat runs DDL on the server, unless it is decided already. It tells whether the server has it.
func (o *operator) repeat(e *event) bool {
	if _, isDecided := o.repeated[e]; !isDecided {
		o.isSkipping = o.isSkipping || e.isMarked || o.db.replay(e) != nil
		o.repeated[e], o.isDisturbed = !o.isSkipping, o.isDisturbed || o.isSkipping
		o.db.read()
		o.tell("-- the operator repeats %s: %t", o.label(e), o.repeated[e])
	}
	return o.repeated[e]
}

func (o *operator) mirror(e *event) {
	if !o.twinHas[e] {
		o.twinHas[e] = true
		if err := o.twin.replay(e); err != nil {
			o.fail("tables differ", "only the twin refuses %s: %v", o.label(e), err)
		}
	}
}

// followJournal lets the twin replay the transactions that are new in the journal.
func (o *operator) followJournal() {
	ids, _ := o.db.query(fmt.Sprintf("SELECT start_ts FROM tikv_repair.reentered WHERE start_ts "+
		"BETWEEN %s AND %s", o.from, o.to)) // a run that enters nothing need not create the table
	var fresh []*event
	for _, e := range o.history {
		if !e.isDDL && !o.entered[e] && slices.Contains(ids, e.start.String()) {
			fresh, o.entered[e] = append(fresh, e), true
			o.tell("-- %s is entered", o.label(e))
		}
	}
	if fresh != nil {
		o.catchUp(fresh[len(fresh)-1].commit, fresh)
	}
}

// catchUp runs the DDL until a time, and replays some transactions. The twin gets both in their
// original order. The server gets DDL late if reenter has not stopped at it, which must not matter.
func (o *operator) catchUp(until mvcc.TS, fresh []*event) {
	for _, e := range o.history {
		if e.isDDL && e.commit <= until && o.repeat(e) {
			o.mirror(e)
		} else if slices.Contains(fresh, e) {
			if kind, detail := o.try(o.twin, e); kind != "" {
				o.fail(kind, "%s: %s", o.label(e), detail)
			}
		}
	}
}

// try replays a transaction, and commits it if it does what it did originally. Otherwise it returns
// the kind of the difference.
func (o *operator) try(d *database, e *event) (kind, detail string) {
	before := d.read()
	d.begin(e)
	if err := d.runStatements(e); err != nil {
		kind, detail = "the database refuses", err.Error()
	} else {
		kind, detail = o.compare(e, &event{before: before, after: d.read()})
	}
	if kind != "" {
		d.must("ROLLBACK")
		return kind, detail
	}
	for uid, is := range d.rows { // reenter keeps the later time in a column with ON UPDATE
		if was := before[uid]; was != nil && was.values["upd"] > is.values["upd"] {
			at, err := time.Parse(time.DateTime, was.values["upd"])
			o.check(err)
			d.must(fmt.Sprintf("UPDATE %s SET upd=FROM_UNIXTIME(%d) WHERE uid=%s", is.table,
				at.Unix(), uid))
		}
	}
	d.must("COMMIT")
	return "", ""
}

func (o *operator) compare(original, replay *event) (kind, detail string) {
	uids := original.changedRows()
	if got := replay.changedRows(); !slices.Equal(got, uids) {
		return "changes other rows", fmt.Sprint("it changes the uids ", got, ", and not ", uids)
	}
	for _, uid := range uids {
		was, is := original.before[uid], original.after[uid]
		found, left := replay.before[uid], replay.after[uid]
		if (was == nil) != (found == nil) || (is == nil) != (left == nil) {
			return "changes other rows", fmt.Sprint("it turns ", found, " into ", left)
		}
		for name := range original.either(uid).values {
			_, isShared := replay.either(uid).values[name]
			isKept := was != nil && is != nil && was.values[name] == is.values[name]
			switch {
			case !isShared || isKept || name == "g" || name == "upd" || name == "n" && o.hasAmounts:
			case was != nil && was.values[name] != found.values[name]:
				return "overwrites a value", fmt.Sprintf("%s of\n  %s\nwas\n  %s", name, found, was)
			case is != nil && is.values[name] != left.values[name]:
				return "writes another value", fmt.Sprintf("%s of\n  %s\nwas\n  %s", name, left, is)
			case is != nil && name == "p" && is.parent != left.parent && left.parent != "":
				return "refers to a stranger", fmt.Sprintf("uid %s has the parent %s, and not %s",
					uid, left.parent, is.parent)
			}
		}
	}
	return "", ""
}

// countRefusals tries the transactions that were left out on the server, which has unique indexes.
func (o *operator) countRefusals() {
	for _, e := range o.transactions() {
		if e.isMarked {
			continue
		}
		o.verdict.Tried++
		if !o.entered[e] {
			kind, _ := o.try(o.db, e)
			o.refuse(kind == "", o.label(e)+": "+o.reasons[e])
		}
	}
}
