package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Whatever is left of a cluster that split, merged or lost power: at the consistent T its rows are
// those of the history.
func TestConsistentRowsAreThoseOfTheHistory(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct{ name, dirs string }{
		{"multi3-lost2", "/store2"},
		{"multi3-merging-early", "/store2"},
		{"multi3-merging-late", "/store1"},
		{"multi3-dr-autosync", "/store2"},
		{"v857-restored3", "/store0 /store1 /store2"},
		{"v857-restored3", "/store1"},
		{"v857-power3-unstable", "/store0 /store1 /store2"},
		{"v857-power3-tocommit", "/store0 /store1 /store2"},
	} {
		s := survivors(t, c.name, strings.Fields(c.dirs)...)
		const young = " --safe-point 0 --force=certain-loss,most-rows-lost"
		s.hasHistory(c.name, s.recover(0, "--to-ts consistent"+young))
	}
}

// survivors returns some stores of a fixture. The others are lost.
func survivors(t *testing.T, fixture string, dirs ...string) *site {
	s := &site{T: t, mem: fixtures.Mem(t, fixture), dirs: dirs}
	for _, dir := range fixtures.Stores(t, fixture) {
		if slices.Contains(dirs, dir) {
			continue
		}
		st, err := scan.Open(memfs.New(s.mem), dir, scan.Options{NoRaft: true}.PastDamage())
		if err != nil {
			t.Fatal(err)
		}
		s.facts.Failed = append(s.facts.Failed, st.Ident.StoreID)
		st.Close()
	}
	return s
}

// hasHistory compares the rows with those of the history at the consistent time of a plan.
func (s *site) hasHistory(fixture string, p *plan.Plan) {
	s.Helper()
	rows, _ := s.run(0, fmt.Sprint("dump --at ", mvcc.MaxTS), s.dirs...)
	if at := p.Consistency.At(); rows != string(fixtures.RowsAt(s, fixture, uint64(at))) {
		s.Errorf("%s, %s: the rows are not those of %s: %+v", fixture, s.dirs, at, p.Consistency)
	}
}

// A table that was busy a year ago moves T by nothing, and its SST is not read.
func TestConsistentDoesNotReadOldRows(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newSite(t, "bank-lost2-catching-up-1")
	want := s.recover(0, "--pd /pd --to-ts consistent --dry-run").ToTS
	long := want.Time().AddDate(-1, 0, 0)
	var records []report.Record
	for i := range uint64(50_000) {
		key := append(binary.BigEndian.AppendUint64([]byte("t"), 130^1<<63), "_s"...)
		ts := mvcc.FromTime(long.Add(time.Duration(i)*time.Millisecond), false)
		records = append(records, report.Record{CF: scan.CFWrite,
			Key: mvcc.DataKey(binary.BigEndian.AppendUint64(key, i), ts),
			Value: mvcc.Write{Type: mvcc.WritePut, StartTS: ts - 1,
				HasShortValue: true}.Append(nil)})
	}
	old, err := many.AddSST(memfs.New(s.mem), "/store0", 6, long.Add(time.Hour), records)
	if err != nil {
		t.Fatal(err)
	}
	reads := 0
	s.inject = func(op errorfs.Op) error {
		reads += replicastate.Btoi(op.Path == old && op.Kind == errorfs.OpFileReadAt)
		return nil
	}
	got := s.recover(0, "--pd /pd --quick --threads 1 --dry-run").Consistency.TS
	if got != want || reads > 10 {
		t.Errorf("T is %s, and was %s; %d reads of the old SST", got, want, reads)
	}
}

// The same command finishes an interrupted repair, with the T that it has found.
func TestConsistentContinues(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bank-lost3-both-lag-6")
	want := s.recover(0, "--pd /pd --to-ts consistent --dry-run").ToTS
	s.inject = func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasPrefix(op.Path, "/store0/db/") {
			return errors.New("the disk is full")
		}
		return nil
	}
	s.recover(3, "--pd /pd --to-ts consistent")
	s.inject = nil
	s.run(12, "recover --yes --pd /pd"+s.failed(), s.dirs...)
	if p := s.recover(0, "--pd /pd --to-ts consistent"); p.ToTS != want {
		t.Errorf("T is %s, and was %s", p.ToTS, want)
	}
	s.balance(s.books(s.facts.End), want)
}

// A repair that heals damaged stores keeps the T for the next one, and that rows are lost. One step
// does both.
func TestConsistentAfterDamage(t *testing.T) {
	t.Parallel()
	const fixture, flags = "v857-power3-walsize", " --safe-point 0 --force=wal-damage,certain-loss"
	survivor := func() *site { // with a whole raft log, it would get all rows back
		s := survivors(t, fixture, "/store0")
		f, err := s.mem.OpenReadWrite("/store0/raft-engine/0000000000000001.raftlog",
			vfs.WriteCategoryUnspecified)
		if err == nil {
			defer f.Close()
			_, err = f.WriteAt([]byte("damage"), 30000)
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := survivor()
	first := s.recover(0, flags)
	p := s.recover(0, "--to-ts consistent"+flags)
	if p.ToTS == 0 || p.ToTS > first.Consistency.TS || p.Consistency.Incomplete.Regions == 0 {
		t.Errorf("T was %s, and rows were lost; now: %+v", first.Consistency.TS, p.Consistency)
	}
	one := survivor().recover(0, "--to-ts consistent"+flags)
	if one.ToTS != first.Consistency.TS || one.Consistency.Incomplete.Regions == 0 {
		t.Errorf("in one step, T is %s, want %s: %+v", one.ToTS, first.Consistency.TS,
			one.Consistency)
	}
}
