package real

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// record is a record of a column family with rows, as scan and raft-log print it.
type record struct {
	Op    string // in a raft log
	CF    string
	Key   raftstate.Key
	DBKey raftstate.Key `json:"db_key"`
	Write *struct {
		Type       string
		StartTS    mvcc.TS `json:"start_ts"`
		CommitTS   mvcc.TS `json:"commit_ts"`
		ShortValue string  `json:"short_value"`
	}
	Locks []struct {
		Type    string
		StartTS mvcc.TS `json:"start_ts"`
	}
}

// noteDisks looks at the stores once, before the first command: it packs them for the case of a
// failure, and notes which versions of rows they hold in their data or in unapplied entries. The
// reading commands that it uses share no decision with the repairs.
func (c *cluster) noteDisks() {
	if c.disks.Hold != nil {
		return
	}
	c.disks.Hold = map[bank.Version]bool{}
	c.pack()
	var records []record
	for _, dir := range c.dirs() {
		for _, cf := range []string{"write", "default", "lock"} {
			records = append(records, lines[record](c, "scan", "--cf", cf, "--json", dir)...)
		}
		var list struct {
			Regions map[uint64]struct{ Derived struct{ Unapplied int } } `json:"region_infos"`
		}
		out, _, _ := c.execute(*tool, "region", "--json", dir)
		_ = json.Unmarshal(out, &list) // a damaged store may have no list
		for id, r := range list.Regions {
			if r.Derived.Unapplied == 0 {
				continue
			}
			for _, entry := range lines[struct{ Requests []record }](c, "raft-log", "--tail",
				"--format=jsonl", fmt.Sprint("--region=", id), dir) {
				records = append(records, entry.Requests...)
			}
		}
	}
	values := map[string]bool{}
	for _, r := range records {
		if r.CF == "default" && r.Op != "delete" {
			values[string(r.DBKey)] = true
		}
	}
	for _, r := range records {
		// Later transfers delete index entries, so a held one need not be served.
		isRow := len(r.Key) == len(row(0, 0))
		if w := r.Write; isRow && w != nil && w.Type == "put" &&
			(w.ShortValue != "" || values[string(mvcc.DataKey(r.Key, w.StartTS))]) {
			c.disks.Hold[bank.Version{Key: string(r.Key), CommitTS: w.CommitTS}] = true
		}
	}
	if len(c.disks.Hold) == 0 && !c.filesGone { // then the verdict could miss nothing
		c.Fatal("scan and raft-log show no row")
	}
	c.intact = intact(c.bank.ledger(), records)
	c.tell("the disks hold %d versions of rows", len(c.disks.Hold))
}

// intact returns the commits in their order, and ends before the first one that the records do not
// hold whole: a key that it has put has neither a record nor a lock, or two phases left only locks.
func intact(ledger bank.Ledger, records []record) bank.Ledger {
	type written struct {
		key   string
		start mvcc.TS
	}
	held, committed := map[written]bool{}, map[mvcc.TS]bool{}
	for _, r := range records {
		if w := r.Write; w != nil && w.Type == "put" {
			held[written{string(r.Key), w.StartTS}], committed[w.StartTS] = true, true
		}
		for _, l := range r.Locks {
			if l.Type == "put" {
				held[written{string(r.Key), l.StartTS}] = true
			}
		}
	}
	ledger = slices.SortedFunc(slices.Values(ledger), func(a, b bank.Commit) int {
		return cmp.Compare(a.CommitTS, b.CommitTS)
	})
	for i, c := range ledger {
		lacks := func(x bank.Change) bool {
			return !held[written{string(x.Row()), c.StartTS}] ||
				!held[written{string(x.Entry(x.Balance)), c.StartTS}]
		}
		if slices.ContainsFunc(c.Changes, lacks) ||
			strings.HasPrefix(c.Protocol, "2pc") && !committed[c.StartTS] {
			return ledger[:i]
		}
	}
	return ledger
}

// lines returns the JSON objects that a command prints, one in a line. The command may fail: it
// reads past damage.
func lines[T any](c *cluster, args ...string) (all []T) {
	out, _, _ := c.execute(*tool, args...)
	for line := range bytes.Lines(out) {
		if bytes.HasPrefix(line, []byte("{")) {
			var x T
			check(c.T, json.NewDecoder(bytes.NewReader(line)).Decode(&x))
			all = append(all, x)
		}
	}
	return all
}
