package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// eagerTitan puts each long value into a blob file, and soon collects these files.
const eagerTitan = `[rocksdb.titan]
enabled = true
[rocksdb.defaultcf.titan]
min-blob-size = "256B"
discardable-ratio = 0.1
min-gc-batch-size = "1KiB"
`

func TestSQLLaterRowsWithTitan(t *testing.T) { saveRowsLater(t, eagerTitan) }

func TestSQLLaterRowsWithEncryption(t *testing.T) {
	key := filepath.Join(t.TempDir(), "master")
	check(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)+"\n"), 0o600))
	saveRowsLater(t, eagerTitan+fmt.Sprintf(`[security.encryption]
data-encryption-method = "aes128-ctr"
[security.encryption.master-key]
type = "file"
path = %q
`, key))
}

// saveRowsLater reverts a bad release that is too large for a file at once. resume writes that
// file, unless the stores are encrypted. The cluster then serves, collects garbage,
// compacts, and moves all regions. Only then does deleted-rows run for encrypted stores.
// The file must have each acknowledged transfer, and lead from the rows at T to those at the end.
func saveRowsLater(t *testing.T, tikv string) {
	c := newTiDB(t, layout{zones: "a b c d", home: []int{0, 1, 2}, tikv: tikv}, 1000)
	// One row of 16 has a long value, in the default column family or in a blob file.
	c.exec("CREATE TABLE pages (id BIGINT PRIMARY KEY, version BIGINT, body TEXT)")
	c.exec("INSERT INTO pages VALUES (0, 0, '')")
	const pages = 1 << 15
	for n := 1; n < pages; n *= 2 {
		c.exec(fmt.Sprintf("INSERT INTO pages SELECT id + %d, 0, '' FROM pages", n))
	}
	rewrite := func(version int) {
		c.exec(fmt.Sprintf("UPDATE pages SET version = %d, "+
			"body = REPEAT(MD5(id + %[1]d), IF(id %% 16 = 0, 20, 1))", version))
	}
	rewrite(1)
	c.work(50)
	c.compact(c.all()...) // so the previous versions are in SSTs that the rewind does not replace
	readBooks := func() map[string]string {
		books := map[string]string{}
		for table, other := range map[string]string{"accounts": "balance", "transfers": "account",
			"pages": "body"} {
			for _, row := range column[string](c,
				fmt.Sprintf("SELECT CONCAT_WS(',', id, %s, version) FROM %s", other, table)) {
				id, _, _ := strings.Cut(row, ",")
				books["bank."+table+" "+id] = row
			}
		}
		return books
	}
	var to mvcc.TS
	var atT map[string]string
	var earlier int
	c.quietly(func() { to, atT, earlier = c.now(), readBooks(), len(c.bank.ledger()) })
	rewrite(2)
	rewrite(3)
	c.work(100)
	c.compactOnly([]string{"default"}, c.all()...) // long values are now in SSTs, or in blob files
	rewrite(4)
	rewrite(5)
	c.work(100)
	c.closeBank()
	atEnd, acknowledged := readBooks(), len(c.bank.ledger())-earlier
	c.stop()
	c.skipsLeases = true
	p := c.backInService(slices.Concat([]string{"reset", "--pd", "pd", "--to-ts", to.String()},
		c.dirs()))
	if p.DeletedRows != "" {
		t.Fatal("the rewind has waited for", p.DeletedRows)
	}

	name, isEncrypted := plan.DefaultRowsFile(to), strings.Contains(tikv, "encryption")
	if _, err := os.Stat(c.path(name)); (err != nil) != isEncrypted {
		t.Fatal("the file of resume:", err)
	}

	rewrite(6)
	c.bank = &clients{Client: c.connect(), stop: func() {}, acked: c.bank.ledger()}
	safePoint := c.askForGC()
	if safePoint <= to {
		t.Errorf("PD lets GC advance to %d, and T is %d", safePoint, to)
	}
	c.collectUpTo(c.bank.Client, uint64(safePoint))
	c.compact(c.all()...)
	c.stopBalancing()
	c.movePeers(func(region) []uint64 { return c.ids(1, 2, 3) })
	c.compact(c.all()...)
	if isEncrypted {
		c.awaitBlobGC()
		c.run(1, append([]string{"discard", "--yes"}, c.dirs()...)...)
		c.run(0, append([]string{"deleted-rows"}, c.dirs()...)...)
	} else if linked := c.listLinkedBlobs(); linked != nil {
		t.Error("the undo files still hold", linked)
	}
	c.run(0, append([]string{"discard", "--yes"}, c.dirs()...)...)

	file, err := os.ReadFile(c.path(name))
	check(t, err)
	books, transfers := maps.Clone(atT), map[mvcc.TS]bool{}
	for _, text := range slices.Backward(slices.Collect(bytes.Lines(file))) { // the oldest first
		var line struct {
			Table       string
			Transaction mvcc.TS
			Row, Before *laterEntry
		}
		check(t, json.Unmarshal(text, &line))
		if !slices.Contains([]string{"bank.accounts", "bank.transfers", "bank.pages"}, line.Table) {
			continue
		}
		key := line.Table + " " + line.Row.ID
		if books[key] != line.Before.String() {
			t.Fatalf("the row was %q before %s", books[key], text)
		}
		books[key] = line.Row.String()
		if line.Table != "bank.pages" {
			transfers[line.Transaction] = true
		}
	}
	t.Logf("%d transfers were acknowledged after T. The file has %d, in %d lines", acknowledged,
		len(transfers), bytes.Count(file, []byte("\n")))
	if len(transfers) != acknowledged || !maps.Equal(books, atEnd) {
		t.Error("the file differs from the ledger")
	}
}

// laterEntry is an account, a transfer or a page in the deleted-rows file.
type laterEntry struct{ ID, Balance, Account, Body, Version string }

// String returns the columns with commas; "" if e is nil.
func (e *laterEntry) String() string {
	if e == nil {
		return ""
	}
	return strings.Join([]string{e.ID, e.Balance + e.Account + e.Body, e.Version}, ",")
}

func (c *sqlBank) listLinkedBlobs() []string {
	linked, _ := filepath.Glob(c.path("store*/tikv-repair/*/files/db/titandb/*.blob"))
	return linked
}

// awaitBlobGC waits until TiKV has deleted a blob file that the undo files of a store have linked.
func (c *sqlBank) awaitBlobGC() {
	c.await("Titan has collected a blob file of the rewind", func() bool {
		return slices.ContainsFunc(c.listLinkedBlobs(), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && fsys.Links(info) == 1
		})
	})
}
