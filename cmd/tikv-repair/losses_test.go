package main

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// No idle table stands among the losses, and no missing row lies outside them.
func TestBankLossStatement(t *testing.T) {
	fixtures.Long(t)
	eachBank(t, func(s *site) {
		p := s.recover(0, "--pd /pd")
		for _, r := range p.Losses.Ranges {
			if r.Fate != plan.FateIdle && slices.ContainsFunc(append(r.Tables, r.Table),
				func(id int64) bool { return slices.Contains(s.facts.Idle, id) }) {
				s.Errorf("an idle table is named: %+v", r)
			}
		}
		for _, r := range p.Regions {
			if c := r.Cause; c.Kind == "" || c.Kind == plan.CauseNoQuorum && c.Lost < 2 {
				s.Errorf("region %d: %+v", r.ID, c)
			}
		}
		ledger, err := bank.ReadLedger(string(s.file("/ledger.tsv")))
		named := slices.DeleteFunc(bank.LossesOf(p.Losses),
			func(l bank.Loss) bool { return l.Kind == bank.IfNotIdle })
		v := s.books(s.facts.End).Judge(ledger, bank.Disks{},
			bank.Claims{MayBePartial: true, Losses: named})
		if err != nil || len(v.Lost) == 0 || len(v.Faults) > 0 {
			s.Errorf("%d commits are lost: %v, %v", len(v.Lost), v.Faults, err)
		}
	})
}

// withoutSST deletes an SST of a single store, and repairs the store. It returns the loss statement
// and the encoded keys of the rows that have changed.
func withoutSST(t *testing.T, file, command string) (l *plan.Losses, missing [][]byte) {
	s := newSite(t, "v857-levels")
	rows := func() map[string]bool {
		out, _ := s.run(0, fmt.Sprint("dump --at ", s.facts.End), "/data")
		all := map[string]bool{}
		for line := range strings.Lines(out) {
			all[line] = true
		}
		return all
	}
	before := rows()
	err := s.mem.Remove("/data/db/" + file)
	if strings.Contains(command, "--raft-lost") {
		err = cmp.Or(err, s.mem.RemoveAll("/data/raft-engine"))
	}
	out, _ := s.run(0, command+" --json --yes", "/data")
	var res struct{ Losses *plan.Losses }
	if err = cmp.Or(err, json.Unmarshal([]byte(out), &res)); err != nil {
		t.Fatal(err)
	}
	after := rows()
	for line := range before {
		if key, _ := hex.DecodeString(strings.Fields(line)[0]); !after[line] {
			missing = append(missing, mvcc.EncodeBytes(nil, key))
		}
	}
	return res.Losses, missing
}

func TestMissingSSTIsACertainLoss(t *testing.T) {
	t.Parallel()
	commands := []string{"recover --raft-lost --force=unreadable-keys --force=raft-log-damage",
		"mend --raft-lost"}
	// The rows of a lost SST of write records are estimated, those without values are counted.
	for file, factor := range map[string]int64{"000213.sst": 3, "000175.sst": 1} {
		for _, command := range fixtures.Some(1, commands) {
			l, missing := withoutSST(t, file, command)
			var rows int64
			for _, table := range l.Of(plan.FateLost) {
				rows += table.Rows
			}
			if n := int64(len(missing)); n == 0 || rows < n || rows > factor*n {
				t.Errorf("%s, %s: %d rows are missing: %+v", file, command, n, l.Tables)
			}
			for _, key := range missing {
				if r := l.At(key); r == nil || r.Fate != plan.FateLost || r.Since != 0 {
					t.Errorf("%s, %s: key %X is missing: %+v", file, command, key, r)
				}
			}
		}
	}
}

func TestSSTFromTheRaftLogsIsNoLoss(t *testing.T) {
	t.Parallel()
	for _, command := range fixtures.Some(1, []string{"recover", "mend"}) {
		if l, missing := withoutSST(t, "000213.sst", command); !l.Complete() || len(missing) > 0 {
			t.Errorf("%s: %d rows are missing: %+v", command, len(missing), l.Tables)
		}
	}
}
