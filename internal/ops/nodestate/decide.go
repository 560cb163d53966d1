package nodestate

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// The evidence of the nodes that are gone.
const (
	NoAnswer = "no answer"
	NoData   = "no data"
	NoMount  = "cannot be mounted"
)

// Decide returns the state of each node. The first rule that names a node decides.
func Decide(f Facts) Statuses {
	d := decision{Facts: f}
	d.set(f.Operator.Without, Excluded, "--without")
	d.set(f.Operator.FailedStores, Failed, "--failed-stores")
	d.setOutsideHold()
	d.setLostAtLastRepair()
	d.setFailedByID()
	d.setUnused()
	d.set(f.Nodes.Where(d.isOnLostHost), OnLostHost, "the stores of the host are lost")
	d.setBySight()
	for i, v := range d.verdicts {
		d.verdicts[i].Living = d.findLife(v)
	}
	return d.verdicts
}

// decision is one call of Decide.
type decision struct {
	Facts
	verdicts Statuses
}

// undecided returns the nodes that no rule has named so far.
func (d *decision) undecided() deploy.Nodes {
	return d.Nodes.Where(func(n deploy.Node) bool { return d.verdicts.Of(n).State == Usable })
}

// set gives a state to those of nodes that have none yet.
func (d *decision) set(nodes deploy.Nodes, s State, evidence string) {
	for _, n := range d.undecided().Among(nodes) {
		d.verdicts = append(d.verdicts, Status{Node: n, State: s, Evidence: evidence})
	}
}

// setOutsideHold leaves out the same nodes as the command that has begun the hold. But an operator
// who names only such nodes wants to work on them.
func (d *decision) setOutsideHold() {
	outside, named := d.OutsideHold, d.Operator.Named
	if len(named.Without(outside)) == 0 {
		outside = outside.Without(named)
	}
	d.set(outside, OutsideRepair, "not part of the repair")
}

// setLostAtLastRepair leaves out the nodes that the last repair has given up, unless the arguments
// name them.
func (d *decision) setLostAtLastRepair() {
	last := d.Last
	lost := LostAt(last.LastRepair, d.Nodes).Without(d.Operator.Named).Where(d.isStillLost)
	switch {
	case !last.Undone:
		d.set(lost, Lost, "lost at "+last.ID)
	case last.BindsIfUndone:
		d.set(lost, OutsideRepair,
			"no part of "+last.ID+". It is undone, so they do not count as lost")
	}
}

// isStillLost is false if a new server has taken the place of one that the last repair has given
// up. That can happen once TiKV has run again.
func (d *decision) isStillLost(n deploy.Node) bool {
	sight, wasSeen := d.Seen[n]
	// Nobody looks at a client, such as TiDB. To assume that it is absent would keep it lost for
	// ever. And once TiKV has run, any node may have a new server.
	mayBeNew := d.Last.Started || d.Last.Discarded
	assumedAbsent := !wasSeen && !mayBeNew && (n.Role == deploy.TiKV || n.Role == deploy.PD)
	switch {
	case d.Last.InPlace || assumedAbsent || d.hasLostStore(n):
		return true
	case n.Role == deploy.TiKV && (!wasSeen || d.isReplaced(n)),
		n.Role == deploy.PD && d.IsOver() && d.isMember(n):
		return false
	case sight.Empty:
		return true
	case transport.Unreachable(sight.Err): // a broken link may hide a new server
		return !sight.HasAnswered
	case d.Last.Discarded: // the note may be out of date, so it excludes no node that has data
		return false
	case n.Role == deploy.TiKV: // a later store has a higher id than all in the repair's plan
		return !sight.Runs && sight.Store <= d.Last.Highest
	case n.Role == deploy.PD && d.isMember(n), n.Role != deploy.PD && d.hasNewStoreOn(n.Host):
		return false
	}
	return d.Last.BindsIfReturned
}

// setUnused leaves out two kinds of nodes that the deployment lists, but that have no replicas:
//   - A node that a scale-out has added (New), if its directory is still empty.
//   - A store that a scale-in removes (Offline), if PD already has it as a tombstone. Until then
//     the store may have replicas, so it stays.
func (d *decision) setUnused() {
	if !d.Operator.EntireCluster {
		return
	}
	d.set(d.Nodes.Where(func(n deploy.Node) bool { return n.New && d.Seen[n].State() == Empty }),
		Unused, "a scale-out has not started them yet")
	d.set(d.Nodes.Of(deploy.TiKV).Where(d.isScaledIn), Unused,
		"scaled in: PD has them as tombstones")
}

func (d *decision) isScaledIn(n deploy.Node) bool {
	var newest pdstate.Store // of those that have had its address
	for _, s := range d.PD.Stores {
		if s.Address == n.Advertised && s.ID > newest.ID {
			newest = s
		}
	}
	return n.Offline && newest.State == pdstate.StoreTombstone
}

// isOnLostHost tells whether a member of PD or a client is lost with its entire host, and not just
// with one disk. A node that the arguments name never is.
func (d *decision) isOnLostHost(n deploy.Node) bool {
	if n.Role == deploy.TiKV || slices.Contains(d.Operator.Named, n) {
		return false
	}
	hostWasTried := false
	for other, sight := range d.Seen {
		if other.Host != n.Host {
			continue
		}
		if !transport.Unreachable(sight.Err) || sight.HasAnswered {
			return false
		}
		hostWasTried = true
	}
	if slices.Contains(d.Operator.FailedHosts, n.Host) { // the operator says so
		return true
	}
	lostStores := d.verdicts.In(Failed, OutsideRepair, Lost, Unused).Of(deploy.TiKV)
	return hostWasTried && len(lostStores.Named(n.Host)) > 0
}

// setBySight decides for the nodes that nobody has left out.
func (d *decision) setBySight() {
	seenAs := func(s State) deploy.Nodes {
		return d.undecided().Where(func(n deploy.Node) bool { return d.Seen[n].State() == s })
	}
	silent := seenAs(Silent)
	// A client on the host of a silent server needs no look of its own.
	d.set(append(silent, d.Nodes.Of(deploy.Clients...).Where(func(n deploy.Node) bool {
		return len(silent.Named(n.Host)) > 0
	})...), Silent, NoAnswer)
	d.set(seenAs(Unmountable), Unmountable, NoMount)
	d.set(seenAs(Empty), Empty, NoData)
	for _, n := range seenAs(Blocked) {
		d.set(deploy.Nodes{n}, Blocked, errs.Reason(d.Seen[n].Err))
	}
}
