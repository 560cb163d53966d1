package real

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// dumped is what dump has printed before a repair.
type dumped struct {
	rows    map[string]dumpedRow // by key in hex
	commits int                  // the length of the ledger at that time
}

type dumpedRow struct {
	Key, Value string
	CommitTS   mvcc.TS `json:"commit_ts"`
}

// dumpBefore reads the stores as they are, at the time to which a repair will rewind them; 0 means
// the end. A dump that says that it is incomplete promises nothing.
func (c *cluster) dumpBefore(at mvcc.TS) {
	c.Helper()
	c.dumped = nil
	args := append([]string{"dump", "--format", "jsonl", "--from", "74", "--to", "75", "--at",
		cmp.Or(at, mvcc.MaxTS>>1).String()}, c.dirs()...)
	stdout, stderr, status := c.execute(*tool, args...)
	c.tell("$ tikv-repair %s   (exit status %d)\n%s", strings.Join(args, " "), status, stderr)
	// An unproven range has lost its majority. In these scenarios, it has missed no write.
	if status != 0 && !bytes.Contains(stderr, []byte("incomplete (unproven)")) {
		c.Log("dump says that it is incomplete")
		return
	}
	c.dumped = &dumped{map[string]dumpedRow{}, len(c.bank.ledger())}
	for line := range bytes.Lines(stdout) {
		var r dumpedRow
		check(c.T, json.Unmarshal(line, &r))
		if r.Key != "" { // the last line can be the verdict
			c.dumped.rows[r.Key] = r
		}
	}
}

// servesDump demands that the cluster serves the rows of the dump. There is one exception: if a
// quorum is left, it may elect a leader without the last entries of the longest log. No client has
// been told about the commits in such entries.
func (c *cluster) servesDump(served string) {
	c.Helper()
	ledger := c.bank.ledger()
	if c.dumped == nil || c.dumped.commits != len(ledger) {
		return
	}
	acknowledged := map[mvcc.TS]bool{}
	for _, commit := range ledger {
		acknowledged[commit.CommitTS] = true
	}
	values := map[string]string{}
	for line := range strings.Lines(served) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "\t")
		values[key] = value
	}
	// The row and the index key of an account begin with its table, and end with its id.
	account := func(key string) string { return key[:18] + key[len(key)-16:] }
	open, differ := map[string]bool{}, map[string]bool{}
	for key, r := range c.dumped.rows {
		if !acknowledged[r.CommitTS] && len(ledger) > 0 && r.CommitTS > ledger[0].CommitTS {
			open[account(key)] = true
		}
		if value, ok := values[key]; !ok || value != r.Value {
			differ[account(key)] = true
		}
	}
	for key := range values {
		if _, ok := c.dumped.rows[key]; !ok {
			differ[account(key)] = true
		}
	}
	for a := range differ {
		if !open[a] || c.claims.T != 0 {
			c.Errorf("dump had other rows for %d accounts, such as %s", len(differ), a)
			return
		}
	}
	c.Logf("TiKV serves the %d rows of the dump, except for %d accounts with unacknowledged commits",
		len(c.dumped.rows), len(differ))
}
