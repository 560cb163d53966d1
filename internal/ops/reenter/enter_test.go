package reenter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

func TestSkippedTransactionsLeaveNoConflictInUpdatedAt(t *testing.T) {
	s := startServer(t, bankSQL+"UPDATE accounts SET updated_at = '2026-06-06' WHERE id = 2")
	o := s.enterOptions(newBank(900).write(t))
	o.Exclude = []string{fmt.Sprint(idOf(1), ",", idOf(500))}
	o.Memory = 1 // the index is sorted in a file

	o.DryRun = true
	s.enter(o, 898, 0, 0)
	s.want(bankSummary+"; SHOW DATABASES LIKE 'tikv%'", "1000 1000 1000 0")

	o.DryRun = false
	s.enter(o, 898, 0, 0)
	s.enter(o, 0, 898, 0)
	s.want(bankSummary, "102 1898 1000 898")
	s.want("SELECT updated_at FROM accounts WHERE id < 3",
		"2026-01-01 00:15:00 2026-06-06 00:00:00")
	s.want("SELECT DISTINCT weight = CAST(87.65432 AS FLOAT) FROM orders", "1")
}

func TestConflictsAreNamedAndRolledBack(t *testing.T) {
	s := startServer(t, bankSQL+`UPDATE accounts SET name = 'A' WHERE id = 3;
		INSERT INTO orders VALUES (40, 0), (400, 0)`)
	h := newBank(99)
	h.put(100, "shop.accounts", 3, account(3, "b", 1000, 1)) // only the case differs
	h.put(100, "shop.orders", 100, columns{"id": "100", "weight": nil})
	h.atT("shop.orders", 400, columns{"id": "400", "weight": "1"})
	h.put(101, "shop.orders", 400, nil)
	h.put(102, "shop.orders", 102, columns{"id": "102", "memo": ""})
	h.put(103, "shop.gone", 1, columns{"id": "1"})
	h.put(104, "shop.orders", 104, columns{"id": "104", "weight": nil})
	h.put(105, "shop.orders", 40, columns{"id": "40", "weight": nil})
	h.put(106, "shop.orders", 106, columns{"id": "106", "weight": "0.123456789012"})
	o := s.enterOptions(h.write(t))
	o.Shapes = append(o.Shapes, "shop.accounts=1,shop.orders=1", "shop.orders=1", "shop.gone=1")
	for _, o.DryRun = range []bool{true, false} {
		r := s.enter(o, 99, 0, 7)
		for i, want := range []string{"shop.orders, id = 40: Error 1062",
			"shop.accounts, id = 3: the row has changed since, in name", "since, in weight",
			"no column memo", "the table is missing",
			"id = 40: it changes a row of transaction " + idOf(40).String(), "has more digits"} {
			if got := r.Conflicts[i].String(); !strings.Contains(got, want) {
				t.Errorf("%s, want %s", got, want)
			}
		}
	}
	s.want(bankSummary, "902 1098 1000 101")
}

// The script of earlier releases has entered three of the transactions, and was killed.
func TestRunOfTheScriptIsContinued(t *testing.T) {
	s := startServer(t, bankSQL+fmt.Sprintf(`CREATE DATABASE tikv_repair;
		CREATE TABLE tikv_repair.reentered (start_ts BIGINT UNSIGNED PRIMARY KEY);
		INSERT INTO tikv_repair.reentered VALUES (%s), (%s), (%s);
		UPDATE accounts SET balance = balance + IF(id = 1, -3, 3) WHERE id < 3;
		INSERT INTO orders (id) VALUES (1), (2), (4)`, idOf(1), idOf(2), idOf(4)))
	s.enter(s.enterOptions(newBank(10).write(t)), 7, 3, 0)
	s.want(bankSummary, "990 1010 1000 10")
}

func TestInterruptedAndConcurrentRunsEnterEachTransactionOnce(t *testing.T) {
	s := startServer(t, bankSQL+"INSERT INTO orders VALUES (400, 0)")
	o := s.enterOptions(newBank(900).write(t))
	ctx, cancel := context.WithCancel(t.Context())
	interrupted := o
	interrupted.OnConflict = func(Conflict) { cancel() }
	if _, err := Enter(ctx, interrupted); !errors.Is(err, errs.ErrInterrupted) {
		t.Fatal(err)
	}
	s.want(bankSummary+"; DELETE FROM orders WHERE id = 400", "601 1399 1000 400")
	var runs sync.WaitGroup
	for range 3 {
		runs.Go(func() { _, _ = Enter(t.Context(), o) }) // it may lose a deadlock
	}
	runs.Wait()
	s.enter(o, 0, 900, 0)
	s.want(bankSummary, "100 1900 1000 900")
}

func TestTextStaysText(t *testing.T) {
	const table, text = "shop.a`.b'", `'); DROP TABLE orders; -- \' ? %s 😀` + "\x00\\"
	s := startServer(t, bankSQL+"SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'; "+
		"CREATE TABLE `a``.b'` (`%d``;` TEXT, n INT)")
	h := new(history)
	for n := 1; n <= 2; n++ { // the table has no key, and two equal rows
		h.put(1, table, n, columns{"%d`;": text, "n": "1"})
	}
	h.put(2, table, 1, columns{"%d`;": text + text, "n": "1"})
	h.put(3, table, 3, columns{"%d`;": "", "n": "1); DROP TABLE orders; -- 1"})
	o := s.enterOptions(h.write(t))
	o.Shapes, o.Amounts = []string{table + "=2", table + "=1"}, nil
	s.enter(o, 2, 0, 1)
	s.want("SELECT HEX(`%d``;`) FROM `a``.b'` ORDER BY 1; SELECT COUNT(*) FROM orders",
		fmt.Sprintf("%X %[1]X%[1]X 0", text))
}

func countOnly(t *testing.T, file string) EnterOptions {
	return EnterOptions{Options: Options{FS: fsys.NewOS(), File: file}, Memory: 1,
		TempDir: t.TempDir()}
}

func TestSelection(t *testing.T) {
	file, ids := newBank(10).write(t), fmt.Sprintf("%q\n%s\n", idOf(2), idOf(9))
	for _, c := range []struct {
		include, exclude []string
		left             int64
		err              string
	}{
		{left: 10},
		{include: []string{"@" + writeFile(t, "ids", ids)}, left: 2},
		{include: []string{commitOf(3).RFC3339() + ".." + commitOf(5).RFC3339()},
			exclude: []string{idOf(4).String()}, left: 2},
		{exclude: []string{".." + commitOf(2).String(), commitOf(10).String() + ".."}, left: 7},
		{exclude: []string{idOf(11).String()}, err: "no changed row of the transaction"},
		{exclude: []string{commitOf(11).RFC3339() + ".."}, err: "no transaction"},
		{exclude: []string{"@" + writeFile(t, "ids", "\n")}, err: "empty"},
		{exclude: []string{"2026-12-30 13:00:00.."}, err: "zone"},
		{include: []string{"7x"}, err: "not the id"},
	} {
		o := countOnly(t, file)
		o.Include, o.Exclude = c.include, c.exclude
		r, err := Enter(t.Context(), o)
		if c.err != "" {
			wantError(t, err, c.err)
		} else if err != nil || r.Excluded != 10-c.left || len(r.Shapes) != 1 ||
			r.Shapes[0].Transactions != c.left {
			t.Errorf("%v: %+v, %v", c, r, err)
		}
	}
}

// The files of release 0.8.0 and earlier do not show that they are complete.
func TestFileWithoutEnd(t *testing.T) {
	content, err := os.ReadFile(newBank(3).write(t))
	check(t, err)
	old := strings.Replace(string(content), `"end"`, `"none"`, 1)
	o := countOnly(t, writeFile(t, "f", old))
	_, err = Enter(t.Context(), o)
	wantError(t, err, "no field end")

	o.Force = []string{noEnd}
	r, err := Enter(t.Context(), o)
	check(t, err)
	if len(r.Shapes) != 1 || r.Shapes[0].Transactions != 3 || !slices.Contains(r.Doubts, noEnd) {
		t.Errorf("%+v", r)
	}
	_, err = Revert(t.Context(), RevertOptions{Options: o.Options})
	wantError(t, err, "no-end")
}

func TestEditorsDoNoHarm(t *testing.T) {
	s := startServer(t, bankSQL)
	content, err := os.ReadFile(newBank(3).write(t))
	check(t, err)
	o := s.enterOptions(writeFile(t, "f",
		"\uFEFF"+strings.ReplaceAll(string(content), "\n", "\r\n\r\n")+" \n"))
	s.enter(o, 3, 0, 0)
	s.query("DROP DATABASE tikv_repair")
	s.revert(RevertOptions{Options: o.Options})
	s.want(bankSummary, bankAtT)
}

func TestOnlyCompleteFilesAreUsed(t *testing.T) {
	content, err := os.ReadFile(newBank(3).write(t))
	check(t, err)
	lines := slices.Collect(strings.Lines(string(content)))
	for cause, file := range map[string]string{
		"8 of 9 lines":      writeFile(t, "f", strings.Join(lines[1:], "")),
		"line 9 is damaged": writeFile(t, "f", string(content[:len(content)-3])),
		"undo has marked":   writeFile(t, "f", string(content)+"UNDONE: do not enter them.\n"),
		"it is empty":       writeFile(t, "f", "\n"),
		".undone":           writeFile(t, "f.undone", string(content)),
		"regular file":      t.TempDir(),
	} {
		o := countOnly(t, file)
		_, err := Enter(t.Context(), o)
		wantError(t, err, cause)
		_, err = Revert(t.Context(), RevertOptions{Options: o.Options})
		wantError(t, err, cause)
	}
}
