package export

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	txns "github.com/tikv-repair/tikv-repair/internal/inspect/selection"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// commitOf returns the commit of transaction n, between shop.T1 and shop.T2.
func commitOf(n int) mvcc.TS { return shop.T1 + mvcc.TS(10*n) }

func startOf(n int) string { return (commitOf(n) - 1).String() }

// selecting prepares to revert some transactions in the table t.
func selecting(t *testing.T, s *scan.Store, selected ...int) *Undo {
	t.Helper()
	old, _ := tablesAt(t, s, shop.T1)
	now, tables := tablesAt(t, s, shop.T2, "t")
	var include []string
	for _, n := range selected {
		include = append(include, startOf(n))
	}
	chosen, err := txns.Parse(fsys.NewOS(), include, nil)
	must(t, err)
	must(t, now.Select(t.Context(), old, tables, chosen))
	return &Undo{From: old, To: now, Tables: tables}
}

func changesText(t *testing.T, u *Undo) string {
	t.Helper()
	var b bytes.Buffer
	_, err := PrintChanges(t.Context(), u.From, u.To, u.Tables[0], &b)
	must(t, err)
	return b.String()
}

// verdictOf returns the reasons of the doubts, and their lines.
func verdictOf(t *testing.T, u *Undo) (text string) {
	t.Helper()
	v, err := u.To.Judge(t.Context(), u.Tables)
	must(t, err)
	for _, d := range v.Doubts {
		text += fmt.Sprintln(d.Reason, d.What)
	}
	return text
}

var threeColumns = column(2, 1, "a", intType, "") + "," + column(3, 2, "b", intType, "") + "," +
	column(4, 3, "at", strings.Replace(intType, `"Flag":0`, `"Flag":8192`, 1), "") // ON UPDATE

func TestMariaDBRevertsSelected(t *testing.T) {
	db := mariadb.Start(t)
	for _, c := range []struct {
		// versions has a, b and at of one row as digits, first before the period. "-" is no row,
		// and "*" marks a selected transaction.
		versions, want string
		blockers       []int
	}{
		{"000 *101 112", "012", nil},
		{"000 *101 111", "011", nil},
		{"000 011 *112", "011", nil},
		{"000 *101 112 *213", "012", nil},
		{"000 *101 *002 303", "303", nil},
		{"000 *111 212", "202", []int{2}},
		{"000 *101 202 303", "303", []int{2, 3}},
		{"000 *101 202 *303", "202", []int{2}},
		{"000 *101 -", "-", []int{2}},
		{"000 *101 112 *-", "012", nil},
		{"- *111", "-", nil},
		{"- 111 *212", "111", nil},
		{"- *111 122", "122", []int{2}},
		{"- *111 -", "-", []int{2}},
		{"000 *- 222", "222", []int{2}},
		{"000 *- 222 -", "-", []int{2, 3}},
		{"000 - *222", "-", nil},
		{"000 *- 222 *-", "222", []int{2}},
	} {
		puts := []put{define(7000, "t", threeColumns, "", shop.Begin)}
		var selected []int
		live := ""
		for n, version := range strings.Fields(c.versions) {
			v, isSelected := strings.CutPrefix(version, "*")
			if isSelected {
				selected = append(selected, n)
			}
			p := put{handleKey(7000, 1), nil, commitOf(n)}
			live = ""
			if v != "-" {
				p.value = row(2, int(v[0]-'0'), 3, int(v[1]-'0'), 4, int(v[2]-'0'))
				live = fmt.Sprintf("insert into t values (1,%c,%c,%c)", v[0], v[1], v[2])
			}
			puts = append(puts, p)
		}
		_, s := storeWith(t, puts...)
		for _, keepNewer := range []bool{false, true} {
			u := selecting(t, s, selected...)
			u.KeepNewer = keepNewer
			script, verdict := printed(t, u), verdictOf(t, u)
			if c.blockers != nil && !keepNewer {
				var ids []string
				for _, n := range c.blockers {
					ids = append(ids, startOf(n))
				}
				if !strings.HasPrefix(verdict, "later-writes") || strings.Contains(script, "`t`") ||
					!strings.HasSuffix(verdict, ": "+strings.Join(ids, ",")+"\n") {
					t.Errorf("%s: %s\n%s", c.versions, verdict, script)
				}
				continue
			}
			if verdict != "" {
				t.Errorf("%s, keep newer %t: %s", c.versions, keepNewer, verdict)
				continue
			}
			got := db.Run(t, []byte("create or replace database Audit; use Audit; create table t "+
				"(id int primary key, a int, b int, at int);"+live+";\n"+script+
				"select coalesce(max(concat(a,b,at)),'-') from t"))
			if !strings.HasSuffix("\n"+got, "\n"+c.want+"\n") {
				t.Errorf("%s, keep newer %t: %q\n%s", c.versions, keepNewer, got, script)
			}
		}
	}
}

// Versions passes a commit that is still a lock after those of all other keys.
func TestRunsOfSelectedVersions(t *testing.T) {
	puts := []put{define(7000, "t", column(2, 1, "a", intType, ""), "", shop.Begin)}
	for n := range 5 {
		puts = append(puts, put{handleKey(7000, 1), row(2, n), commitOf(n)})
	}
	mem, _ := storeWith(t, append(puts, put{handleKey(7000, 2), row(2, 5), commitOf(5)})...)
	shop.Write(t, memfs.New(mem), "/data", func(_ *scan.Store, ov *rocks.Overlay) {
		lock := mvcc.Lock{Type: mvcc.LockPut, Primary: handleKey(7000, 2), StartTS: commitOf(5) - 1,
			ShortValue: row(2, 5), HasShortValue: true}
		must(t, ov.Add(scan.CFLock, ikey.KindPut, mvcc.LockKey(handleKey(7000, 1)),
			records.Lock(lock)))
	})
	s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
	must(t, err)
	defer s.Close()
	const want = "~ Audit.t, id=1: a 3 -> 5\n~ Audit.t, id=1: a 0 -> 2\n+ Audit.t: id=2 a=5\n"
	if got := changesText(t, selecting(t, s, 1, 2, 4, 5)); got != want {
		t.Error(got)
	}
}

// The probe needs the index entry of the time from which the restored inputs are.
func TestProbeOfAVersionWithinThePeriod(t *testing.T) {
	columns := column(2, 1, "pos", intType, `,"generated_expr_string":"a / 2"`) + "," +
		column(3, 2, "a", intType, "")
	puts := []put{define(7000, "t", columns, uniquePos, shop.Begin)}
	entry := func(pos int) []byte {
		return append(handleKey(7000, 1)[:9], fmt.Sprintf(
			"_i\x80\x00\x00\x00\x00\x00\x00\x01\x03\x80\x00\x00\x00\x00\x00\x00%c", pos)...)
	}
	for n := range 3 {
		puts = append(puts, put{handleKey(7000, 1), row(3, 20+2*n), commitOf(n)},
			put{entry(10 + n), []byte{0, 0, 0, 0, 0, 0, 0, 1}, commitOf(n)},
			put{entry(9 + n), nil, commitOf(n)})
	}
	_, s := storeWith(t, puts...)
	script := printed(t, selecting(t, s, 2))
	if !strings.Contains(script, "=0 AND `pos`<=>11)") ||
		!strings.Contains(script, "=0 AND `pos`<=>12)") || strings.Contains(script, "<=>10") {
		t.Error(script)
	}
}

// A table whose schema has changed in the period matters only if a selected transaction has written
// it, or has removed its rows.
func TestOmittedTableOfOtherTransactions(t *testing.T) {
	_, s := storeWith(t, define(7000, "t", columnA, "", shop.Begin),
		define(7001, "wider", columnA, "", shop.Begin),
		define(7002, "gone", columnA, "", shop.Begin),
		put{handleKey(7002, 1), row(2, 1), shop.T1},
		put{handleKey(7000, 1), row(2, 1), commitOf(1)},
		put{handleKey(7001, 1), row(2, 1), commitOf(2)},
		define(7001, "wider", columnA+","+columnB, "", commitOf(3)),
		put{metaKey("DB:50", "Table:7002"), nil, commitOf(4)})
	first, second := []string{startOf(1)}, []string{startOf(2)}
	for _, c := range []struct {
		include, exclude []string
		doubts           int
	}{{first, nil, 0}, {second, nil, 2}, {nil, second, 1}} {
		old, tables := tablesAt(t, s, shop.T1, "gone")
		now, existing := tablesAt(t, s, shop.T2, "t", "wider")
		tables = append(existing, tables...)
		kept, _, err := now.Comparable(t.Context(), old, tables, true)
		must(t, err)
		chosen, err := txns.Parse(fsys.NewOS(), c.include, c.exclude)
		must(t, err)
		must(t, now.Select(t.Context(), old, tables, chosen))
		verdict := verdictOf(t, &Undo{To: now, Tables: kept})
		if strings.Count(verdict, "omitted-table") != c.doubts {
			t.Errorf("%v: %s", c, verdict)
		}
	}
}
