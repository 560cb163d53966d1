package newer

import (
	"errors"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// Each case has a letter for each of three replicas, the best one first. a and b are values, in
// upper case on an outvoted replica. u is the value a in an unapplied entry, < the value b with a
// start_ts after its commit, ! an unreadable value, and - no version. ? marks a disputed result.
func TestJoin(t *testing.T) {
	newerTerm := cluster.Replica{Term: 7}
	for _, c := range []struct {
		best         cluster.Replica
		have, want   string
		disputesLone bool
	}{
		{have: "aaa", want: "a"},
		{have: "baa", want: "b?"},
		{have: "aab", want: "a?"},
		{have: "Baa", want: "a"},
		{have: "BBa", want: "a"},
		{have: "Bab", want: "a?"},
		{have: "BBB", want: "b"},
		{have: "BAA", want: "b?"},
		{have: "B--", want: "b?"},
		{have: "!BB", want: "b?"},
		{have: "<a-", want: "a"},
		{have: "!!a", want: "a"},
		{have: "!--", want: "!"},
		{have: "--u", want: "a"},
		{have: "a--", want: "a?", disputesLone: true},
		{have: "aa-", want: "a", disputesLone: true},
		{cluster.Replica{Index: 1}, "a--", "a", true}, // the others lag
		{newerTerm, "u--", "a", false},
		{newerTerm, "--a", "a", false},
		{newerTerm, "--u", "-", false}, // a deposed leader
		{cluster.Replica{Term: 7, Gaps: "an SST is damaged"}, "--u", "a", false},
		{cluster.Replica{Term: 7, Stopped: "the entry is missing"}, "--u", "a", false},
	} {
		o := Options{DisputesLone: c.disputesLone}
		o.Vote.Outvoted = map[uint64][]keyrange.Span{}
		var replicas []cluster.StoreReplica
		var streams []*newerStream
		for i, r := range []*cluster.Replica{&c.best, {}, {}} {
			s := &newerStream{on: &cluster.Member{Info: &cluster.Info{StoreID: uint64(i)}}}
			replicas = append(replicas, cluster.StoreReplica{Replica: r, On: s.on})
			v := &s.head
			v.CommitTS, v.RecordSize, v.Value = 9, 1, []byte(strings.ToLower(c.have[i:i+1]))
			switch c.have[i] {
			case '-':
				continue
			case '!':
				v.Err = errors.New("damaged")
			case '<':
				v.Value, v.StartTS = []byte("b"), 10
			case 'u':
				v.Value, v.unapplied = []byte("a"), true
			case 'A', 'B':
				o.Vote.Outvoted[uint64(i)] = []keyrange.Span{{}}
			}
			streams = append(streams, s)
		}
		got := "-"
		if v := o.join([]byte("row"), replicas, streams); v != nil {
			got = string(v.Value)
			if v.Err == ErrDisputed {
				got += "?"
			}
		}
		if got != c.want {
			t.Errorf("%s, with the best replica %+v: %s, want %s", c.have, c.best, got, c.want)
		}
	}
}
