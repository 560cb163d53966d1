package bank

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The bank opens at 10. At 20, payer gives 5 to payee.
var (
	payer, payee = Account{100, 7}, Account{101, 7}
	opened       = State{Total / Accounts, 0}
	paid, got    = State{opened.Balance - 5, 1}, State{opened.Balance + 5, 1}
)

func ledger() Ledger {
	opening := Commit{CommitTS: 10, StartTS: 9, Protocol: "2pc"}
	for i := range int64(Accounts) {
		opening.Changes = append(opening.Changes, Change{Account{100 + i%8, i / 8}, opened})
	}
	return Ledger{opening,
		{20, 19, "async+pessimistic", 1234, []Change{{payer, paid}, {payee, got}}}}
}

type rows map[string]string

func (r rows) put(a Account, s State) {
	r[string(a.Row())] = fmt.Sprintf("%d,%d,x", s.Balance, s.Version)
	r[string(a.Entry(s.Balance))] = fmt.Sprint(s.Version)
}

func (r rows) remove(a Account, s State) {
	delete(r, string(a.Row()))
	delete(r, string(a.Entry(s.Balance)))
}

func (r rows) change(a Account, from, to State) {
	r.remove(a, from)
	r.put(a, to)
}

func tableLoss(kind LossKind, table int64, after mvcc.TS) Loss {
	return Loss{kind, mvcc.EncodeBytes(nil, TableStart(table)),
		mvcc.EncodeBytes(nil, TableStart(table+1)), after, 0}
}

func TestJudge(t *testing.T) {
	right := func(rows) {}
	partial := func(r rows) { r.change(payee, got, opened) }
	undone := func(r rows) { partial(r); r.change(payer, paid, opened) }
	held := Disks{Hold: map[Version]bool{{string(payee.Row()), 20}: true}}
	everywhere := []Loss{{Kind: NotOnDisk}}
	type faults = []FaultKind
	for _, c := range []struct {
		name   string
		result func(rows)
		disks  Disks
		claims Claims
		want   faults
	}{
		{"right", right, held, Claims{}, nil},
		{"a commit without an answer", func(r rows) {
			r.change(payer, paid, State{paid.Balance - 1, 2})
			r.change(payee, got, State{got.Balance + 1, 2})
		}, held, Claims{}, nil},

		{"torn in silence", partial, Disks{}, Claims{}, faults{Unnamed, Unbalanced}},
		{"torn, loss named", partial, Disks{}, Claims{Losses: everywhere}, faults{Unbalanced}},
		{"torn, tear named", partial, Disks{}, Claims{MayBePartial: true}, faults{Unnamed}},
		{"torn, both named", partial, Disks{}, Claims{MayBePartial: true, Losses: everywhere}, nil},
		{"torn in a table taken for idle", partial, Disks{},
			Claims{Losses: []Loss{tableLoss(IfNotIdle, 101, 0)}}, nil},
		{"torn beside a table taken for idle", partial, Disks{},
			Claims{Losses: []Loss{tableLoss(IfNotIdle, 102, 0), {}}}, faults{Unbalanced}},

		{"lost in silence", undone, Disks{}, Claims{}, faults{Unnamed}},
		{"lost by lying disks", undone, Disks{Lied: true}, Claims{}, nil},
		{"torn by lying disks", partial, Disks{Lied: true}, Claims{}, faults{Unbalanced}},
		{"lost in the named tables", undone, Disks{}, Claims{Losses: []Loss{
			tableLoss(NotOnDisk, 100, 19), tableLoss(NotOnDisk, 101, 19)}}, nil},
		{"lost below the named keys", undone, Disks{},
			Claims{Losses: []Loss{tableLoss(NotOnDisk, 101, 0)}}, faults{Unnamed}},
		{"lost above the named keys", undone, Disks{},
			Claims{Losses: []Loss{tableLoss(NotOnDisk, 100, 0)}}, faults{Unnamed}},
		{"lost before the named time", undone, Disks{}, Claims{Losses: []Loss{{After: 20}}},
			faults{Unnamed}},
		{"lost, but on a disk", undone, held, Claims{Losses: everywhere}, faults{Discarded}},
		{"lost, but on a lying disk", undone, Disks{held.Hold, true}, Claims{}, faults{Discarded}},
		{"given up by name", undone, held, Claims{Losses: []Loss{{Kind: GivenUp}}}, nil},

		{"rewound", undone, held, Claims{T: 19}, nil},
		{"rewound too far", undone, Disks{}, Claims{T: 20}, faults{Unnamed}},
		{"not rewound", right, Disks{}, Claims{T: 19}, faults{AfterT}},

		{"money has moved", func(r rows) {
			r.change(payer, paid, State{got.Balance, 1})
			r.change(payee, got, State{paid.Balance, 1})
		}, Disks{}, Claims{}, faults{WrongValue}},
		{"an old row is missing", func(r rows) { r.remove(Account{103, 1}, opened) }, Disks{},
			Claims{MayBePartial: true, Losses: []Loss{{After: 15}}}, faults{Unnamed}},
		{"an index entry is missing", func(r rows) { delete(r, string(payee.Entry(got.Balance))) },
			Disks{}, Claims{}, faults{Unnamed, Unbalanced}},
		{"a deleted index entry is back", func(r rows) {
			r[string(payee.Entry(opened.Balance))] = "0"
		}, Disks{}, Claims{}, faults{Unbalanced}},
	} {
		r := rows{}
		for _, x := range ledger()[0].Changes {
			r.put(x.Account, x.State)
		}
		r.change(payer, opened, paid)
		r.change(payee, opened, got)
		c.result(r)
		var tsv strings.Builder
		for _, key := range slices.Sorted(maps.Keys(r)) {
			fmt.Fprintf(&tsv, "%X\t%X\n", key, r[key])
		}
		books, err := Read(tsv.String())
		if err != nil {
			t.Fatal(err)
		}
		var found faults
		for _, f := range books.Judge(ledger(), c.disks, c.claims).Faults {
			if !slices.Contains(found, f.Kind) {
				found = append(found, f.Kind)
			}
		}
		if !slices.Equal(found, c.want) {
			t.Errorf("%s: %q, want %q", c.name, found, c.want)
		}
	}
}

func TestLedgerIsReadAsWritten(t *testing.T) {
	got, err := ReadLedger(ledger().String())
	if err != nil || !reflect.DeepEqual(got, ledger()) {
		t.Errorf("%v, %v", got[1:], err)
	}
}
