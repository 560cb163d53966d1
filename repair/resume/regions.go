package resume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// fresh refuses if PD remembers regions that are newer than the repaired ones. PD would reject the
// repaired ones.
func (r *run) fresh(ctx context.Context, p *plan.Plan) error {
	repaired := sortRepaired(p)
	known, stale := 0, 0
	for x, err := range r.pd.Regions(ctx, "") {
		if err != nil {
			return err
		}
		if known++; repaired.rejectedBy(x) {
			stale++
		}
	}
	if stale == 0 {
		return nil
	}
	return &base.Error{Class: base.ErrProblems, Op: "resume", Path: r.pd.URL(),
		Reason: fmt.Sprintf("PD remembers newer states of %s of %d, and would reject the "+
			"repaired ones", text.Plural(stale, "region", "regions"), known),
		Next: "stop all PD members, run on each: tikv-repair clean PD-DIR. Then start PD, and " +
			"run the same command again"}
}

// repaired are the regions that a plan leaves, in the order of their keys. Two of them overlap only
// if they are the same.
type repaired []*raftstate.Region

func sortRepaired(p *plan.Plan) (out repaired) {
	for i := range p.Regions {
		if n := &p.Regions[i].New; n.ID != 0 {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b *raftstate.Region) int {
		return slices.Compare(a.StartKey, b.StartKey)
	})
	return out
}

// rejectedBy tells whether PD, which remembers x, would reject one of the regions (tikv/pd
// release-8.5 pkg/core/region.go PreCheckPutRegion: an overlapping region with a higher version, or
// the same region with a higher epoch).
func (all repaired) rejectedBy(x api.Region) bool {
	start, end := strings.ToUpper(x.Start), strings.ToUpper(x.End)
	for _, n := range all[sort.Search(len(all), func(i int) bool {
		return len(all[i].EndKey) == 0 || all[i].EndKey.String() > start
	}):] {
		if end != "" && end <= n.StartKey.String() {
			break
		}
		if x.Epoch.Version > n.Epoch.Version || x.ID == n.ID && x.Epoch.ConfVer > n.Epoch.ConfVer {
			return true
		}
	}
	return false
}

// leaders waits until regions with a leader cover all keys. No number of regions can decide this:
// TiKV finishes splits and merges by itself.
func (r *run) leaders() waiting {
	var stores []api.Store
	var from string     // all keys before it have a leader; so a poll reads one page, as a rule
	var next api.Region // the first region at from or after it; without an id if PD knows none
	return waiting{what: "waiting for the leaders of all regions", unit: "regions",
		total: r.m.Regions,
		check: func(ctx context.Context) (left int, err error) {
			if stores, err = r.pd.Stores(ctx); err != nil {
				return 0, err
			}
			next = api.Region{}
			for x, err := range r.pd.Regions(ctx, from) {
				if err != nil {
					return 0, err
				}
				if x.Start > from || x.Leader.Store == 0 {
					next = x
					break
				}
				if from = x.End; from == "" {
					return 0, nil
				}
			}
			left = r.m.Regions
			for _, s := range stores {
				left -= s.Leaders
			}
			return max(left, 1), nil
		},
		explain: func() string {
			gap := fmt.Sprintf("no leader has reported the keys from %s to %s",
				cmp.Or(from, "the start"), cmp.Or(next.Start, "the end"))
			if next.ID != 0 && next.Start <= from {
				gap = fmt.Sprintf("region %d has no leader", next.ID)
			}
			return gap + ". " + cmp.Or(r.silent(stores), "All stores run: search the logs of TiKV "+
				"for errors, and the log of PD for \"region is stale\"")
		}}
}

// replicaStall is how long PD may make no progress with replicas. The cluster serves meanwhile.
const replicaStall = 10 * time.Minute

// some counts regions, and keeps the ids of the first ones.
type some struct {
	n   int
	ids []uint64
}

func (s *some) add(id uint64) {
	if s.n++; s.n <= 5 {
		s.ids = append(s.ids, id)
	}
}

func (s some) String() string {
	if more := s.n - len(s.ids); more > 0 {
		return fmt.Sprintf("%s and %d more", text.Regions(s.ids), more)
	}
	return text.Regions(s.ids)
}

// replicas waits until all regions have their voters. With pending it also waits for replicas that
// lag: PD lists a destroyed one among them.
func (r *run) replicas(pending bool) waiting {
	var stores []api.Store
	var short, lagging some
	return waiting{what: "waiting for all replicas", unit: "regions", total: r.m.Regions,
		stall: replicaStall,
		check: func(ctx context.Context) (left int, err error) {
			if stores, err = r.pd.Stores(ctx); err != nil {
				return 0, err
			}
			short, lagging, err = r.incomplete(ctx)
			if !pending {
				lagging = some{}
			}
			return short.n + lagging.n, err
		},
		explain: func() string {
			var out string
			if short.n > 0 {
				out += fmt.Sprintf("a voter is missing in %s. ", short)
			}
			if lagging.n > 0 {
				out += fmt.Sprintf("a replica lags in %s. ", lagging)
			}
			return out + cmp.Or(r.silent(stores), "All stores run: check their free space, and "+
				"that the placement rules fit their labels")
		}}
}

// incomplete finds the regions that lack a voter, and those with a replica that lags. It reads all
// regions page by page, because PD sends its own lists of them in one piece.
func (r *run) incomplete(ctx context.Context) (short, lagging some, err error) {
	want := min(r.m.MaxReplicas, len(r.m.kept()))
	onTiKV := func(p api.Peer) bool { return !slices.Contains(r.m.TiFlash, p.Store) }
	for x, err := range r.pd.Regions(ctx, "") {
		if err != nil {
			return short, lagging, err
		}
		peers := slices.DeleteFunc(x.Peers, func(p api.Peer) bool { return !onTiKV(p) })
		if len(peers) < want ||
			slices.ContainsFunc(peers, func(p api.Peer) bool { return p.Role == "Learner" }) {
			short.add(x.ID)
		}
		if slices.ContainsFunc(x.Pending, onTiKV) {
			lagging.add(x.ID)
		}
	}
	if short.n == 0 { // placement rules can want more than max-replicas
		missing, err := r.pd.List(ctx, "regions/check/miss-peer")
		if err != nil || len(missing) == 0 {
			return short, lagging, err
		}
		for _, x := range missing {
			short.add(x.ID)
		}
	}
	// Rules can also want fewer voters, or learners. And PD's list is out of date if the rules have
	// changed since a leader reported.
	done, err := r.pd.Replicated(ctx)
	if done {
		short = some{}
	}
	return short, lagging, err
}

// replace removes destroyed peers until PD knows none of them. PD refuses a removal while it works
// on the region, and forgets it when it restarts. The new peer on the same store has another id.
func (r *run) replace(s restart.Step) waiting {
	const again = 30 * time.Second
	gone := make([]bool, len(s.Peers))
	var sent time.Time
	var left some
	var refusal string
	return waiting{what: "waiting until PD has removed the destroyed peers", unit: "regions",
		stall: replicaStall,
		check: func(ctx context.Context) (int, error) {
			send := r.Now().Sub(sent) >= again
			if send {
				if err := r.checkCluster(ctx); err != nil {
					return 0, err
				}
			}
			left = some{}
			for i, x := range s.Peers {
				if gone[i] {
					continue
				}
				region, err := r.pd.Region(ctx, x.Region)
				if err != nil {
					return 0, err
				}
				if gone[i] = !slices.ContainsFunc(region.Peers, func(p api.Peer) bool {
					return p.ID == x.Peer && p.Store == x.Store
				}); gone[i] {
					continue
				}
				if left.add(x.Region); !send {
					continue
				}
				_, err = r.pd.Send(ctx, s.Requests[i])
				if no := new(api.Refusal); errors.As(err, &no) {
					refusal = " PD's last refusal: " + no.Text + "."
				} else if err != nil {
					return 0, err
				}
			}
			if send {
				sent = r.Now()
			}
			return left.n, nil
		},
		explain: func() string {
			return fmt.Sprintf("a destroyed peer is left in %s.%s Check that all stores run, and "+
				"search the log of PD for these regions", left, refusal)
		}}
}
