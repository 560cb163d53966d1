package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func openFixture(t testing.TB, name string, dirs ...string) (out []rpc.Client) {
	t.Helper()
	fs := memfs.New(fixtures.Mem(t, name))
	if dirs == nil {
		dirs = fixtures.Stores(t, name)
	}
	for _, dir := range dirs {
		s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
		must(t, err)
		t.Cleanup(func() { s.Close() })
		l := rpc.NewLocal(dir)
		Attach(l, s, 2)
		out = append(out, l)
	}
	return out
}

// edited is a store whose description a test changes.
type edited struct {
	rpc.Client
	edit func(*Info)
}

func (e edited) Ask(ctx context.Context, c rpc.Call) error {
	err := e.Client.Ask(ctx, c)
	if info, ok := c.Answer.(**Info); ok && err == nil {
		e.edit(*info)
	}
	return err
}

// dealt deals the regions of a store to three stores, in turn.
func dealt(t testing.TB, name string) (out []rpc.Client) {
	for n, l := range openFixture(t, name, "/data", "/data", "/data") {
		out = append(out, edited{l, func(info *Info) {
			var mine []Replica
			for i := n; i < len(info.Replicas); i += 3 {
				mine = append(mine, info.Replicas[i])
			}
			info.StoreID, info.Replicas = uint64(n+1), mine
		}})
	}
	return out
}

func rowsOf(t testing.TB, s *Snapshot) string {
	t.Helper()
	chunks, err := s.Cut(t.Context(), 1, s.Span(nil, nil))
	must(t, err)
	r := s.Read(t.Context(), chunks)
	defer r.Close()
	var b strings.Builder
	for range chunks {
		must(t, r.Next(func(r *Row) error {
			fmt.Fprintf(&b, "%X\t%X\n", r.Key, r.Value)
			return r.Err
		}))
	}
	return b.String()
}

// The fixture has locks of all kinds, whose primary keys are in other regions.
func TestDealtRegionsGiveTheRowsOfClients(t *testing.T) {
	const name = "single-levels"
	facts := fixtures.Facts(t, name)
	c, err := Open(t.Context(), dealt(t, name), Options{})
	must(t, err)
	var earlier *Snapshot
	state := map[string]string{}
	for _, at := range []uint64{facts.T1, facts.T3, facts.END} {
		s, err := c.At(t.Context(), mvcc.TS(at))
		must(t, err)
		all, want := s.Span(nil, nil), string(fixtures.ExpectAt(t, name, at))
		if got := rowsOf(t, s); got != want || s.Undecided([]Span{all}) != nil {
			t.Fatalf("at %d: %d bytes, want %d; %v", at, len(got), len(want),
				s.Undecided([]Span{all}))
		}
		_, tallies, err := s.Count(t.Context(), all)
		must(t, err)
		rows := int64(0)
		for _, n := range tallies {
			rows += n.Rows
		}
		if want := strings.Count(want, "\n"); rows != int64(want) {
			t.Errorf("at %d: counted %d rows, want %d", at, rows, want)
		}
		// The changes lead from the earlier rows to these.
		if earlier == nil {
			earlier = &Snapshot{Cluster: c, T: 1}
		}
		must(t, s.Changes(t.Context(), earlier, []Span{all}, true, func(was, now *Row) error {
			if was != nil && state[string(was.Key)] != string(was.Value) {
				t.Errorf("at %d: %X had another value", at, was.Key)
			}
			if now == nil {
				delete(state, string(was.Key))
			} else {
				state[string(now.Key)] = string(now.Value)
			}
			return nil
		}))
		var lines []string
		for key, value := range state {
			lines = append(lines, fmt.Sprintf("%X\t%X\n", key, value))
		}
		slices.Sort(lines)
		if strings.Join(lines, "") != want {
			t.Errorf("at %d: the changes lead to other rows", at)
		}
		earlier = s
	}
}

func TestHistoryDoesNotDependOnWhereRegionsAre(t *testing.T) {
	const name = "single-levels"
	facts := fixtures.Facts(t, name)
	w := Window{After: mvcc.TS(facts.T1), Until: mvcc.TS(facts.END), Locks: true}
	var got [2]*History
	for i, stores := range [][]rpc.Client{{openFixture(t, name)[0]}, dealt(t, name)} {
		s := snapshot(t, w.Until, stores...)
		h, err := s.History(t.Context(), []Span{s.Span(nil, nil)}, []int64{0}, w, 7, 20)
		must(t, err)
		versions := int64(0)
		must(t, s.Versions(t.Context(), []Span{s.Span(nil, nil)}, w, func(*Row) error {
			versions++
			return nil
		}))
		for _, b := range h.Buckets {
			versions -= b.Puts + b.Deletes
		}
		got[i] = h
		if versions != 0 || len(h.Largest) != 20 {
			t.Errorf("%d versions are not counted; %d transactions", versions, len(h.Largest))
		}
	}
	if diff := cmp.Diff(got[0], got[1]); diff != "" {
		t.Error(diff)
	}
}

// The first wrong delete, after one that was right.
func TestWave(t *testing.T) {
	h := History{Buckets: make([]Bucket, 9)}
	for i, n := range []int64{1, 0, 50, 100, 40, 0, 0, 3, 0} {
		h.Buckets[i] = Bucket{Writes: Writes{Deletes: n},
			FirstDelete: &FirstDelete{Commit: mvcc.TS(i)}}
	}
	if d := h.Wave(); d.Commit != 2 {
		t.Errorf("%+v", d)
	}
}

// The intact store lags, and gets the entries of a store with gaps, in many small batches.
func TestIntactReplicaCatchesUp(t *testing.T) {
	defer func(old int) { LogBudget = old }(LogBudget)
	LogBudget = 1
	const name, ahead, behind = "multi3-lost2", "/store0", "/store2"
	want := rowsOf(t, snapshot(t, mvcc.MaxTS, openFixture(t, name, ahead)[0]))
	if rowsOf(t, snapshot(t, mvcc.MaxTS, openFixture(t, name, behind)[0])) == want {
		t.Fatal("the store does not lag")
	}
	stores := openFixture(t, name, ahead, behind)
	s := snapshot(t, mvcc.MaxTS, stores[1], edited{stores[0], func(info *Info) {
		for i := range info.Replicas {
			info.Replicas[i].Gaps = "mend"
		}
	}})
	for _, k := range s.chunks(0, s.Span(nil, nil)) {
		if k.on.Dir() != behind {
			t.Errorf("%X is read from %s", []byte(k.Start), k.on.Dir())
		}
	}
	if flaws := s.Flaws(s.Span(nil, nil)); rowsOf(t, s) != want || len(flaws) > 0 {
		t.Errorf("other rows; flaws: %v", flaws)
	}
}

// scripted is a store with one letter for each row. Its value is the store's id. "(cf)" is damage
// from c up to f, and "!" makes the next value unreadable.
type scripted struct {
	described
	rows  string
	calls atomic.Int32
}

func (s *scripted) Ask(ctx context.Context, c rpc.Call) error {
	q, ok := c.Arg.(RowQuery)
	if !ok {
		return s.described.Ask(ctx, c)
	}
	s.calls.Add(1)
	out := NewEncoder(c.Out)
	for _, span := range q.Spans {
		for rest := []byte(s.rows); len(rest) > 0; rest = rest[1:] {
			r := Row{Value: fmt.Append(nil, s.info.StoreID)}
			switch rest[0] {
			case '(':
				if d := span.Within(Span{Start: mvcc.LockKey(rest[1:2]),
					End: mvcc.LockKey(rest[2:3])}); !d.Empty() {
					_ = out.writeRecord(kindDamage, &Row{Key: d.Start, Value: d.End})
				}
				rest = rest[3:]
				continue
			case '?':
				return errors.New("the disk is gone")
			case '!':
				r.Err, rest = errs.Corruptf("file", 0, "bad block"), rest[1:]
			}
			if r.Key = rest[:1]; span.Has(mvcc.LockKey(r.Key)) {
				_ = out.WriteRow(&r)
			}
		}
		_ = out.EndSpan()
	}
	return out.Flush()
}

func TestDamagedRowsComeFromTheNextReplica(t *testing.T) {
	for _, c := range []struct {
		stores []string // the best one first
		want   string
	}{
		{[]string{"abc", "abc"}, "a1 b1 c1"},
		{[]string{"a(be)ef", "abcdefg"}, "a1 b2 c2 d2 e1 f1 spare"},
		{[]string{"(cf)abd", "abce"}, "a1 b1 c2 e2 spare"}, // d1 is an old version
		{[]string{"a!bc(ce)e", "abcde"}, "a1 b2 c1 d2 e1 spare spare"},
		{[]string{"a!b!c", "a!bc", "abc"}, "a1 b3 c2 spare"},
		{[]string{"a(bd)d", "ab(cd)d", "abcd"}, "a1 b2 c3 d1 spare"},
		{[]string{"a!bc", "ac"}, "a1 b! c1"},
		{[]string{"a(bd)cd"}, "a1 c1 d1 unreadable"},
		{[]string{"a(bd)d", "ab?"}, "a1 the disk is gone spare"},
	} {
		var stores []rpc.Client
		for i, rows := range c.stores {
			stores = append(stores, &scripted{rows: rows, described: described{info: Info{
				StoreID: uint64(i + 1), Replicas: []Replica{{Region: region(7, "", "", 5)}}}}})
		}
		s := snapshot(t, mvcc.MaxTS, stores...)
		var got []string
		err := s.Rows(t.Context(), s.Span(nil, nil), 0, func(r *Row) error {
			if errs.Unreadable(r.Err) {
				r.Value = []byte("!")
			}
			got = append(got, string(bytes.Join([][]byte{r.Key, r.Value}, nil)))
			return nil
		})
		if err != nil {
			got = append(got, err.Error())
		}
		for _, f := range s.Flaws(s.Span(nil, nil)) {
			got = append(got, kindNames[f.Kind])
		}
		if text := strings.Join(got, " "); text != c.want {
			t.Errorf("%q: %s, want %s", c.stores, text, c.want)
		}
		for _, store := range stores {
			if n := store.(*scripted).calls.Load(); n > 1 {
				t.Errorf("%q: %d calls to one store", c.stores, n)
			}
		}
	}
}
