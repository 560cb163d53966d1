package replicastate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// CompareEpoch orders epochs by version, then conf_ver.
func CompareEpoch(a, b raftstate.Epoch) int {
	return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.ConfVer, b.ConfVer))
}

// Quorum tells whether have is true for a majority of the voters. In a joint configuration, it
// needs a majority of both configurations.
func Quorum(r *raftstate.Region, have func(raftstate.Peer) bool) bool {
	all, here := countVoters(r, have)
	return 2*here[incoming] > all[incoming] && 2*here[outgoing] > all[outgoing]
}

// These index the results of countVoters. Outside of a joint configuration, both counts are equal.
const (
	incoming = iota
	outgoing
)

// countVoters counts the voters of the incoming and of the outgoing configuration: all, and those
// for which have is true.
func countVoters(r *raftstate.Region, have func(raftstate.Peer) bool) (all, here [2]int) {
	for _, p := range r.Peers {
		h := Btoi(have(p))
		if p.Role == raftstate.Voter || p.Role == raftstate.IncomingVoter {
			all[incoming]++
			here[incoming] += h
		}
		if p.Role == raftstate.Voter || p.Role == raftstate.DemotingVoter {
			all[outgoing]++
			here[outgoing] += h
		}
	}
	return all, here
}

// Lacks returns which majority is missing and on which stores; "" if there is a quorum.
func Lacks(r *raftstate.Region, have func(raftstate.Peer) bool) string {
	all, here := countVoters(r, have)
	for i, of := range []string{incoming: "", outgoing: " of the outgoing configuration"} {
		if 2*here[i] <= all[i] {
			var gone []uint64
			for _, p := range r.Peers {
				if p.Role != raftstate.Learner && !have(p) {
					gone = append(gone, p.StoreID)
				}
			}
			slices.Sort(gone)
			return fmt.Sprintf("%d of %d voters%s can vote, those on %s cannot", here[i], all[i],
				of, humanize.Stores(gone))
		}
	}
	return ""
}

// Btoi returns 1 for true.
func Btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
