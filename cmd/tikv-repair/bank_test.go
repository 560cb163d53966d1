package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	logs "github.com/tikv-repair/tikv-repair/scan/replay"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

var banks = []string{"bank-lost3-both-lag-6", "bank-lost2-catching-up-1", "bank-dr-sync-recover-5"}

// site is what a disaster has left of a bank.
type site struct {
	*testing.T
	mem    *vfs.MemFS
	dirs   []string
	runs   int
	inject errorfs.InjectorFunc // sees each file operation; may be nil
	facts  struct {
		Failed     []uint64 `json:"failed_stores"`
		End        uint64   `json:"END"`
		WholeUntil uint64   `json:"whole_until"`
		Partial    []uint64 `json:"torn_start_ts"`
		Idle       []int64  `json:"idle_tables"`
	}
}

func newSite(t *testing.T, name string) *site {
	s := &site{T: t, mem: fixtures.Mem(t, name, fixtures.WithPD()), dirs: fixtures.Stores(t, name)}
	if err := json.Unmarshal(s.file("/facts.json"), &s.facts); err != nil {
		t.Fatal(err)
	}
	return s
}

func eachBank(t *testing.T, f func(*site)) {
	t.Parallel()
	for _, name := range banks {
		t.Run(name, func(t *testing.T) { f(newSite(t, name)) })
	}
}

func (s *site) file(name string) []byte {
	b, err := fsys.ReadFile(memfs.New(s.mem), name, fsys.LargeFile)
	if err != nil {
		s.Fatal(err)
	}
	return b
}

// run runs a command line, and returns standard output and standard error.
func (s *site) run(status int, line string, dirs ...string) (stdout, stderr string) {
	s.Helper()
	var out, talk bytes.Buffer
	env := memEnv(s.mem, &out, &talk)
	now := env.Now().Add(time.Duration(s.runs) * time.Second) // each repair has its own id
	env.Now = func() time.Time { return now }
	s.runs++
	if s.inject != nil {
		env.FS = memfs.New(errorfs.Wrap(s.mem, s.inject))
	}
	if got := newApp(env).Run(s.Context(), append(strings.Fields(line), dirs...)); got != status {
		s.Fatalf("%s: status %d, want %d\n%s%s", line, got, status, &out, &talk)
	}
	return out.String(), talk.String()
}

func (s *site) failed() string {
	if len(s.facts.Failed) == 0 {
		return ""
	}
	return " --failed-stores " + strings.ReplaceAll(humanize.IDs(s.facts.Failed), " ", "") + " "
}

// recover runs recover, and returns its plan.
func (s *site) recover(status int, flags string) *plan.Plan {
	s.Helper()
	out, _ := s.run(status, "recover --json --yes "+s.failed()+flags, s.dirs...)
	var res struct{ Plan *plan.Plan }
	if err := json.Unmarshal([]byte(out), &res); err != nil {
		s.Fatal(err)
	}
	return res.Plan
}

func (s *site) books(at any) *bank.Books {
	s.Helper()
	rows, _ := s.run(0, fmt.Sprint("dump --at ", at), s.dirs...)
	b, err := bank.Read(rows)
	if err != nil {
		s.Fatal(err)
	}
	return b
}

// balance demands right books with every acknowledged commit up to t, which is close to the true T.
func (s *site) balance(b *bank.Books, t mvcc.TS) {
	s.Helper()
	ledger, err := bank.ReadLedger(string(s.file("/ledger.tsv")))
	faults := b.Judge(ledger, bank.Disks{}, bank.Claims{T: t}).Faults
	if early := mvcc.TS(s.facts.WholeUntil).Time().Sub(t.Time()); err != nil || len(faults) > 0 ||
		early < 0 || early > 2*time.Second {
		s.Errorf("T %s is %s early; %s; %v, %v", t, early, b, faults, err)
	}
}

func TestBankIsInconsistentWithoutT(t *testing.T) {
	fixtures.Long(t)
	eachBank(t, func(s *site) {
		c := s.recover(0, "--pd /pd --dry-run --html /page.html").Consistency
		if c.State != report.TxnsPartial || c.PartialCount == 0 ||
			c.PartialCount > len(s.facts.Partial)+8 ||
			uint64(c.PartialSince) <= s.facts.WholeUntil || c.DeletedCommits == nil ||
			c.DeletedCommits.Commits == 0 ||
			slices.ContainsFunc(c.PartialIn.IDs, func(id int64) bool {
				return slices.Contains(s.facts.Idle, id)
			}) {
			s.Errorf("%d acknowledged commits are partial: %+v", len(s.facts.Partial), c)
		}
		if page := string(s.file("/page.html")); !strings.Contains(page,
			"transactions are inconsistent") ||
			!strings.Contains(page, "--to-ts consistent</code>") {
			s.Error("the page does not show the partial transaction and the way out")
		}
		out, _ := s.run(0, "recover --yes --pd /pd"+s.failed(), s.dirs...)
		_, last, _ := strings.Cut(out, "\nPlan: ") // the result follows the preview
		if strings.Contains(out, "and verified") ||
			!strings.Contains(last, "INCONSISTENT: since") ||
			!strings.Contains(last, fmt.Sprint(c.DeletedCommits.Commits)) {
			s.Errorf("the last lines:\n%s", last)
		}
		if b := s.books(s.facts.End); b.Balance() {
			s.Fatalf("the fixture is whole: %s", b)
		}
		// The printed command works on the repaired stores, although they no longer know their
		// peers.
		_, command, _ := strings.Cut(last, "\n    tikv-repair ")
		command, _, _ = strings.Cut(command, "\n")
		force := ""
		if s.facts.Failed[0] == 4 { // the repair has rewritten the evidence that GC has not run
			force = " --force=safe-point-above-t"
		}
		out, _ = s.run(0, command+" --yes"+force)
		if strings.Contains(out, "INCONSISTENT") ||
			strings.Contains(out, "GC may have") == (force == "") ||
			!strings.Contains(out, c.TS.String()) {
			s.Errorf("%s:\n%s", command, out)
		}
		s.balance(s.books(s.facts.End), c.TS)
	})
}

func TestBankBalancesAtTheConsistentT(t *testing.T) {
	eachBank(t, func(s *site) {
		rows, talk := s.run(2, "dump --at consistent", s.dirs...)
		s.wantTexts(talk, onlyUnproven)
		before := must(bank.Read(rows))
		blind := s.recover(0, "--to-ts consistent --dry-run")
		s.balance(before, blind.ToTS) // dump has no PD either
		p := s.recover(0, "--to-ts consistent --pd /pd")
		// The site of DR Auto-Sync was restarted after T, so its MANIFEST proves nothing about GC.
		if c := p.Consistency; !c.HoldsWithoutGC() || c.Collected != (s.facts.Failed[0] == 4) ||
			c.TS != p.ToTS || c.DeletedCommits.Commits == 0 ||
			c.State != report.TxnsConsistent && !c.Collected &&
				!slices.Contains(c.Idle.IDs, s.facts.Idle[0]) {
			s.Errorf("%+v", c)
		}
		s.balance(s.books(s.facts.End), p.ToTS)
		for _, again := range []string{"recover" + s.failed(), "reset "} {
			out, _ := s.run(0, again+"--to-ts consistent --pd /pd --yes", s.dirs...)
			if !strings.Contains(out, "Nothing to do") {
				s.Errorf("%s again:\n%s", again, out)
			}
		}
	})
}

// fleetPlan takes the steps of a fleet up to the plan, with all answers.
func (s *site) fleetPlan(flags string) (p *plan.Plan, first string) {
	var files []string
	collect := func(flags string) {
		for _, dir := range s.dirs {
			files = append(files, fmt.Sprintf("/%d.report", len(files)))
			s.run(0, "collect "+flags+" -o "+files[len(files)-1], dir)
		}
	}
	collect("")
	const rounds = 3 // for the plan and its loss check
	for round := range rounds {
		out, _ := s.run(0, "plan --pd /pd -o /plan.json"+s.failed()+flags, files...)
		if round == 0 {
			first = out
		}
		p, err := plan.DecodePlan(s.file("/plan.json"))
		if err != nil {
			s.Fatal(err)
		}
		if len(p.AllQuestions()) == 0 {
			return p, first
		}
		collect("--answer /plan.json")
	}
	s.Fatal("the questions do not end")
	return nil, ""
}

func TestBankOnAFleet(t *testing.T) {
	fixtures.Long(t)
	eachBank(t, func(s *site) {
		here := s.recover(0, "--pd /pd --dry-run").Consistency
		p, first := s.fleetPlan("")
		if got, want := fmt.Sprint(*p.Consistency.DeletedCommits),
			fmt.Sprint(*here.DeletedCommits); got != want ||
			p.Consistency.PartialCount != here.PartialCount ||
			!strings.Contains(first, "INCONSISTENT") {
			s.Errorf("on a fleet %+v, on one machine %+v; the first plan:\n%s", p.Consistency, here,
				first)
		}
		if p, _ = s.fleetPlan("--to-ts consistent"); p.ToTS != here.TS {
			s.Errorf("T is %s on a fleet, and %s on one machine", p.ToTS, here.TS)
		}
		for _, dir := range s.dirs {
			out, _ := s.run(0, "apply --plan /plan.json --yes", dir)
			if strings.Contains(out, "Done and verified") != p.Consistency.Verified() ||
				!p.Consistency.HoldsWithoutGC() || !strings.Contains(out, "Transactions:") {
				s.Errorf("apply:\n%s", out)
			}
		}
		s.run(0, "release --plan /plan.json --yes", s.dirs...)
		s.balance(s.books(s.facts.End), p.ToTS)
	})
}

// A table of this bank has a write in some seconds. Its mark is before the consistent T.
func TestSafeTimeIsVerified(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bank-lost3-both-lag-6")
	c := s.recover(0, "--to-ts consistent --pd /pd").Consistency
	if c.Verified() || !slices.Equal(c.Unproven.IDs, []int64{120}) ||
		c.SafeDeleted.Commits <= c.DeletedCommits.Commits {
		t.Fatalf("%+v", c)
	}
	if again := s.recover(0, "--pd /pd --dry-run").Consistency; again.Verified() {
		t.Errorf("a second run has forgotten the doubt: %+v", again)
	}
	if c = s.recover(0, "--pd /pd --to-ts "+c.SafeTS.String()).Consistency; !c.Verified() {
		t.Errorf("at the safe time: %+v", c)
	}
}

// The banks have 250 and 330 regions with few writes each. In the second one, a survivor stopped
// 50 s before the other. Their oldest marks are 6 s and 157 s before the first missing commit.
func TestWideBanks(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for name, whole := range map[string]uint64{"wide-lost2-sudden-1": 471409395884097539,
		"wide-lost3-both-lag-3": 471409500933324801} {
		s := newSite(t, name)
		s.facts.WholeUntil = whole
		p := s.recover(0, "--to-ts consistent --pd /pd --dry-run")
		// The survivors are a minority, and nothing is repaired yet.
		dump := read(t, s.mem, "dump --at "+p.ToTS.String(), s.dirs...)
		books, err := bank.Read(dump.out)
		if err != nil || dump.status != 2 || !strings.Contains(dump.talk, "unproven") {
			t.Fatalf("%s: dump: %v, status %d\n%s", name, err, dump.status, dump.talk)
		}
		s.balance(books, p.ToTS)
		if c := p.Consistency; !c.Holds() || c.Verified() ||
			!slices.Equal(c.Idle.IDs, s.facts.Idle) {
			t.Errorf("%s: %+v", name, c)
		}
	}
}

func TestRewindAboveAPartialTransactionIsRefused(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newSite(t, "bank-lost2-catching-up-1")
	const late = "recover --to-ts min-resolved-ts --pd /pd --yes"
	_, talk := s.run(1, late+s.failed(), s.dirs...)
	if !strings.Contains(talk, "torn-transactions") {
		t.Error(talk)
	}
	out, _ := s.run(0, late+" --force=torn-transactions"+s.failed(), s.dirs...)
	if strings.Contains(out, "and verified") || s.books(s.facts.End).Balance() {
		t.Error(out)
	}
}

// The primary of transaction 471378644235714567 is locked. Only a key that no lock names has its
// commit record.
func TestCommitRecordOfASecondaryDecides(t *testing.T) {
	t.Parallel()
	const at = 471378644497858566
	s := newSite(t, "bank-dr-sync-recover-5")
	if why := s.limitsOf(471378644235714567); !strings.Contains(why, "another key committed") {
		t.Errorf("--limits: %q", why)
	}
	rows, _ := s.run(2, fmt.Sprint("dump --at ", at), s.dirs...) // the replicas lag by then
	if b := must(bank.Read(rows)); b.Total() != bank.Total {
		t.Errorf("dump: %s", b)
	}
	s.recover(0, fmt.Sprint("--pd /pd --to-ts ", at))
	if b := s.books(s.facts.End); !b.Balance() {
		t.Errorf("after the rewind: %s", b)
	}
}

// limitsOf returns what inspect --limits says about a transaction.
func (s *site) limitsOf(start mvcc.TS) string {
	out, _ := s.run(0, "inspect --limits --json", s.dirs...)
	var l struct {
		Transactions []struct {
			Transaction mvcc.TxnKey
			Reason      string
		}
	}
	if err := json.Unmarshal([]byte(out), &l); err != nil {
		s.Fatal(err)
	}
	for _, x := range l.Transactions {
		if x.Transaction.StartTS == start {
			return x.Reason
		}
	}
	return ""
}

// Clients could not resolve the async commit 471378722743648257: one secondary has committed, and
// another one is missing. They would roll 471378644235714567 back, although it has committed.
func TestRepairCommitsThePrimary(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]mvcc.TS{"bank-lost3-both-lag-6": 471378722743648257,
		"bank-dr-sync-recover-5": 471378644235714567} {
		s := newSite(t, name)
		primary := s.lockedPrimary(start)
		if primary == nil {
			t.Fatalf("%s: the primary of %s is not locked", name, start)
		}
		s.recover(0, "--pd /pd")
		committed := false
		s.eachStore(func(st *scan.Store) error {
			ev, err := st.Evidence()
			if err != nil {
				return err
			}
			_, w, found, err := ev.WriteByStart(primary, start)
			committed = committed || found && w.Type != mvcc.WriteLock
			return errors.Join(err, ev.Close())
		})
		if !committed || s.lockedPrimary(start) != nil {
			t.Errorf("%s: the primary of %s has not committed", name, start)
		}
	}
}

// eachStore calls f with each store as TiKV has it after it has applied its logs.
func (s *site) eachStore(f func(*scan.Store) error) {
	for _, dir := range s.dirs {
		st, err := scan.Open(memfs.New(s.mem), dir, scan.Options{})
		if err != nil {
			s.Fatal(err)
		}
		_, err = logs.ReadAhead(st)
		if err = errors.Join(err, f(st), st.Close()); err != nil {
			s.Fatal(err)
		}
	}
}

func (s *site) lockedPrimary(start mvcc.TS) (key []byte) {
	s.eachStore(func(st *scan.Store) error {
		return st.EachLock(func(l scan.LockAt) error {
			if l.Locks[0].StartTS == start && bytes.Equal(l.Locks[0].Primary, l.User) {
				key = bytes.Clone(l.User)
			}
			return nil
		})
	})
	return key
}

// PD's safe point has passed the time at which the site was cut off.
func TestSafePointAboveTheConsistentT(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bank-dr-sync-recover-5")
	p := s.recover(0, "--pd /pd --to-ts min-resolved-ts")
	if p.SafePoint <= p.ToTS {
		t.Fatalf("the safe point %s is not above T %s", p.SafePoint, p.ToTS)
	}
	s.balance(s.books(s.facts.End), p.ToTS)

	// This store has compacted its write records, so nobody knows what GC has deleted.
	s = &site{T: t, mem: fixtures.Mem(t, "v857-levels")}
	const line = "recover --yes --failed-stores 7 --to-ts 471206504529133578 --safe-point 471206504529133579"
	if _, talk := s.run(1, line, "/data"); !strings.Contains(talk, "has compacted") ||
		!strings.Contains(talk, "--force=safe-point-above-t") {
		t.Error(talk)
	}
	if out, _ := s.run(0, line+" --force=safe-point-above-t", "/data"); strings.Contains(out,
		"and verified") || !strings.Contains(out, "GC may have deleted rows") {
		t.Error(out)
	}
}

// If every majority has a survivor, nothing is lost, and nothing is rewound.
func TestConsistentChangesNothingIfNothingIsLost(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct{ name, args string }{
		{"single-default", "reset /data"},
		{"v857-power3", "reset /store0 /store1 /store2"},
		{"multi3-lost2", "recover /store0 /store1 /store2"},
		{"multi3-lost2", "recover --failed-stores 4 /store0 /store1"},
		{"multi3-merging-late", "recover /store0 /store1 /store2"},
		{"multi5-lost3", "reset /store0 /store1 /store2 /store3 /store4"},
	} {
		s := &site{T: t, mem: fixtures.Mem(t, c.name)}
		out, _ := s.run(0, c.args+" --to-ts consistent --yes")
		if !strings.Contains(out, "Nothing to do") || !strings.Contains(out, "proven consistent") {
			t.Errorf("%s: %s:\n%s", c.name, c.args, out)
		}
	}
}

// The store has nothing but its raft log. Only the logs of the new regions show that the first
// split is committed.
func TestBankComesFromItsRaftLog(t *testing.T) {
	t.Parallel()
	for _, repair := range []string{"mend --store-id 1", "recover --force=wal-damage"} {
		s := newSite(t, "v757-only-raft-log")
		s.run(0, repair+" --yes --pd /pd", s.dirs...)
		s.run(0, "apply-tail --yes", s.dirs...)
		s.run(0, "check", s.dirs...)
		ledger, err := bank.ReadLedger(string(s.file("/ledger.tsv")))
		v := s.books(s.facts.End).Judge(ledger, bank.Disks{}, bank.Claims{})
		if err != nil || len(ledger) == 0 || len(v.Faults) > 0 {
			t.Errorf("%s: %d commits: %.300v, %v", repair, len(ledger), v.Faults, err)
		}
	}
}
