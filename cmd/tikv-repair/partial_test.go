package main

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// wantTexts demands that a screen has some texts, and none of those that begin with "!".
func (s *site) wantTexts(screen string, texts ...string) {
	s.Helper()
	for _, want := range texts {
		words, isAbsent := strings.CutPrefix(want, "!")
		if strings.Contains(strings.Join(strings.Fields(screen), " "), words) == isAbsent {
			s.Errorf("want %q in:\n%s", want, screen)
		}
	}
}

// recommended returns the command with which check ends, without the name of the program.
func (s *site) recommended(flags string) string {
	out, _ := s.run(0, "check --json "+flags, s.dirs...)
	var checked struct{ Choices []struct{ Command string } }
	if err := json.Unmarshal([]byte(out), &checked); err != nil {
		s.Fatal(err)
	}
	return strings.TrimPrefix(checked.Choices[len(checked.Choices)-1].Command, "tikv-repair ")
}

func TestClusterThatKeptServingKeepsItsCommits(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-served-on")
	keep := s.recommended("--quick")
	s.wantTexts(keep, "!--to-ts")
	for _, to := range []string{"consistent", "471572851923091462"} {
		out, _ := s.run(0, keep+" --dry-run --to-ts "+to)
		s.wantTexts(out, "not the recommended choice", "Keep all commits: tikv-repair "+keep)
	}
	out, _ := s.run(0, keep+" --yes --verbose")
	s.wantTexts(out, "!not the recommended", "!consistent transactions", "!Transactions after",
		"ADMIN CHECK TABLE `shop`.`accounts1`", restart.IfCheckFails, "Old data was not read")
	// The stores failed at 16:34:33.791.
	history := regexp.MustCompile(`history .*--since \S+T16:34:2\S+ --until \S+T16:35:.*`)
	changes, _ := s.run(0, history.FindString(out))
	s.wantTexts(changes, "shop.accounts0")
}

// The reason of a recommendation has the same figures as the two choices.
func TestRecommendationShowsItsFigures(t *testing.T) {
	for name, texts := range map[string][]string{
		"wide-lost3-both-lag-3": {"deleted 107 commits with",
			"A rewind cures 35 partial transactions and deletes 107 commits (limit 350)",
			"keep all commits, and at least 35 partial transactions"},
		"wide-lost2-sudden-1": {
			"keep all surviving commits. A rewind cures no known partial transaction",
			"or with --to-ts consistent: rewind, and delete 14 commits"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, name)
			out, _ := s.run(0, "check /pd", s.dirs...)
			s.wantTexts(out, texts...)
		})
	}
}

func TestPartialTransactionsAreNamed(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-torn-in-job")
	out, _ := s.run(0, "recover --dry-run --pd /pd"+s.failed(), s.dirs...)
	s.wantTexts(out, "471501759201411073 is missing row 6 of shop.accounts",
		"not the recommended choice", "--to-ts consistent")
	c := s.recover(0, "--dry-run --pd /pd").Consistency

	// The same T as a number is the same choice, and marks the same transactions.
	out, _ = s.run(0, "recover --yes --pd /pd --force=job-at-t --deleted-rows /rows --to-ts "+
		c.TS.String()+s.failed(), s.dirs...)
	s.wantTexts(out, "!not the recommended")
	marked := map[mvcc.TS]bool{}
	for _, v := range s.readRowsFile("/rows") {
		marked[v.Transaction] = v.Partial
	}
	if len(c.Partial) != 14 ||
		slices.ContainsFunc(c.Partial,
			func(p report.PartialTxn) bool { return !marked[p.StartTS] }) {
		t.Errorf("%v are marked, of %+v", marked, c.Partial)
	}
}

// After the recommended repair, the books balance. Each row of a lost commit is in the deleted-rows
// file, or in the keys and the period of the loss statement.
func TestStatedLossIsTheEntireLoss(t *testing.T) {
	for i, name := range append([]string{"wide-lost2-sudden-1", "wide-lost3-both-lag-3"},
		banks...) {
		t.Run(name, func(t *testing.T) {
			if i != 2 {
				fixtures.Long(t)
			}
			t.Parallel()
			s := newSite(t, name)
			p := s.runRewind(strings.TrimSuffix(s.recommended("/pd"),
				strings.Join(s.dirs, " "))).Plan
			ledger := must(bank.ReadLedger(string(s.file("/ledger.tsv"))))
			v := s.books(s.facts.End).Judge(ledger, bank.Disks{}, bank.Claims{T: p.ToTS})
			saved, unsaved := map[bank.Version]bool{}, 0
			if p.ToTS != 0 {
				for _, line := range s.readRowsFile(p.DeletedRows) {
					saved[bank.Version{Key: line.Key, CommitTS: line.CommitTS}] = true
				}
			}
			for _, commit := range v.Lost {
				for _, change := range commit.Changes {
					if saved[bank.Version{Key: humanize.Hex(change.Row()),
						CommitTS: commit.CommitTS}] {
						continue
					}
					unsaved++
					r := p.Losses.At(mvcc.EncodeBytes(nil, change.Row()))
					if r.Fate == plan.FateComplete || commit.CommitTS <= r.Since ||
						r.Until != 0 && commit.CommitTS > r.Until {
						t.Fatalf("commit %s is outside of %+v", commit.CommitTS, r)
					}
				}
			}
			worked := p.Consistency.Outage.WorkedUntil
			t.Logf("%d commits are lost, with %d rows in no file", len(v.Lost), unsaved)
			if len(v.Faults) > 0 || p.ToTS != 0 && worked < p.DeletedCommits.Newest {
				t.Errorf("%.300v", v.Faults)
			}
		})
	}
}

func TestSeedsOfPartialOutages(t *testing.T) {
	for name, seed := range map[string]string{
		"one partial transaction costs an hour":             "noddl:nolull:serving:5",
		"compacted logs hide the service after 11 minutes":  "young:serving:4",
		"a lost write outside of tables is no loss":         "young:nolull:serving:10",
		"GC has destroyed the value of an unapplied commit": "young:nolull:serving:9100924",
		"no survivor has a key of the missed transactions":  "young:weighing:12500143",
		"a short rewind cures nothing":                      "young:weighing:12500069/1",
		"another client has written beside TiDB's tables":   "young:weighing:13000028/3",
		"the same, and these keys look idle":                "weighing:13000436",
		"an article has a table of its own":                 "young:weighing:13000173/3",
		"a rewind deletes tears that it does not cure":      "young:weighing:13000190",
		"all commits of a lag have their proof":             "young:weighing:13000463",
		"GC has deleted the records of commits after T":     "weighing:14100023",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}
