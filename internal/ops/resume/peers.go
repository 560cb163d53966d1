package resume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// A peer that the repair has destroyed on its store is still a member of its raft group. This file
// asks PD to remove such peers, and polls until PD no longer lists them.

// resendRemovalsAfter is the time after which the requests are repeated. PD refuses a removal while
// it works on the region, and forgets it when it restarts.
const resendRemovalsAfter = 30 * time.Second

// removePeersUntilGone returns the condition that PD lists none of step.Peers. Its check also sends
// the requests: step.Requests[i] asks PD to remove step.Peers[i].
func (r *run) removePeersUntilGone(step restart.Step) waitCondition {
	removal := &peerRemoval{run: r, step: step, gone: make([]bool, len(step.Peers))}
	return waitCondition{what: "waiting until PD has removed the destroyed peers", unit: "regions",
		stall: replicaStall, check: removal.poll, explain: removal.explain}
}

// peerRemoval is the state that lasts from one poll to the next.
type peerRemoval struct {
	run         *run
	step        restart.Step
	gone        []bool // for each of step.Peers
	lastSent    time.Time
	remaining   regionSample // the regions in which the last poll has found a destroyed peer
	lastRefusal string       // a sentence for explain
}

// poll counts the destroyed peers that PD still lists, and requests their removal if that is due.
func (p *peerRemoval) poll(ctx context.Context) (int, error) {
	requestsDue := p.run.Now().Sub(p.lastSent) >= resendRemovalsAfter
	if requestsDue {
		if err := p.run.checkCluster(ctx); err != nil {
			return 0, err
		}
	}
	p.remaining = regionSample{}
	for i, peer := range p.step.Peers {
		if err := p.updateGone(ctx, i); err != nil {
			return 0, err
		}
		if p.gone[i] {
			continue
		}
		p.remaining.add(peer.Region)
		if requestsDue {
			if err := p.requestRemoval(ctx, i); err != nil {
				return 0, err
			}
		}
	}
	if requestsDue {
		p.lastSent = p.run.Now()
	}
	return p.remaining.count, nil
}

// updateGone asks PD whether step.Peers[i] is gone by now. It compares peer ids, because PD may put
// a new peer on the same store.
func (p *peerRemoval) updateGone(ctx context.Context, i int) error {
	if p.gone[i] {
		return nil
	}
	destroyed := &p.step.Peers[i]
	region, err := p.run.pd.Region(ctx, destroyed.Region)
	if err != nil {
		return err
	}
	// A region has at most one peer on a store.
	at := slices.IndexFunc(region.Peers,
		func(listed pdclient.Peer) bool { return listed.Store == destroyed.Store })
	if at >= 0 && destroyed.Peer == 0 { // the store has lost its record, and with it the id
		destroyed.Peer = region.Peers[at].ID
	}
	p.gone[i] = at < 0 || region.Peers[at].ID != destroyed.Peer
	return nil
}

// requestRemoval asks PD to remove step.Peers[i]. A refusal is no error.
func (p *peerRemoval) requestRemoval(ctx context.Context, i int) error {
	_, err := p.run.pd.Send(ctx, p.step.Requests[i])
	if refusal := new(pdclient.Refusal); errors.As(err, &refusal) {
		p.lastRefusal = " PD's last refusal: " + refusal.Text + "."
		return nil
	}
	return err
}

func (p *peerRemoval) explain() string {
	return fmt.Sprintf("a destroyed peer is left in %s.%s Check that all stores run, and "+
		"search the log of PD for these regions", p.remaining, p.lastRefusal)
}
