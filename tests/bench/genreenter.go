package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strings"
)

// This file makes the transactions of the shape reenter: as a deleted-rows file, and as the SQL
// that their application has sent.

// workload is the history of one application after T.
type workload struct {
	name, tables string
	// amounts are the columns to which the application adds.
	amounts []string
	// fill writes the rows of T, and next one transaction.
	fill, next func(h *rowHistory)
}

const customers = 20_000

func fillAccounts(h *rowHistory) {
	for id := range customers {
		h.insert("accounts", id, cells{"balance": "1000000", "name": h.text(60)})
	}
}

const accountsSQL = "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, name varchar(99));"

var workloads = []workload{
	{"transfers", accountsSQL + "CREATE TABLE transfers (id int PRIMARY KEY, payer int, " +
		"note varchar(99), KEY (payer));", []string{"accounts.balance"}, fillAccounts,
		func(h *rowHistory) {
			payer, amount := h.Intn(customers), 1+h.Intn(99)
			h.add("accounts", payer, "balance", -amount)
			h.add("accounts", (payer+1+h.Intn(customers-1))%customers, "balance", amount)
			h.insert("transfers", h.count, cells{"payer": fmt.Sprint(payer), "note": h.text(40)})
		}},
	// Each order has a unique value and two parents, takes from a hot row, and is shipped later.
	{"orders", accountsSQL + "CREATE TABLE stock (id int PRIMARY KEY, pieces int);" +
		"CREATE TABLE orders (id int PRIMARY KEY, ref char(12) NOT NULL UNIQUE, customer int, " +
		"state enum('new','sent'), meta json, FOREIGN KEY (customer) REFERENCES accounts (id));" +
		"CREATE TABLE items (id int PRIMARY KEY, in_order int, " +
		"FOREIGN KEY (in_order) REFERENCES orders (id));", []string{"stock.pieces"},
		func(h *rowHistory) {
			fillAccounts(h)
			for id := range 50 {
				h.insert("stock", id, cells{"pieces": "1000000"})
			}
		},
		func(h *rowHistory) {
			const delay = 301
			if h.count%2 == 0 && h.count > delay {
				h.update("orders", h.count-delay, "state", "sent")
				return
			}
			h.insert("orders", h.count, cells{"ref": h.text(12), "state": "new",
				"customer": fmt.Sprint(h.Intn(customers)), "meta": `{"by": "` + h.text(20) + `"}`})
			h.insert("items", h.count, cells{"in_order": fmt.Sprint(h.count)})
			h.add("stock", h.Intn(50), "pieces", -1)
		}},
	{"queue", "CREATE TABLE jobs (id int PRIMARY KEY, task text);", nil, func(*rowHistory) {},
		func(h *rowHistory) {
			const delay = 11
			if h.count%2 == 0 && h.count > delay {
				h.delete("jobs", h.count-delay)
			} else {
				h.insert("jobs", h.count, cells{"task": h.text(500)})
			}
		}},
}

type cells = map[string]string

// rowHistory has the rows of the database shop, and the changes since it was last taken.
type rowHistory struct {
	*rand.Rand
	rows  map[string]cells
	count int // of the transactions
	lines []historyLine
	sql   strings.Builder
}

type historyLine struct {
	Commit int64          `json:"commit_ts,string"`
	Start  int64          `json:"transaction,string"`
	Table  string         `json:"table"`
	Change string         `json:"change"`
	Row    cells          `json:"row,omitempty"`
	Key    string         `json:"key"`
	Parts  cells          `json:"key_decoded"`
	Before cells          `json:"before"`
	End    map[string]int `json:"end,omitempty"`
}

func (h *rowHistory) text(length int) string {
	b := make([]byte, length)
	for i := range b {
		b[i] = byte('a' + h.Intn(26))
	}
	return string(b)
}

func lineKey(table string, id int) string { return fmt.Sprintf("%X5F72%016X", table, id) }

func (h *rowHistory) change(table string, id int, row cells, format string, args ...any) {
	key, start := lineKey(table, id), int64(471501758398726144+2*h.count)
	h.lines = append(h.lines, historyLine{Commit: start + 1, Start: start, Table: "shop." + table,
		Change: map[bool]string{true: "delete", false: "put"}[row == nil], Row: row, Key: key,
		Parts: cells{"kind": "row"}, Before: h.rows[key]})
	h.rows[key] = row
	fmt.Fprintf(&h.sql, format+";\n", args...)
}

func (h *rowHistory) insert(table string, id int, row cells) {
	row["id"] = fmt.Sprint(id)
	var set []string
	for _, name := range slices.Sorted(maps.Keys(row)) {
		set = append(set, name+"='"+row[name]+"'")
	}
	h.change(table, id, row, "INSERT INTO %s SET %s", table, strings.Join(set, ", "))
}

func (h *rowHistory) with(table string, id int, column, value string) cells {
	row := maps.Clone(h.rows[lineKey(table, id)])
	row[column] = value
	return row
}

func (h *rowHistory) update(table string, id int, column, value string) {
	h.change(table, id, h.with(table, id, column, value), "UPDATE %s SET %s='%s' WHERE id=%d",
		table, column, value, id)
}

func (h *rowHistory) add(table string, id int, column string, amount int) {
	var old int
	fmt.Sscan(h.rows[lineKey(table, id)][column], &old)
	h.change(table, id, h.with(table, id, column, fmt.Sprint(old+amount)),
		"UPDATE %s SET %s=%[2]s+%d WHERE id=%d", table, column, amount, id)
}

func (h *rowHistory) delete(table string, id int) {
	h.change(table, id, nil, "DELETE FROM %s WHERE id=%d", table, id)
}

// generate returns the SQL for the rows of T, and the later transactions in both forms.
func (w workload) generate(transactions int) (atT, sql, file string) {
	h := &rowHistory{Rand: rand.New(rand.NewSource(1)), rows: map[string]cells{}}
	w.fill(h)
	atT = w.tables + "BEGIN;\n" + h.sql.String() + "COMMIT;\n"
	h.lines = nil
	h.sql.Reset()
	for h.count = 1; h.count <= transactions; h.count++ {
		h.sql.WriteString("BEGIN;\n")
		w.next(h)
		h.sql.WriteString("COMMIT;\n")
	}
	slices.SortFunc(h.lines, func(a, b historyLine) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(b.Commit, a.Commit))
	})
	h.lines[len(h.lines)-1].End = map[string]int{"lines": len(h.lines)}
	var text strings.Builder
	for _, l := range h.lines {
		_ = json.NewEncoder(&text).Encode(l) // it has only strings and numbers
	}
	return atT, h.sql.String(), text.String()
}
