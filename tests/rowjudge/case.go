package rowjudge

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Case is a seed, without some of the parts that it generates: tables, columns, indexes, statements
// and options. The parts are numbered in the order in which they are drawn.
type Case struct {
	Seed    int
	Without []int
}

func (c Case) String() string {
	if c.Without == nil {
		return fmt.Sprint(c.Seed)
	}
	return fmt.Sprint(c.Seed, "/", join(c.Without, ","))
}

func join[T any](all []T, separator string) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(all), "[]"), " ", separator)
}

// The modes, one for each case.
const (
	modeReenter   = "reenter"
	modeUnrewound = "unrewound" // reenter on a server that still has the history
	modeRevert    = "revert"
	modeDiff      = "diff"
)

// plot is a generated case. Its steps name no rows: they choose them when they run.
type plot struct {
	mode string
	// The application writes in zone.
	serverZone, zone string
	schema           *schema
	// fill comes before T. The application writes newer after the rewind, and at each stop.
	fill, history, newer []step
	hasAmounts           bool
	// dice makes the other choices of the operator.
	dice
	// parts has the numbers of the parts that are left.
	parts []int
}

// step is a transaction, or has a single op with DDL.
type step struct {
	// n rises from step to step.
	n     int
	ops   []op
	isDDL bool
	// isMarked: reenter must exclude the step, and diff must revert it.
	isMarked bool
}

// op is the kind of a statement. Its table is a tag; "": any.
type op struct {
	kind, table string
	dice
}

// dice makes choices that stay the same when a shrink removes other candidates. n is the number of
// its part, which also gives an inserted row its uid.
type dice struct{ seed, n int }

func (d dice) roll(question string) uint64 {
	return xxhash.Sum64String(fmt.Sprint(d.seed, " ", d.n, " ", question))
}

func (d dice) oneIn(n uint64, question string) bool { return d.roll(question)%n == 0 }

// choose returns one of some candidates; "" if there is none.
func (d dice) choose(question string, all []string) string {
	if len(all) == 0 {
		return ""
	}
	return slices.MinFunc(all, func(a, b string) int {
		return cmp.Compare(d.roll(question+a), d.roll(question+b))
	})
}

const (
	clustered    = " /*T![clustered_index] CLUSTERED */"
	nonclustered = " /*T![clustered_index] NONCLUSTERED */"
	textID       = "varchar(9) COLLATE utf8mb4_general_ci"
)

var (
	// A foreign key can refer to the parentKeys.
	parentKeys = []keyForm{
		{"int", "PRIMARY KEY (id)" + clustered, "%d"},
		{"int AUTO_INCREMENT", "PRIMARY KEY (id)" + clustered, "%d"},
		{"int", "PRIMARY KEY (id)" + nonclustered, "%d"},
		{"bigint unsigned", "PRIMARY KEY (id)" + clustered, "184467440737095515%02d"},
		{textID, "PRIMARY KEY (id)" + clustered, "'k%d'"},
		{textID, "PRIMARY KEY (id)" + nonclustered, "'k%d'"},
	}
	otherKeys = []keyForm{
		{"int", "PRIMARY KEY (id, at)" + clustered, "%d"},
		{"bigint /*T![auto_rand] AUTO_RANDOM */", "PRIMARY KEY (id)" + clustered, "%d"},
	}
	// TiDB finds the rows of hiddenKeys by _tidb_rowid.
	hiddenKeys = []keyForm{{"int", "", "%d"}, {"int", "", "%d"}, {"int", "UNIQUE id (id)", "%d"}}

	actions = []string{"", "ON DELETE CASCADE", "ON DELETE CASCADE ON UPDATE CASCADE",
		"ON DELETE SET NULL ON UPDATE SET NULL"}

	// The first two generated columns do not depend on the session. The last three need TiDB.
	generated = [][2]string{{"bigint", "AS (n*2) STORED"}, {"int", "AS (u+1) VIRTUAL"},
		{"date", "AS (DATE(at)) STORED"}, {"int", "AS (HOUR(at)) STORED"},
		{"decimal(20,9)", "AS (u/7) STORED"}, {"date", "AS (DATE(at)) VIRTUAL"},
		{"datetime", "AS (FROM_UNIXTIME(u*3600)) VIRTUAL"},
		{"datetime", "AS (FROM_UNIXTIME(n*3600)) STORED"}}

	writes = strings.Fields(`insert insert insert insert update update update update delete delete
		transfer transfer position swap shift key swap-keys parent`)
	changes = strings.Fields(`add-column add-column drop-column rename-column exchange-columns
		modify modify add-index drop-index truncate rename rotate create drop-table`)
	partitionChanges = strings.Fields(`add-partition drop-partition truncate-partition
		exchange-partition reorganize`)
)

// generator draws the same random numbers whichever parts are removed.
type generator struct {
	*rand.Rand
	dialect
	plot
	Case
	drawn int
}

func draw[T any](g *generator, all []T) T { return all[g.IntN(len(all))] }

// has numbers a part. It tells whether the case has it, which needs the part that it belongs to.
func (g *generator) has(percent int, hasOwner bool) bool {
	g.drawn++
	has := g.IntN(100) < percent && hasOwner && !slices.Contains(g.Without, g.drawn)
	if has {
		g.parts = append(g.parts, g.drawn)
	}
	return has
}

func generate(c Case, d dialect) plot {
	g := &generator{Rand: rand.New(rand.NewPCG(uint64(c.Seed), 0)), dialect: d, Case: c}
	g.dice, g.schema = dice{seed: c.Seed}, &schema{}
	g.mode = draw(g, slices.Concat(slices.Repeat([]string{modeReenter}, 9), []string{modeUnrewound},
		slices.Repeat([]string{modeRevert}, 4), slices.Repeat([]string{modeDiff}, 6)))
	g.serverZone = d.zone(draw(g, []string{"+08:00", "Europe/Berlin", "+00:00"}))
	g.plot.zone = g.serverZone
	if other := d.zone(draw(g, Zones)); g.has(25, true) {
		g.plot.zone = other
	}
	g.hasAmounts = g.has(60, g.mode == modeReenter) || g.mode == modeUnrewound
	isRelated := g.IntN(3) == 0
	for i := range 1 + g.IntN(2) + g.IntN(2) {
		g.addTable(fmt.Sprint("t", i), isRelated)
	}

	// These are chances in percent. A third of the cases of reenter stay undisturbed.
	steps, ddl, marked, newer := 4+g.IntN(7), draw(g, []int{0, 15, 30}), 0, 0
	switch isDisturbed := g.IntN(3) > 0; {
	case g.mode == modeReenter && isDisturbed:
		marked, newer = draw(g, []int{0, 20}), draw(g, []int{0, 70, 70})
	case g.mode == modeDiff:
		steps, marked, newer = 2+g.IntN(4), 30, draw(g, []int{0, 20})
	case g.mode == modeRevert:
		ddl /= 10
	case g.mode == modeUnrewound:
		ddl = 0
	}
	for i := range steps {
		if isFirstOfDiff := g.mode == modeDiff && i == 0; isFirstOfDiff {
			g.history = append(g.history, g.step(100, 0, 100))
		} else {
			g.history = append(g.history, g.step(100, ddl, marked))
		}
	}
	for range 4 {
		g.newer = append(g.newer, g.step(newer, 0, 0))
	}
	return g.plot
}

func (g *generator) step(percent, ddl, marked int) (s step) {
	s.n = g.drawn
	kinds, n := writes, 1+g.IntN(3)
	if s.isDDL = g.IntN(100) < ddl; s.isDDL {
		kinds, n = changes, 1
	}
	isDrawn := g.IntN(100) < percent
	for range n {
		if kind := draw(g, kinds); g.has(100, isDrawn) {
			s.ops = append(s.ops, op{kind: kind, dice: dice{g.Seed, g.drawn}})
		}
	}
	s.isMarked = g.has(marked, s.ops != nil)
	return s
}

// isPlain tells whether the tables must have a key, and must not depend on the session. The script
// of diff needs TiDB for _tidb_rowid, and for its probe of generated columns.
func (g *generator) isPlain() bool { return g.mode == modeDiff && !g.isTiDB }

// canIndexByZone tells whether an index may have a virtual result that depends on the zone. MariaDB
// cannot keep such an index right. The probe of diff reads its entries, which only TiKV has.
func (g *generator) canIndexByZone() bool { return g.isReal || g.isTiDB && g.mode != modeDiff }

func (g *generator) addTable(name string, isRelated bool) {
	exists := g.has(100, true)
	keys := parentKeys
	if !isRelated || name == "t2" {
		keys = slices.Concat(parentKeys, otherKeys)
		// --revert refuses a table without a key, so that the case would show little else.
		if !g.isPlain() && (g.mode != modeRevert || g.oneIn(4, "keyless")) {
			keys = append(keys, hiddenKeys...)
		}
	}
	t := &table{tag: name, name: name, id: g.schema.newID(), key: parentKeys[0]}
	if key := draw(g, keys); g.has(100, exists) {
		t.key = key
	}
	t.add("uid", Type{Name: "int"}, "")
	t.add("id", Type{Name: t.key.idType}, "NOT NULL")
	t.add("u", Type{Name: "int"}, "")
	t.add("n", Type{Name: draw(g, []string{"bigint", "decimal(12,2)"})}, "")
	if strings.Contains(t.key.clause, "at)") {
		t.add("at", Type{Name: "timestamp", Values: Moments[:4]}, "NOT NULL DEFAULT "+Moments[0])
	} else {
		t.add("at", Type{Name: "timestamp", Values: Moments}, "NULL")
	}
	if g.has(25, exists) {
		t.add("upd", Type{Name: "timestamp"},
			"NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP")
	}
	var of Type
	for i := range 4 {
		if i == 0 {
			of = draw(g, modifications).from
		} else if g.IntN(5) > 0 { // otherwise two columns have the same type
			of = draw(g, g.types())
		}
		if g.has(75, exists) {
			t.add(fmt.Sprint("c", i), of, "")
		}
	}
	forms := generated
	if g.isPlain() {
		forms = forms[:2]
	} else if !g.canIndexByZone() {
		forms = forms[:5]
	}
	if form := draw(g, forms); g.has(40, exists) {
		t.add("g", Type{Name: form[0]}, form[1])
	}
	if exists {
		g.schema.tables = append(g.schema.tables, t)
	}
	if isRelated {
		g.addForeignKey(t, exists)
	} else {
		g.addPartitions(t, exists)
	}
	g.addIndexes(t, exists)
	fill := step{n: g.drawn}
	for range 3 + g.IntN(3) {
		if g.has(100, exists) {
			fill.ops = append(fill.ops, op{"insert", name, dice{g.Seed, g.drawn}})
		}
	}
	g.fill = append(g.fill, fill)
}

func (g *generator) addForeignKey(t *table, exists bool) {
	percent, tag := 90, draw(g, []string{"t0", "t0", "t1"})
	if t.tag == "t0" {
		percent, tag = 30, "t0"
	}
	parent, actions := g.schema.tagged(tag), draw(g, actions)
	if g.has(percent, exists && parent != nil) {
		t.parent, t.actions = tag, actions
		t.add("p", Type{Name: strings.TrimSuffix(parent.key.idType, " AUTO_INCREMENT")}, "")
		// If a cascade updates a row, TiDB sets its ON UPDATE time, and MariaDB does not. diff
		// reads the versions as those of TiDB.
		upd := t.column("upd")
		if upd != nil && g.isPlain() && strings.Contains(actions, "UPDATE") {
			upd.options = "NULL DEFAULT CURRENT_TIMESTAMP"
		}
	}
}

func (g *generator) addPartitions(t *table, exists bool) {
	by := draw(g, []string{"RANGE (id)", "RANGE (id)", "HASH (id)"})
	if g.IntN(2) == 0 && !g.isPlain() &&
		(t.isKeyless() || strings.Contains(t.key.clause, "at)")) {
		by = "KEY (at)"
	}
	if g.has(50, exists && strings.HasPrefix(t.key.idType, "int")) {
		t.partitionBy = by
		for i, below := range []int{4, 8, maxID - 1} {
			p := partition{fmt.Sprint("p", i), g.schema.newID(), below}
			t.partitions = append(t.partitions, p)
		}
	}
}

func (g *generator) addIndexes(t *table, exists bool) {
	u, payload := part{"u", "%s"}, part{fmt.Sprint("c", g.IntN(4)), "%s"}
	isPrefix := g.IntN(2) == 0
	switch c := t.column(payload.tag); {
	case c == nil || c.is("json", "vector"):
		payload.tag = "at"
	case c.is("text", "blob") || isPrefix && c.is("char", "binary"):
		payload.form = "%s(2)"
	}
	for i, x := range []struct {
		percent, unique int
		parts           []part
	}{
		{60, 90, []part{u}},
		{25, 60, []part{payload, u}},
		{25, 40, []part{payload}},
		{70, 30, []part{{"g", "%s"}, {"uid", "%s"}}[:1+g.IntN(2)]},
		{15, 0, []part{{"at", "(MD5(%s))"}}},
		{10, 100, []part{{"u", "(MD5(%s))"}}},
	} {
		isUnique, isGlobal := g.IntN(100) < x.unique, g.IntN(2) == 0 && g.isTiDB
		isPossible := t.column(x.parts[0].tag) != nil &&
			(g.canIndexByZone() || x.parts[0].form[0] != '(')
		if g.has(x.percent, exists && isPossible) {
			t.addIndex(index{fmt.Sprint("i", i), int64(i + 2), isUnique, isGlobal, x.parts})
		}
	}
}
