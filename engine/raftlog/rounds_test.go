package raftlog

import (
	"fmt"
	"math/rand"
	"reflect"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Files of several rounds give the same engine, history and error with any number of threads.
func TestOpenWithThreads(t *testing.T) {
	rng := rand.New(rand.NewSource(int64(fixtures.Seed(t))))
	d, m := newDir(), newModel()
	var list []*batchBuilder
	for _, q := range []Queue{Rewrite, Append} {
		list = nil
		for range 3 * roundSize / 300 {
			list = append(list, nb())
			m.random(rng, q, list[len(list)-1])
		}
		d.write(FileName(q, 1), batches(2, 1, list...))
	}
	open := func(o Options) []any {
		e, rep, err := Open(memfs.New(d.fs), "/re", o)
		if err != nil {
			return []any{err.Error()}
		}
		if e.past == nil {
			return []any{dump(t, e), rep}
		}
		return []any{dump(t, e), rep, e.past.open, e.past.closed, e.past.lineage}
	}
	same := func(what string, o Options, parts int) {
		want := open(o)
		for _, o.Threads = range []int{2, 32} {
			if got := open(o); len(got) != parts || !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %d threads: %.300s", what, o.Threads, fmt.Sprint(got))
			}
		}
	}
	same("intact", Options{History: 1 << 30}, 5)
	same("little memory", Options{History: 1000}, 2)
	list = slices.Insert(list, 100, nb().log(9999, 1, 2, 6), nb().log(9999, 4, 5, 6))
	d.write(FileName(Append, 1), batches(2, 1, list...))
	same("a hole", Options{History: 1 << 30}, 1)
	same("a salvaged hole", Options{History: 1 << 30, Salvage: true}, 5)
}
