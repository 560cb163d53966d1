// Package pdmembers compares etcd's list of PD's members with a deployment. It finds the
// differences that keep a member down, and decides how to cure them. It asks nobody.
package pdmembers

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// Disk says what the data directory of a node has.
type Disk int

// The states of a directory.
const (
	// Unseen was not read, and may be sound.
	Unseen Disk = iota
	// Gone cannot be reached, or was given up.
	Gone
	// InUse belongs to a member that runs.
	InUse
	// HasData belongs to a stopped member of this cluster.
	HasData
	Empty
	// Joining has only the file that PD writes when it has added itself to the list.
	Joining
	// HasNewPD has a PD that has begun another cluster.
	HasNewPD
)

// Facts is the input of Compare.
type Facts struct {
	// Nodes are the members of the deployment, and Members those of etcd.
	Nodes   deploy.Nodes
	Disks   map[deploy.Node]Disk
	Members []pdstate.EtcdMember
	// Serves: PD has a leader, which has sent Members.
	Serves bool
	// JoinsByItself: the deployment lets an empty node join, unless PD still lists it.
	JoinsByItself bool
	// HasMoved is that of the deployment.
	HasMoved func(peerURL string) bool
}

// Result has the differences, and their cure.
type Result struct {
	Problems []problem.Problem
	// NeedsRevival: the members that can start, and find each other, are no majority. One of them
	// must go on alone. Moved: it also needs its new address then.
	NeedsRevival, Moved bool
	// Otherwise the Sound nodes start. They remove the members with the ids Remove, and the nodes
	// Rejoin then join without data.
	Sound, Rejoin deploy.Nodes
	Remove        []uint64
}

// Compare returns the differences. Without Members, it finds none.
func Compare(f Facts) (r Result) {
	if len(f.Members) == 0 {
		return r
	}
	unmatched, votes := slices.Clone(f.Members), 0
	var moved []problem.Problem
	for _, n := range f.Nodes {
		var m pdstate.EtcdMember
		if i := indexOfMember(unmatched, n); i >= 0 {
			m = unmatched[i]
			unmatched = slices.Delete(unmatched, i, i+1)
		}
		p, disk := f.judge(n, m), f.Disks[n]
		if p != nil {
			r.Problems = append(r.Problems, p)
		}
		switch {
		case p != nil && p.Severity() == problem.Error:
			r.Rejoin = append(r.Rejoin, n)
			if m.ID != 0 {
				r.Remove = append(r.Remove, m.ID)
			}
			if _, hasMoved := p.(*problem.PDMoved); hasMoved {
				moved = append(moved, p)
			}
		case disk == HasData || disk == InUse:
			r.Sound, votes = append(r.Sound, n), votes+1
		case disk == Unseen && m.ID != 0:
			votes++
		}
	}
	if !f.Serves && 2*votes <= len(f.Members) {
		return f.planRevival(moved, unmatched)
	}
	f.addUnjoined(&r, unmatched)
	return r
}

// indexOfMember finds the member of a node by its directory, or else by its address or its name.
func indexOfMember(members []pdstate.EtcdMember, n deploy.Node) int {
	hasItsDir := func(m pdstate.EtcdMember) bool { return m.Dir == n.Data.String() }
	if i := slices.IndexFunc(members, hasItsDir); i >= 0 {
		return i
	}
	return slices.IndexFunc(members, func(m pdstate.EtcdMember) bool {
		return m.Dir == "" && (m.Name == n.Name || compareAddresses(m, n) == same)
	})
}

// judge returns the problem of a node; nil if it has none. m is zero if etcd does not list the
// node. The rules for a node without data are those of tikv/pd server/join/join.go.
func (f Facts) judge(n deploy.Node, m pdstate.EtcdMember) problem.Problem {
	p, isListed := describe(m), m.ID != 0
	p.Node, p.DeployedURL = n.ID(), n.PeerURL
	switch disk := f.Disks[n]; {
	case disk == Unseen || disk == Gone || disk == InUse:
		return nil
	case disk == HasData && !isListed:
		return &problem.PDRemoved{PDMember: p}
	case disk == HasData:
		return f.judgeAddress(n, m, p)
	case isListed && m.Name == "" && disk == Joining: // it goes on with its join
		return nil
	case isListed && m.Name == "":
		return &problem.PDUnjoined{PDMember: p}
	case !isListed && disk == Empty && (f.JoinsByItself || n.New):
		return nil
	}
	return &problem.PDEmptied{PDMember: p}
}

// judgeAddress is judge for a member that has its data.
func (f Facts) judgeAddress(n deploy.Node, m pdstate.EtcdMember,
	p problem.PDMember) problem.Problem {
	switch match := compareAddresses(m, n); {
	case slices.ContainsFunc(m.PeerURLs, f.HasMoved):
	case match == same:
		return nil
	case len(f.Members) == 1 && len(f.Nodes) == 1: // no other member looks for it, or will join
		return nil
	case match == otherName:
		p.MayStart = true
	}
	return &problem.PDMoved{PDMember: p}
}

// planRevival returns the result for a PD without a majority. The revival removes all other members
// itself, so only two causes are worth a problem.
func (f Facts) planRevival(moved []problem.Problem, unmatched []pdstate.EtcdMember) Result {
	r := Result{Problems: moved, NeedsRevival: true, Moved: len(moved) > 0}
	if r.Moved { // the unmatched members may be nodes that have moved, too
		return r
	}
	for _, m := range unmatched {
		r.Problems = append(r.Problems, &problem.PDUnlisted{PDMember: describe(m)})
	}
	return r
}

// addUnjoined adds the members without a node that have never started. They keep any other member
// from joining, which is an error as soon as one has to.
func (f Facts) addUnjoined(r *Result, unmatched []pdstate.EtcdMember) {
	isEmpty := func(n deploy.Node) bool { return f.Disks[n] == Empty }
	oneMustJoin := len(r.Rejoin) > 0 || slices.ContainsFunc(f.Nodes, isEmpty)
	for _, m := range unmatched {
		if m.Name != "" {
			continue
		}
		p := &problem.PDUnjoined{PDMember: describe(m)}
		p.MayStart = !oneMustJoin
		r.Problems = append(r.Problems, p)
		if oneMustJoin {
			r.Remove = append(r.Remove, m.ID)
		}
	}
}

func describe(m pdstate.EtcdMember) problem.PDMember {
	return problem.PDMember{ID: m.ID, PeerURL: strings.Join(m.PeerURLs, ",")}
}

// match says how well two peer URLs fit, the best first.
type match int

const (
	same match = iota
	// otherName: the ports are equal, and the hosts may be two names of one machine.
	otherName
	different
)

// compareAddresses compares the peer URLs of a member with that of a node.
func compareAddresses(m pdstate.EtcdMember, n deploy.Node) match {
	best := different
	for _, known := range m.PeerURLs {
		best = min(best, compareURLs(known, n.PeerURL))
	}
	return best
}

func compareURLs(known, deployed string) match {
	a, errA := url.Parse(known)
	b, errB := url.Parse(deployed)
	if errA != nil || errB != nil {
		return otherName
	}
	hostA, hostB := strings.ToLower(a.Hostname()), strings.ToLower(b.Hostname())
	ipA, errA := netip.ParseAddr(hostA)
	ipB, errB := netip.ParseAddr(hostB)
	areIPs := errA == nil && errB == nil
	switch {
	// After TLS was switched on or off, the members still call each other with the old scheme.
	case a.Scheme != b.Scheme || a.Port() != b.Port() || areIPs && ipA != ipB:
		return different
	// One name may lack the domain of the other.
	case areIPs || strings.HasPrefix(hostA+".", hostB+".") || strings.HasPrefix(hostB, hostA+"."):
		return same
	}
	return otherName
}
