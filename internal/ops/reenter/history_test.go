package reenter

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

func (s testServer) allOptions(h *history) EnterOptions {
	o := s.enterOptions(h.write(s.t))
	o.Shapes, o.Amounts, o.All = nil, nil, true
	return o
}

// intRow returns a row from names and numbers.
func intRow(cells ...any) columns {
	r := columns{}
	for pair := range slices.Chunk(cells, 2) {
		r[pair[0].(string)] = fmt.Sprint(pair[1])
	}
	return r
}

const ordersSQL = `CREATE TABLE orders (id INT PRIMARY KEY, paid INT);
	CREATE TABLE payments (id INT PRIMARY KEY, o INT, FOREIGN KEY (o) REFERENCES orders (id));`

func TestNothingIsBookedOnAStranger(t *testing.T) {
	s := startServer(t, ordersSQL+`INSERT INTO orders VALUES (1, 0), (2, 0), (4, 0);
		INSERT INTO payments VALUES (40, 4)`)
	h := new(history)
	for id := 1; id <= 3; id++ { // the first fails, and the second is excluded
		h.put(id, "shop.orders", id, intRow("id", id, "paid", 0))
		h.put(10+id, "shop.payments", id, intRow("id", id, "o", id))
		h.put(20+id, "shop.orders", id, intRow("id", id, "paid", 9))
		h.put(30+id, "shop.payments", id, nil)
	}
	h.put(40, "shop.payments", 5, intRow("id", 5, "o", 5)) // an application has deleted its order
	h.atT("shop.orders", 4, intRow("id", 4, "paid", 0))
	h.put(41, "shop.orders", 4, nil) // and has paid this one
	o := s.allOptions(h)
	o.Exclude = []string{idOf(2).String()}
	var causes []mvcc.TS
	r := s.enter(o, 4, 0, 9)
	for _, c := range r.Conflicts {
		causes = append(causes, c.DependsOn)
	}
	want := []mvcc.TS{0, idOf(1), idOf(2), idOf(1), idOf(2), idOf(11), idOf(12), 0, 0}
	if !slices.Equal(causes, want) || !strings.Contains(r.Conflicts[8].Reason, "its parent") {
		t.Error(r.Conflicts)
	}
	s.want("SELECT * FROM orders; SELECT id FROM payments", "1 0 2 0 3 9 4 0 40")

	// Once the row is entered, also by an earlier run, its history follows.
	s.query("DELETE FROM orders WHERE id = 2")
	o.Include, o.Exclude = []string{idOf(2).String()}, nil
	s.enter(o, 1, 0, 0)
	o.Include, o.Exclude = nil, []string{idOf(2).String()}
	s.enter(o, 3, 4, 6)
	s.want("SELECT paid FROM orders WHERE id = 2", "9")
}

// seat is a row with a unique value, an amount, and a plain column.
type seat struct{ place, sold, price int }

// playSeats returns a random history, and the rows of the server afterwards. That has some rows of
// strangers, and is told one transaction after another, each of which may fail.
func playSeats(r *rand.Rand) (h *history, strangers, end map[int]seat, entered int64) {
	h, strangers = new(history), map[int]seat{3: {100, 0, 0}, 1000: {5, 0, 0}, 1001: {9, 0, 0}}
	cluster, end := map[int]seat{}, maps.Clone(strangers)
	isLeftOut := map[int]bool{} // the insert of the row
	hasDuplicate := func(rows map[int]seat) bool {
		places := map[int]bool{}
		for _, s := range rows {
			places[s.place] = true
		}
		return len(places) < len(rows)
	}
	for n := 1; n <= 400; n++ {
		next, a, b := maps.Clone(cluster), r.Intn(40), r.Intn(40)
		x, hasA := next[a]
		y, hasB := next[b]
		switch choice := r.Intn(6); {
		case !hasA:
			next[a] = seat{place: r.Intn(60)}
		case choice == 0:
			delete(next, a)
		case choice == 1 && hasB && a != b:
			x.place, y.place = y.place, x.place
			next[a], next[b] = x, y
		case choice == 2:
			next[a] = seat{x.place, x.sold, n}
		default:
			next[a] = seat{x.place, x.sold + 1, x.price}
		}
		if hasDuplicate(next) {
			continue
		}
		server, fails := maps.Clone(end), n%50 == 7 // that one is excluded
		var inserted []int
		for id := range 40 {
			was, existed := cluster[id]
			now, exists := next[id]
			has, isThere := server[id]
			switch {
			case was == now && existed == exists:
				continue
			case !existed:
				fails, inserted, server[id] = fails || isThere, append(inserted, id), now
			case !exists || was.place != now.place: // the row is deleted, or moved
				fails, server[id] = fails || !isThere || has != was, now
			case was.price != now.price:
				fails, server[id] = fails || !isThere || has.price != was.price,
					seat{has.place, has.sold, now.price}
			default:
				fails, server[id] = fails || !isThere, seat{has.place, has.sold + 1, has.price}
			}
			fails = fails || existed && isLeftOut[id]
			if exists {
				h.put(n, "shop.seats", id, now.row(id))
			} else {
				h.put(n, "shop.seats", id, nil)
				delete(server, id)
			}
		}
		fails = fails || hasDuplicate(server)
		for _, id := range inserted {
			isLeftOut[id] = fails
		}
		cluster = next
		if !fails {
			end, entered = server, entered+1
		}
	}
	return h, strangers, end, entered
}

func (s seat) row(id int) columns {
	return intRow("id", id, "place", s.place, "sold", s.sold, "price", s.price)
}

// Whatever the groups and the lanes are, the result is that of one transaction after another.
func TestGroupsAndLanesChangeNoResult(t *testing.T) {
	s := startServer(t, "")
	for seed := range int64(12) {
		h, strangers, end, entered := playSeats(rand.New(rand.NewSource(seed)))
		s.query(`DROP DATABASE IF EXISTS tikv_repair; DROP TABLE IF EXISTS seats;
			CREATE TABLE seats (id INT PRIMARY KEY, place INT UNIQUE, sold INT, price INT)`)
		for id, seat := range strangers {
			s.query(fmt.Sprintf("INSERT INTO seats VALUES (%d, %d, 0, 0)", id, seat.place))
		}
		o := s.allOptions(h)
		o.Amounts = []string{"shop.seats.sold"}
		for _, l := range h.lines {
			if id := l["transaction"].(mvcc.TS); (id-testT)>>18/1000%50 == 7 {
				o.Exclude = append(o.Exclude, id.String())
			}
		}
		r, err := Enter(t.Context(), o)
		check(t, err)
		var want []string
		for _, id := range slices.Sorted(maps.Keys(end)) {
			want = append(want, fmt.Sprint(id, end[id].place, end[id].sold, end[id].price))
		}
		s.want("SELECT * FROM seats ORDER BY id", strings.Join(want, " "))
		if r.Entered != entered || r.Failed == 0 || entered < 100 {
			t.Errorf("seed %d: %d entered, want %d; %d failed", seed, r.Entered, entered, r.Failed)
		}
	}
}

// define adds a version of the definition of a table with two columns. The zero name deletes it.
func (h *history) define(n int, id int64, name, secondColumn string) {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte("DB:2")), 'h')
	hexKey := fmt.Sprintf("%X", mvcc.EncodeBytes(key, fmt.Append(nil, "Table:", id)))
	l := map[string]any{"commit_ts": commitOf(n), "transaction": idOf(n), "table": "meta",
		"change": "delete", "key": hexKey, "key_decoded": columns{"kind": "meta"}}
	if before := h.rows[hexKey]; before != nil {
		l["before_value"] = before["value"]
	} else {
		l["before"] = nil
	}
	if name != "" {
		l["change"], l["value"] = "put", fmt.Sprintf("%X", fmt.Sprintf(`{"id":%d,"name":%q,
			"state":5,"cols":[{"id":1,"name":"id","state":5,"type":{"Tp":3,"Flen":11}}%s]}`,
			id, name, secondColumn))
	}
	h.rows[hexKey] = columns{"value": l["value"]}
	if n > 0 {
		h.lines = append(h.lines, l)
	}
}

func TestStopsAtDDL(t *testing.T) {
	s := startServer(t, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (2)")
	const added = `,{"id":2,"name":"n","state":5,"type":{"Tp":3,"Flen":11}}`
	h := &history{rows: map[string]columns{}}
	put := func(n int, table int64, r columns) {
		h.put(n, "shop.t", n, r)
		h.lines[len(h.lines)-1]["key_decoded"] = columns{"kind": "row", "table_id": table}
	}
	h.define(0, 100, "t", "")
	put(1, 100, intRow("id", 1))
	put(2, 100, intRow("id", 2)) // it fails, and must not come back after TRUNCATE
	h.define(3, 100, "", "")
	h.define(3, 101, "t", "")
	h.define(4, 200, "other", "") // it has no rows
	put(5, 101, intRow("id", 5))
	h.define(6, 101, "t", added)
	put(7, 101, intRow("id", 7, "n", 7))
	o := s.allOptions(h)
	wantStop := func(r *EnterResult, n int, waiting int64, change string) {
		t.Helper()
		if d := r.StoppedAt; d == nil || d.Transaction != idOf(n) || r.Waiting != waiting ||
			d.String() != "shop.t: "+change || r.IsComplete() || len(r.DDL) != 2 {
			t.Fatalf("%+v", r)
		}
	}
	wantStop(s.enter(o, 1, 0, 1), 3, 2, "table t was truncated or exchanged")

	skipping := o
	skipping.DryRun, skipping.Exclude = true, []string{idOf(3).String(), idOf(6).String()}
	s.enter(skipping, 1, 1, 2) // the last row has no place

	s.query("TRUNCATE t")
	o.Repeated = []mvcc.TS{idOf(3)}
	wantStop(s.enter(o, 1, 1, 1), 6, 1, "column n was added")

	// The journal remembers the first decision, and the server shows the second.
	s.query("ALTER TABLE t ADD n INT")
	o.Repeated = nil
	if r := s.enter(o, 1, 2, 1); r.StoppedAt != nil ||
		!strings.Contains(r.Conflicts[0].Reason, "before the DDL") {
		t.Errorf("%+v", r)
	}
	s.want("SELECT * FROM t", "5 NULL 7 7")
}

func TestServerThatStillHasTheTransactions(t *testing.T) {
	s := startServer(t, bankSQL)
	h := newBank(30)
	h.lines = slices.DeleteFunc(h.lines,
		func(l map[string]any) bool { return l["table"] == "shop.orders" })
	h.put(40, "mysql.stats_meta", 1, intRow("table_id", 1))
	o := s.allOptions(h)
	o.Amounts = []string{"shop.accounts.balance"}
	const setTo = "UPDATE accounts SET balance = 1000 + IF(id = 1, -%d, %[1]d), " +
		"updated_at = '2026-01-01 00:00:%02[1]d' WHERE id < 3"
	for _, has := range []int{30, 1, 12} { // the original, and sinks that lag
		s.query(fmt.Sprintf(setTo, has))
		_, err := Enter(t.Context(), o)
		wantError(t, err, "entered twice")
		s.want("SELECT MIN(balance) FROM accounts; SHOW DATABASES LIKE 'tikv%'",
			fmt.Sprint(1000-has, ".00"))
	}
	// A transaction of another file, in the period of only TiDB's own rows, is no earlier run.
	other := new(history)
	other.put(35, "shop.orders", 1, intRow("id", 1, "weight", 1))
	s.enter(s.allOptions(other), 1, 0, 0)
	_, err := Enter(t.Context(), o)
	wantError(t, err, "entered twice")
	o.Force = []string{notRewound}
	s.enter(o, 30, 0, 0)
}

func TestAllLeavesOutWhatCannotBeEntered(t *testing.T) {
	s := startServer(t, bankSQL)
	h := newBank(3)
	mark := func(field string, value any) { h.lines[len(h.lines)-1][field] = value }
	h.put(4, "shop.orders", 4, columns{"id": "4", "weight": nil})
	mark("partial", true)
	h.put(5, "shop.orders", 5, columns{"id": "5", "weight": nil}) // its accounts are lost
	h.put(6, "mysql.user", 1, columns{})
	h.put(7, "mysql.stats_meta", 1, columns{})
	h.put(8, "other", 1, columns{})
	mark("key_decoded", columns{"kind": "other"})
	h.doubts = []string{"other-loss"}
	o := s.allOptions(h)
	r := s.enter(o, 3, 0, 0)
	want := []Unenterable{{Bookkeeping, 1, 0}, {MaybePartial, 1, 1}, {OtherKeys, 1, 1},
		{Partial, 1, 1}, {SystemTables, 1, 1}}
	if !slices.Equal(r.Unenterable, want) || r.Lost() != 4 || r.IsComplete() {
		t.Errorf("%+v", r)
	}
	if got := fmt.Sprint(r.Shapes[0].Writes); got != "[{shop.accounts update balance 3} "+
		"{shop.accounts update updated_at 3} {shop.orders insert  3}]" {
		t.Error(got)
	}
	o.Shapes = []string{"shop.orders=1"}
	s.enter(o, 1, 3, 0)
	s.want("SELECT id FROM orders", "1 2 3 5")
}

func TestHalfOfATransactionIsNotTheEntireOne(t *testing.T) {
	s := startServer(t, bankSQL)
	h := newBank(1)
	half := &history{lines: slices.Clone(h.lines[:2])}
	s.enter(s.allOptions(half), 1, 0, 0)
	r := s.enter(s.allOptions(newBank(1)), 0, 0, 1)
	if !strings.Contains(r.Conflicts[0].Reason, "2 of its 3") {
		t.Error(r.Conflicts)
	}
}

func TestLargeTransactions(t *testing.T) {
	s := startServer(t, "CREATE TABLE t (id INT PRIMARY KEY, place INT UNIQUE, data LONGTEXT)",
		"--max-allowed-packet=1M")
	h := new(history)
	row := func(id, place int, data string) columns {
		return intRow("id", id, "place", place, "data", data)
	}
	for n := 1; n <= 2; n++ { // the second shifts each place
		for id := range windowLines + 1 {
			h.put(n, "shop.t", id, row(id, id+n, ""))
		}
	}
	h.put(3, "shop.t", -1, row(-1, -1, strings.Repeat("x", 1<<20)))
	h.put(4, "shop.t", -2, row(-2, -2, ""))
	r := s.enter(s.allOptions(h), 3, 0, 1)
	if c := r.Conflicts[0]; c.Transaction != idOf(3) ||
		!strings.Contains(c.Reason, "max_allowed_packet") {
		t.Error(c)
	}
	s.want("SELECT COUNT(*) FROM t WHERE place = id + 2", fmt.Sprint(windowLines+1))
}

func TestRowsOfSeveralKeyspacesAreRefused(t *testing.T) {
	h := newBank(2)
	h.lines[5]["key_decoded"] = columns{"kind": "row", "keyspace_id": 7}
	o := countOnly(t, h.write(t))
	o.All = true
	_, err := Enter(t.Context(), o)
	wantError(t, err, "several keyspaces")
}

// A row with a new clustered key is a delete and an insert, which have no column of a later DDL.
func TestNewKeyLosesNoValueOfANewColumn(t *testing.T) {
	s := startServer(t, "CREATE TABLE t (id INT PRIMARY KEY, note VARCHAR(9) DEFAULT 'none'); "+
		"INSERT INTO t VALUES (1, 'none'), (2, 'NONE'), (3, 'newer')")
	h := new(history)
	for id := 1; id <= 3; id++ {
		h.atT("shop.t", id, intRow("id", id))
		h.put(id, "shop.t", id, nil)
		if id < 3 {
			h.put(id, "shop.t", id+10, intRow("id", id+10))
		}
	}
	if r := s.enter(s.allOptions(h), 2, 0, 1); !strings.Contains(r.Conflicts[0].Reason, "note") {
		t.Error(r.Conflicts)
	}
	s.want("SELECT * FROM t", "2 NONE 11 none")
}

// Rows that pass their clustered keys on are updates in the file, which may even change nothing.
func TestPassedKeyLeavesNoValueOfANewColumnBehind(t *testing.T) {
	s := startServer(t, "CREATE TABLE t (id INT PRIMARY KEY, n INT, note VARCHAR(9))")
	const absent = 0
	type rows = map[int]int // n, by id
	for name, c := range map[string]struct {
		before, written rows // row 1 has a note
		amounts         []string
		entered         int64
	}{
		"swap":            {before: rows{1: 7, 2: 8}, written: rows{1: 8, 2: 7}},
		"shift":           {before: rows{0: 7, 1: 8}, written: rows{0: absent, 1: 7, 2: 8}},
		"shift of equals": {before: rows{0: 7, 1: 7}, written: rows{0: absent, 1: 7, 2: 7}},
		"onto a deleted":  {before: rows{1: 7, 2: 8}, written: rows{1: absent, 2: 7}},
		"other rows":      {before: rows{1: 7, 2: 8, 3: 8}, written: rows{2: 9, 3: 8}, entered: 1},
		"one row":         {before: rows{1: 7}, written: rows{1: 8}, entered: 1},
		"only deletes": {before: rows{1: 7, 2: 8}, written: rows{1: absent, 2: absent},
			entered: 1},
		"transfer": {before: rows{1: 7, 2: 8}, written: rows{1: 8, 2: 7},
			amounts: []string{"shop.t.n"}, entered: 1},
	} {
		s.query("DROP DATABASE IF EXISTS tikv_repair; DELETE FROM t")
		h := new(history)
		for id, n := range c.before {
			h.atT("shop.t", id, intRow("id", id, "n", n))
			s.query(fmt.Sprintf("INSERT INTO t VALUES (%d, %d, IF(id = 1, 'x', NULL))", id, n))
		}
		for id, n := range c.written {
			var row columns
			if n != absent {
				row = intRow("id", id, "n", n)
			}
			h.put(1, "shop.t", id, row)
		}
		o := s.allOptions(h)
		o.Amounts = c.amounts
		r, err := Enter(t.Context(), o)
		check(t, err)
		if r.Entered != c.entered ||
			c.entered == 0 && !strings.Contains(r.Conflicts[0].Reason, "note") {
			t.Errorf("%s: %d entered, want %d: %v", name, r.Entered, c.entered, r.Conflicts)
		}
	}
}
