package faults

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The rows of the fixtures have random values, which no format of SQL can print. So a life that is
// only read gets a ledger: new tables with the columns id and note, in different regions.

// ledgerRows is the number of rows in each table of the ledger.
const ledgerRows = 4

func ledgerRow(table, id int64) string {
	const sign = 1 << 63
	key := binary.BigEndian.AppendUint64([]byte("t"), uint64(table)^sign)
	key = binary.BigEndian.AppendUint64(append(key, "_r"...), uint64(id)^sign)
	return string(mvcc.EncodeBytes(nil, key))
}

// chooseLedger makes the rows of up to three new tables the hot ones. It returns false if no open
// region has room for a table.
func (l *life) chooseLedger() bool {
	used := map[int64]bool{}
	for row := range l.history {
		used[describeRow(row).TableID] = true
	}
	for p := range l.undecided {
		used[describeRow(p.row).TableID] = true
	}
	for range 3 {
		r := choose(l.Rand, l.open)
		for id := int64(2); id < 900 && len(r.rows) > 0; id++ {
			if !used[id] && (slot{key: ledgerRow(id, 0)}).in(r.Region) &&
				(slot{key: ledgerRow(id, ledgerRows)}).in(r.Region) {
				used[id], l.ledger = true, append(l.ledger, id)
				break
			}
		}
	}
	slices.Sort(l.ledger)
	for _, table := range l.ledger {
		for id := range int64(ledgerRows) {
			l.hot = append(l.hot, ledgerRow(table, id))
		}
	}
	return len(l.ledger) > 0
}

// defineLedgerTable returns the write of TiDB's schema for a table whose second column has a name.
func (l *life) defineLedgerTable(id int64, column string) rowWrite {
	flags := 3 // NOT NULL, PRIMARY KEY
	if l.allocates(id) {
		flags |= 512 // AUTO_INCREMENT
	}
	return rowWrite{tableKey(id), fmt.Sprintf(`{"id":%d,"name":{"O":"t%[1]d"},"state":5,`+
		`"pk_is_handle":true,"cols":[{"id":1,"name":{"O":"id"},"offset":0,"state":5,`+
		`"type":{"Tp":8,"Flag":%d,"Flen":20}},{"id":2,"name":{"O":%q},"offset":1,"state":5,`+
		`"type":{"Tp":15,"Flen":2000,"Charset":"utf8mb4","Collate":"utf8mb4_bin"}}]}`, id, flags,
		column)}
}

// renameColumn changes the schema of the last table, unless that is dropped.
func (l *life) renameColumn() {
	if table := l.ledger[len(l.ledger)-1]; table != l.dropped {
		l.transact([]rowWrite{l.defineLedgerTable(table, "remark")})
	}
}

// encodeLedgerRows makes the value of each write to the ledger the note of a row, in TiDB's first
// row format.
func (l *life) encodeLedgerRows(writes []rowWrite) []rowWrite {
	const varint, compactBytes, column = 8, 2, 2
	writes = slices.Clone(writes)
	for i, w := range writes {
		if w.value != "" && slices.Contains(l.ledger, describeRow(w.row).TableID) {
			head := append(binary.AppendVarint([]byte{varint}, column), compactBytes)
			writes[i].value = string(binary.AppendVarint(head, int64(len(w.value)))) + w.value
		}
	}
	return writes
}

// noteOf is the inverse of encodeLedgerRows.
func noteOf(v version) string {
	const head = 3
	if len(v.value) <= head {
		return ""
	}
	_, n := binary.Varint([]byte(v.value[head:]))
	return v.value[head+max(n, 0):]
}
