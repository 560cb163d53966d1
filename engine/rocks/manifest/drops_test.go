package manifest

import (
	"fmt"
	"testing"
	"time"
)

func TestSince(t *testing.T) {
	const at = 1000
	add := func(n, created uint64) *Edit {
		f := table(n, "a", "c", n, n)
		f.FileCreationTime, f.OldestAncesterTime = created, 1
		return &Edit{LogNumber: new(n), LastSequence: new(n), NewFiles: []NewFile{{6, f}}}
	}
	drop := func(n uint64) *Edit { return &Edit{DeletedFiles: []DeletedFile{{6, n}}} }
	replace := func(old, n, created uint64) *Edit {
		return &Edit{DeletedFiles: drop(old).DeletedFiles, NewFiles: add(n, created).NewFiles}
	}
	repair := drop(5)
	repair.LogNumber = new(uint64(9))
	for _, c := range []struct {
		name  string
		edits []*Edit
		want  string // drops, Seq, Complete
	}{
		{"no change", nil, "0 0 false"},
		{"a start after that time", []*Edit{add(6, at+1)}, "0 0 false"},
		{"a start before it", []*Edit{add(6, at-1), add(7, at+1)}, "0 6 true"},
		{"a drop after the last flush", []*Edit{add(6, at-1), drop(5)}, "1 6 true"},
		{"a later flush does not date it", []*Edit{add(6, at-1), drop(5), add(7, at)}, "1 6 true"},
		{"an earlier flush does", []*Edit{drop(5), add(6, at-1)}, "0 6 true"},
		{"a compaction does not", []*Edit{add(6, at-9), drop(5), replace(6, 7, at-1)}, "1 6 true"},
		{"a repair", []*Edit{add(6, at-1), repair}, "0 6 true"},
	} {
		s := NewState()
		for _, e := range c.edits {
			e.NextFileNumber = new(uint64(10))
		}
		if err := s.Apply(append([]*Edit{add(5, 1)}, c.edits...)...); err != nil {
			t.Fatal(err)
		}
		since := s.Since(0, time.Unix(at, 0))
		if got := fmt.Sprint(len(since.Drops), since.Seq, since.Complete); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
