package rowjudge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// event is a transaction or a statement of DDL that has run.
type event struct {
	step
	// statements is empty for DDL that has failed, which can still leave lines in the file.
	statements []statement
	// clock is the time of the session, in seconds.
	clock int
	// All commits of DDL are after start, and until commit.
	start, commit mvcc.TS
	// job is the type of DDL.
	job           int
	schema        *schema
	before, after rows
}

// statement names the tag of its table.
type statement struct{ table, sql string }

func (e *event) changedRows() []string { return changedRows(e.before, e.after) }

func (e *event) String() string {
	var all []string
	for _, s := range e.statements {
		all = append(all, s.sql+";")
	}
	return strings.Join(all, " ")
}

// define runs DDL as the application, and tells whether the server has accepted it.
func (r *run) define(s step, job int, table, sql string, next *schema) bool {
	e := &event{step: s, job: job, start: r.now(), before: r.db.rows}
	e.isDDL = true
	_, err := r.db.exec(sql)
	if err == nil {
		e.statements, r.db.schema = []statement{{table, sql}}, next
		r.db.read()
	}
	e.commit, e.schema, e.after = r.now(), r.db.schema, r.db.rows
	r.record(e)
	return err == nil
}

func (r *run) record(e *event) {
	r.events = append(r.events, e)
	if e.statements != nil {
		r.tell("%s -- %s", e, r.label(e))
	}
}

func (r *run) label(e *event) string { return fmt.Sprint("#", slices.Index(r.events, e)+1) }

// transact plays a transaction as the application. It returns nil if no statement changes a row.
func (r *run) transact(s step) *event {
	if s.ops == nil {
		return nil
	}
	const january = 1_704_500_000 // no zone repeats an hour then
	e := &event{step: s, clock: january + 3600*s.n, schema: r.db.schema, before: r.db.rows}
	r.db.begin(e)
	x := &transaction{run: r, event: e, used: map[string]bool{}, added: map[string][]string{}}
	// Most writers leave the rows alone that diff will revert. Otherwise it would mostly refuse.
	if r.mode == modeDiff && !s.isMarked && !s.ops[0].oneIn(5, "meddles") {
		for _, other := range r.events {
			for _, uid := range other.changedRows() {
				x.used[uid] = x.used[uid] || other.isMarked && !other.isDDL
			}
		}
	}
	for _, x.op = range s.ops {
		x.t = e.schema.tagged(cmp.Or(x.op.table, x.op.choose("table", e.schema.tags())))
		if x.t != nil {
			x.play()
		}
	}
	if e.statements == nil {
		r.db.must("ROLLBACK")
		return nil
	}
	r.db.must("COMMIT")
	e.start, e.commit = r.lastTransaction()
	e.after = r.db.read()
	r.record(e)
	return e
}

// writeNewer plays a transaction that is not in the stores. The application may take the id of a
// deleted row. It never takes one that it has freed itself: no program could tell those rows apart.
func (r *run) writeNewer(s step) *event {
	e := r.transact(s)
	if e != nil {
		for _, uid := range e.changedRows() {
			if was := e.before[uid]; was != nil {
				r.retired = append(r.retired, was.values["id"])
			}
		}
	}
	return e
}

func (d *database) begin(e *event) { d.must(fmt.Sprintf("SET timestamp=%d; BEGIN", e.clock)) }

// replay runs an event again. It skips statements that fail, and returns the first error.
func (d *database) replay(e *event) (first error) {
	if !e.isDDL {
		d.begin(e)
		defer d.must("COMMIT")
	}
	first = d.runStatements(e)
	if e.isDDL && first == nil {
		d.schema = e.schema
	}
	return first
}

func (d *database) runStatements(e *event) (first error) {
	for _, s := range e.statements {
		_, err := d.exec(s.sql)
		first = cmp.Or(first, err)
	}
	return first
}

// maxID bounds ids and positions, so that writers often want the same ones.
const maxID = 14

// transaction turns ops into statements. Each sets one column, and each op has rows of its own. So
// all that a transaction has assigned shows in its rows, which are all that the program sees.
type transaction struct {
	*run
	*event
	op op
	t  *table
	// used has the uids that ops have chosen. added has the literals of new ids, by table.
	used  map[string]bool
	added map[string][]string
}

// do runs a statement, and keeps it if it changes a row.
func (x *transaction) do(format string, args ...any) bool {
	sql := fmt.Sprintf(format, args...)
	n, _ := x.db.exec(sql)
	if n > 0 {
		x.statements = append(x.statements, statement{x.t.tag, sql})
	}
	return n > 0
}

func (x *transaction) set(uid, name, value string) bool {
	return uid != "" && value != "" &&
		x.do("UPDATE %s SET %s=%s WHERE uid=%s", x.t.name, name, value, uid)
}

func (x *transaction) uids(t *table) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(x.before)),
		func(uid string) bool { return x.before[uid].table != t.name })
}

// row chooses a row; "" if none is left. It prefers the newest, so that transactions depend.
func (x *transaction) row(question string) string {
	uids := slices.DeleteFunc(x.uids(x.t), func(uid string) bool { return x.used[uid] })
	uid := x.op.choose(question, uids)
	if uid != "" && x.op.oneIn(3, question+" is new") {
		uid = slices.MaxFunc(uids, func(a, b string) int { return number(a) - number(b) })
	}
	x.used[uid] = true
	return uid
}

func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// free chooses a literal that no row had in a column when the transaction began.
func (x *transaction) free(question, name, format string, taken []string) string {
	for _, uid := range x.uids(x.t) {
		taken = append(slices.Clip(taken), x.before[uid].values[name])
	}
	var free []string
	for n := 1; n <= maxID; n++ {
		literal := fmt.Sprintf(format, n)
		if !slices.ContainsFunc(taken, func(v string) bool {
			return strings.EqualFold(strings.Trim(v, "'"), strings.Trim(literal, "'"))
		}) {
			free = append(free, literal)
		}
	}
	return x.op.choose(question, free)
}

func (x *transaction) freeID(question string) string {
	return x.free(question, "id", x.t.key.literal, slices.Concat(x.retired, x.added[x.t.tag]))
}

func (t *table) idOf(r *row) string {
	if t.key.idType == textID {
		return "'" + r.values["id"] + "'"
	}
	return r.values["id"]
}

// parent chooses a value for p. A text may differ in case from the id of the parent.
func (x *transaction) parent() string {
	t := x.event.schema.tagged(x.t.parent)
	if t == nil {
		return null
	}
	ids := append([]string{null}, x.added[t.tag]...)
	for _, uid := range x.uids(t) {
		ids = append(ids, t.idOf(x.before[uid]))
		if number(uid) > x.plot.history[0].n { // rows of the history get more children
			ids = append(ids, " "+ids[len(ids)-1], "  "+ids[len(ids)-1])
		}
	}
	id := strings.TrimSpace(x.op.choose("parent", ids))
	if x.op.oneIn(3, "case") {
		return strings.ToUpper(id)
	}
	return id
}

func (x *transaction) play() {
	t := x.t
	if x.op.kind == "insert" {
		_ = x.insert("a") || x.insert("b") || x.insert("c")
		return
	}
	uid := x.row("row")
	if uid == "" {
		return
	}
	switch x.op.kind {
	case "delete":
		x.do("DELETE FROM %s WHERE uid=%s", t.name, uid)
	case "transfer":
		x.set(uid, "n", fmt.Sprint("n+", x.op.n))
		x.set(x.row("other"), "n", fmt.Sprint("n-", x.op.n))
	case "position":
		x.set(uid, "u", x.free("u", "u", "%d", nil))
	case "swap":
		x.swap("u", uid, null, func(r *row) string { return r.values["u"] })
	case "shift":
		x.shift(uid)
	case "swap-keys":
		// In the stores, this looks like two updates. Only an undisturbed history is unambiguous.
		if x.mayReuseKeys {
			x.swap("id", uid, x.freeID("id"), t.idOf)
		}
	case "key":
		id := x.freeID("id")
		if t.key.idType == textID && x.op.oneIn(3, "case") {
			id = strings.ToUpper(t.idOf(x.before[uid]))
		}
		if x.set(uid, "id", id) {
			x.added[t.tag] = append(x.added[t.tag], id)
		}
	default:
		c := t.column(x.op.choose("column", append(t.columnTags(column.isPayload), "at")))
		if x.op.kind == "parent" && t.parent != "" {
			x.set(uid, "p", x.parent())
		} else if !x.set(uid, c.name, x.op.choose("value", c.Values)) {
			x.set(uid, c.name, x.op.choose("second value", c.Values))
		}
	}
}

func (x *transaction) insert(attempt string) bool {
	id, values := x.freeID(attempt+"id"), ""
	for _, c := range x.t.columns {
		value := x.op.choose(attempt+c.tag, c.Values)
		switch c.tag {
		case "uid":
			value = fmt.Sprint(x.op.n)
		case "id":
			value = id
		case "u":
			value = x.free(attempt+"u", "u", "%d", nil)
		case "n":
			value = "1000"
		case "p":
			value = x.parent()
		}
		if value != "" {
			values += ", " + c.name + "=" + value
		}
	}
	ok := id != "" && x.do("INSERT INTO %s SET %s", x.t.name, values[2:])
	if ok {
		x.added[x.t.tag] = append(x.added[x.t.tag], id)
	}
	return ok
}

// swap exchanges the values of two rows, by way of a spare one.
func (x *transaction) swap(name, a, spare string, value func(*row) string) {
	if b := x.row("other"); b != "" && value(x.before[a]) != value(x.before[b]) {
		x.set(a, name, spare)
		x.set(b, name, value(x.before[a]))
		x.set(a, name, value(x.before[b]))
	}
}

// shift moves up to three rows, each to the position of the next one.
func (x *transaction) shift(uid string) {
	to := x.free("u", "u", "%d", nil)
	for i := 0; i < 3 && x.set(uid, "u", to); i++ {
		to, uid = x.before[uid].values["u"], x.row(fmt.Sprint("next", i))
	}
}
