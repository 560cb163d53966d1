package cluster

import (
	"errors"
	"testing"
)

// Each case has a letter for each of three replicas, the best one first. a and b are values, u is
// the value a in an unapplied entry, ! is an unreadable value, and - means no version.
func TestJoinReplicas(t *testing.T) {
	newerTerm := Replica{Term: 7}
	for _, c := range []struct {
		best       Replica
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
		{Replica{Term: 7, Gaps: "an SST is damaged"}, "--u", "a"},
		{Replica{Term: 7, Stopped: "the entry is missing"}, "--u", "a"},
	} {
		var replicas []storeReplica
		var streams []*newerStream
		for i, r := range []*Replica{&c.best, {}, {}} {
			s := &newerStream{on: new(Member)}
			replicas = append(replicas, storeReplica{r, s.on})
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
