package newer

import (
	"errors"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// Each case has a letter for each of three replicas, the best one first. a and b are values, u is
// the value a in an unapplied entry, ! is an unreadable value, and - means no version.
func TestJoinReplicas(t *testing.T) {
	newerTerm := cluster.Replica{Term: 7}
	for _, c := range []struct {
		best       cluster.Replica
		have, want string
	}{
		{have: "aaa", want: "a"},
		{have: "baa", want: "a"},
		{have: "ba-", want: "b"},
		{have: "!!a", want: "a"},
		{have: "!--", want: "!"},
		{have: "--u", want: "a"},
		{newerTerm, "u--", "a"},
		{newerTerm, "--a", "a"},
		{newerTerm, "--u", "-"}, // a deposed leader
		{cluster.Replica{Term: 7, Gaps: "an SST is damaged"}, "--u", "a"},
		{cluster.Replica{Term: 7, Stopped: "the entry is missing"}, "--u", "a"},
	} {
		var replicas []cluster.StoreReplica
		var streams []*newerStream
		for i, r := range []*cluster.Replica{&c.best, {}, {}} {
			s := &newerStream{on: new(cluster.Member)}
			replicas = append(replicas, cluster.StoreReplica{Replica: r, On: s.on})
			switch s.head.Value = []byte{c.have[i]}; c.have[i] {
			case '-':
				continue
			case '!':
				s.head.Err = errors.New("damaged")
			case 'u':
				s.head.Value, s.head.unapplied = []byte("a"), true
			}
			streams = append(streams, s)
		}
		got := "-"
		if v := joinReplicas(replicas, streams); v != nil {
			got = string(v.Value)
		}
		if got != c.want {
			t.Errorf("%s, with the best replica %+v: %s, want %s", c.have, c.best, got, c.want)
		}
	}
}
