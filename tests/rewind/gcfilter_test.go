package rewind_test

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// gcEntries reads lines like "a 20 P start=18 v=0A", "a 20 tombstone" or "a 20 blob".
func gcEntries(t *testing.T, text string) []GCEntry {
	t.Helper()
	var out []GCEntry
	for line := range strings.Lines(text) {
		var key, what, value string
		var w mvcc.Write
		e := GCEntry{Kind: mvcc.KindPut}
		n, _ := fmt.Sscanf(line, "%s %d %s start=%d v=%s", &key, &e.CommitTS, &what, &w.StartTS,
			&value)
		switch e.Key = mvcc.LockKey([]byte(key)); {
		case what == "tombstone":
			e.Kind = mvcc.KindDelete
		case what == "blob":
			e.Kind = mvcc.KindBlobIndex
		case n < 4:
			t.Fatalf("bad line %q", line)
		default:
			var err error
			if w.ShortValue, err = hex.DecodeString(value); err != nil {
				t.Fatal(err)
			}
			w.Type, w.HasShortValue = what[0], value != ""
			e.Value = w.Append(nil)
		}
		out = append(out, e)
	}
	return out
}

func gcText(t *testing.T, r GCResult) string {
	t.Helper()
	user := func(key []byte) string {
		u, err := mvcc.UserKey(key)
		if err != nil {
			t.Fatal(err)
		}
		return string(u)
	}
	var s strings.Builder
	for _, e := range r.Kept {
		fmt.Fprintf(&s, "%s %s ", user(e.Key), e.CommitTS)
		switch e.Kind {
		case mvcc.KindDelete:
			s.WriteString("tombstone\n")
		case mvcc.KindBlobIndex:
			s.WriteString("blob\n")
		default:
			w, err := mvcc.ParseWrite(e.Value)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&s, "%c start=%s", w.Type, w.StartTS)
			if w.HasShortValue {
				fmt.Fprintf(&s, " v=%X", w.ShortValue)
			}
			s.WriteByte('\n')
		}
	}
	for _, d := range r.DefaultRows {
		fmt.Fprintf(&s, "default row %s %s goes\n", user(d.Key), d.StartTS)
	}
	for _, k := range r.WorkerKeys {
		fmt.Fprintf(&s, "worker: %s\n", user(k))
	}
	return s.String()
}

func TestGCFilter(t *testing.T) {
	for _, c := range []struct {
		name       string
		safePoint  mvcc.TS
		bottommost bool
		in, want   string
	}{
		{"above the safe point nothing changes", 5, true,
			"a 30 R start=30\na 20 P start=18\na 10 P start=8",
			"a 30 R start=30\na 20 P start=18\na 10 P start=8\n"},
		{"down to the first Put; older ones go without a tombstone, long values with their rows",
			25, false,
			"a 30 P start=28\na 20 P start=18 v=0A\na 10 P start=8\na 5 P start=4 v=0B\nb 3 P start=2",
			"a 30 P start=28\na 20 P start=18 v=0A\nb 3 P start=2\ndefault row a 8 goes\n"},
		{"Rollback and Lock above the first Put leave tombstones", 50, false,
			"a 40 R start=40\na 30 L start=28\na 20 P start=18 v=0A\na 10 L start=9",
			"a 40 tombstone\na 30 tombstone\na 20 P start=18 v=0A\n"},
		{"... but not at the bottom", 50, true,
			"a 40 R start=40\na 30 L start=28\na 20 P start=18 v=0A",
			"a 20 P start=18 v=0A\n"},
		{"a Delete at the bottom, alone: the worker takes the key", 50, true,
			"a 40 D start=38\nb 40 D start=38\nb 30 P start=28 v=0A\nc 40 D start=38",
			"a 40 D start=38\nb 40 D start=38\nc 40 D start=38\nworker: a\nworker: c\n"},
		{"a Delete above the bottom is kept", 50, false,
			"a 40 D start=38\na 30 P start=28",
			"a 40 D start=38\ndefault row a 28 goes\n"},
		{"a tombstone hides the version that it deletes", 50, false,
			"a 40 tombstone\na 40 P start=38 v=0A\na 30 P start=28 v=0B",
			"a 40 tombstone\na 30 P start=28 v=0B\n"},
		{"at the bottom the tombstone itself goes", 50, true,
			"a 40 tombstone\na 40 P start=38 v=0A\na 30 P start=28 v=0B",
			"a 30 P start=28 v=0B\n"},
		{"of two entries with the same key and timestamp the newer counts", 50, true,
			"a 40 P start=38 v=0A\na 40 P start=38 v=0B",
			"a 40 P start=38 v=0A\n"},
		{"a blob index is kept without looking at it", 50, true,
			"a 40 blob\na 30 P start=28 v=0A\na 20 blob\na 10 P start=8 v=0B",
			"a 40 blob\na 30 P start=28 v=0A\na 20 blob\n"},
	} {
		r, err := GCFilter(gcEntries(t, c.in), c.safePoint, c.bottommost)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if d := cmp.Diff(c.want, gcText(t, r)); d != "" {
			t.Errorf("%s:\n%s", c.name, d)
		}
	}
	empty := GCEntry{Key: mvcc.LockKey([]byte("a")), CommitTS: 1, Kind: mvcc.KindPut}
	if _, err := GCFilter([]GCEntry{empty}, 5, true); err == nil {
		t.Error("an empty write record is accepted")
	}
}

// Why a rewind must remove versions above T physically. The row 10 was visible at T = 15; the
// version at 20 was "removed" by a tombstone in a newer file. Later the safe point passes 20, and
// TiKV compacts the older file without the newer one: the filter takes the hidden Put for the
// newest version and drops the one that everybody reads.
func TestGCFilterAndHiddenVersions(t *testing.T) {
	older := gcEntries(t, "a 20 P start=18 v=0B\na 10 P start=8 v=0A")
	newer := gcEntries(t, "a 20 tombstone")
	after, err := GCFilter(older, 100, false)
	if err != nil {
		t.Fatal(err)
	}
	rest, err := GCFilter(append(newer, after.Kept...), 100, true)
	if err != nil {
		t.Fatal(err)
	}
	if got := gcText(t, rest); got != "" {
		t.Errorf("the row survived: %s", got)
	}
	physically := gcEntries(t, "a 10 P start=8 v=0A")
	kept, err := GCFilter(physically, 100, true)
	if err != nil {
		t.Fatal(err)
	}
	if got := gcText(t, kept); got != "a 10 P start=8 v=0A\n" {
		t.Errorf("after a physical removal: %s", got)
	}
}

// Every compaction of a whole history keeps what a read at or above the safe point sees.
func TestGCFilterKeepsReads(t *testing.T) {
	key, n := mvcc.LockKey([]byte("k")), 0
	var build func(commit mvcc.TS, newestFirst []GCEntry)
	build = func(commit mvcc.TS, vs []GCEntry) {
		if commit > 4 {
			for safePoint := mvcc.TS(0); safePoint <= 5; safePoint++ {
				n++
				checkGC(t, vs, safePoint)
			}
			return
		}
		build(commit+1, vs)
		for _, typ := range []byte("PDLR") {
			v := GCEntry{Key: key, CommitTS: commit, Kind: mvcc.KindPut,
				Value: mvcc.Write{Type: typ, StartTS: commit - 1}.Append(nil)}
			build(commit+1, append([]GCEntry{v}, vs...))
		}
	}
	build(1, nil)
	if n < 3000 {
		t.Errorf("only %d compactions", n)
	}
}

func checkGC(t *testing.T, vs []GCEntry, safePoint mvcc.TS) {
	t.Helper()
	// seen returns the commit_ts of the version that a read at ts returns, 0 if there is no row.
	seen := func(vs []GCEntry, ts mvcc.TS) mvcc.TS {
		i := -1
		_, commit, visible, err := mvcc.Visible(ts, func() (mvcc.TS, []byte, bool) {
			for i++; i < len(vs); i++ {
				if vs[i].Kind == mvcc.KindPut {
					return vs[i].CommitTS, vs[i].Value, true
				}
			}
			return 0, nil, false
		})
		if err != nil {
			t.Fatal(err)
		}
		if !visible {
			return 0
		}
		return commit
	}
	for _, bottommost := range []bool{false, true} {
		r, err := GCFilter(vs, safePoint, bottommost)
		if err != nil {
			t.Fatal(err)
		}
		for ts := safePoint; ts <= 5; ts++ {
			if got, want := seen(r.Kept, ts), seen(vs, ts); got != want {
				t.Fatalf("%+v\nsafe point %s, read at %s: after %s, before %s", vs, safePoint, ts,
					got, want)
			}
		}
	}
}
