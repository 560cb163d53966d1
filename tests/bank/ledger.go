package bank

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Change is the new state of an account.
type Change struct {
	Account
	State
}

// Commit is a transaction that the cluster has acknowledged.
type Commit struct {
	CommitTS, StartTS mvcc.TS
	Protocol          string // 2pc, async or 1pc, perhaps with +pessimistic
	UnixMilli         int64  // when the client got the answer
	Changes           []Change
}

// Ledger lists all acknowledged commits.
type Ledger []Commit

// String returns the ledger as ledger.tsv of the fixtures. A line has commit_ts, start_ts,
// protocol, time, and table:handle:version:balance of each change.
func (l Ledger) String() string {
	var b strings.Builder
	for _, c := range l {
		changes := make([]string, len(c.Changes))
		for i, x := range c.Changes {
			changes[i] = fmt.Sprintf("%d:%d:%d:%d", x.Table, x.Handle, x.Version, x.Balance)
		}
		fmt.Fprintf(&b, "%d\t%d\t%s\t%d\t%s\n", c.CommitTS, c.StartTS, c.Protocol, c.UnixMilli,
			strings.Join(changes, " "))
	}
	return b.String()
}

// ReadLedger parses a ledger.tsv.
func ReadLedger(tsv string) (Ledger, error) {
	var l Ledger
	for line := range strings.Lines(tsv) {
		var c Commit
		_, err := fmt.Sscan(line, &c.CommitTS, &c.StartTS, &c.Protocol, &c.UnixMilli)
		if err != nil {
			return nil, fmt.Errorf("not a line of the ledger: %q: %w", line, err)
		}
		for _, field := range strings.Fields(line)[4:] {
			var x Change
			_, err := fmt.Sscanf(field, "%d:%d:%d:%d", &x.Table, &x.Handle, &x.Version, &x.Balance)
			if err != nil {
				return nil, fmt.Errorf("not a line of the ledger: %q: %w", line, err)
			}
			c.Changes = append(c.Changes, x)
		}
		l = append(l, c)
	}
	return l, nil
}
