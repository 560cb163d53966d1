// Package bank judges the rows of a bank: transfers between indexed accounts.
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

// Account is one row of the bank.
type Account struct{ Table, Handle int64 }

// State is the content of an account. Each transfer raises its version by one.
type State struct{ Balance, Version int64 }

func number(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ 1<<63) }

func appendNumber(b []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(n)^1<<63)
}

// TableStart returns the prefix of all keys of a table.
func TableStart(table int64) []byte { return appendNumber([]byte("t"), table) }

// Row returns the key of the account's row.
func (a Account) Row() []byte {
	return appendNumber(append(TableStart(a.Table), "_r"...), a.Handle)
}

// Entry returns the key of the account's index entry for a balance.
func (a Account) Entry(balance int64) []byte {
	const integer = 3 // the flag before a number in an index key
	key := appendNumber(append(TableStart(a.Table), "_i"...), 1)
	return appendNumber(append(appendNumber(append(key, integer), balance), integer), a.Handle)
}

// ParseRow returns the state in the value of a row.
func ParseRow(value []byte) (s State, err error) {
	_, err = fmt.Sscanf(string(value), "%d,%d,", &s.Balance, &s.Version)
	return s, err
}

// Books are the accounts that a reader finds.
type Books struct {
	rows  map[Account]State
	index map[Account][]State
}

// Read parses the output of dump.
func Read(tsv string) (*Books, error) {
	const rowKey, indexKey = 19, 37
	b := &Books{map[Account]State{}, map[Account][]State{}}
	for line := range strings.Lines(tsv) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "\t")
		key, _ := hex.DecodeString(k)
		value, err := hex.DecodeString(v)
		switch {
		case err != nil:
		case len(key) == rowKey:
			b.rows[Account{number(key[1:]), number(key[11:])}], err = ParseRow(value)
		case len(key) == indexKey:
			s := State{Balance: number(key[20:])}
			_, err = fmt.Sscan(string(value), &s.Version)
			a := Account{number(key[1:]), number(key[29:])}
			b.index[a] = append(b.index[a], s)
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
		total += s.Balance
	}
	return total
}

func (b *Books) badIndex() (n int) {
	for a, s := range b.rows {
		if !slices.Equal(b.index[a], []State{s}) {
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
