// Package bank judges the rows of the bank fixtures: transfers between indexed accounts.
//
// A row is t{table}_r{handle} = "balance,version,padding". Its index entry is
// t{table}_i{1}{balance}{handle} = "version". A transfer changes two rows and their entries.
package bank

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// The bank has so many accounts, with so much money.
const (
	Accounts = 960
	Total    = 960_000
)

type account struct{ table, handle int64 }

type state struct{ balance, version int64 }

// Books are the accounts in the output of dump.
type Books struct {
	rows  map[account]state
	index map[account][]state
}

func number(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ 1<<63) }

// Read parses the output of dump.
func Read(tsv string) (*Books, error) {
	const rowKey, indexKey = 19, 37
	b := &Books{map[account]state{}, map[account][]state{}}
	for line := range strings.Lines(tsv) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "\t")
		key, _ := hex.DecodeString(k)
		value, err := hex.DecodeString(v)
		var s state
		switch {
		case err != nil:
		case len(key) == rowKey:
			_, err = fmt.Sscanf(string(value), "%d,%d,", &s.balance, &s.version)
			b.rows[account{number(key[1:]), number(key[11:])}] = s
		case len(key) == indexKey:
			_, err = fmt.Sscan(string(value), &s.version)
			a := account{number(key[1:]), number(key[29:])}
			b.index[a] = append(b.index[a], state{number(key[20:]), s.version})
		default:
			err = fmt.Errorf("the key has %d bytes", len(key))
		}
		if err != nil {
			return nil, fmt.Errorf("not a row of the bank: %q: %w", line, err)
		}
	}
	return b, nil
}

// Total returns the money in all accounts.
func (b *Books) Total() (total int64) {
	for _, s := range b.rows {
		total += s.balance
	}
	return total
}

func (b *Books) badIndex() (n int) {
	for a, s := range b.rows {
		if !slices.Equal(b.index[a], []state{s}) {
			n++
		}
	}
	return n
}

// Balance tells whether all accounts are there, with the right total and the right index entries.
func (b *Books) Balance() bool {
	return b.Total() == Total && b.badIndex() == 0 && len(b.rows) == Accounts &&
		len(b.index) == Accounts
}

func (b *Books) String() string {
	return fmt.Sprintf("%d accounts, total %d (%+d), %d disagree with their index", len(b.rows),
		b.Total(), b.Total()-Total, b.badIndex())
}

// FirstLost returns the oldest commit_ts in a ledger.tsv whose rows the books lack; 0 if they lack
// none. A line has commit_ts, start_ts, protocol, time, and table:handle:version:balance of each
// row.
func (b *Books) FirstLost(ledger string) (first uint64, err error) {
	for line := range strings.Lines(ledger) {
		var commit uint64
		fields := strings.Fields(line)
		if _, err := fmt.Sscan(line, &commit); err != nil || len(fields) < 5 {
			return 0, fmt.Errorf("not a line of the ledger: %q", line)
		}
		for _, row := range fields[4:] {
			var a account
			var version int64
			if _, err := fmt.Sscanf(row, "%d:%d:%d:", &a.table, &a.handle, &version); err != nil {
				return 0, fmt.Errorf("not a line of the ledger: %q: %w", line, err)
			}
			if s, ok := b.rows[a]; (!ok || s.version < version) && (first == 0 || commit < first) {
				first = commit
			}
		}
	}
	return first, nil
}
