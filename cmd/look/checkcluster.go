package look

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// Gone are the nodes of tiup that check goes on without: their host is silent, or their directory
// is empty. They may come back, so only the operator can call them lost.
type Gone struct {
	Stores []MissingStore
	// Others are members of PD, and stores that PD has removed. Members counts the former.
	Others  []string
	Members int
	// Class decides the exit status. It is nil if no node is gone.
	Class error
}

// MissingStore is a store of the cluster that check has not seen. Without PD, it has either an id
// or a node.
type MissingStore struct {
	ID      uint64
	Address string
	Node    string // of tiup
	Why     string // the node is gone
}

func (m MissingStore) String() string {
	switch {
	case m.ID == 0:
		return fmt.Sprintf("%s (%s)", m.Node, m.Why)
	case m.Node != "":
		return fmt.Sprintf("store %d (%s, %s)", m.ID, m.Node, m.Why)
	case m.Address != "":
		return fmt.Sprintf("store %d (%s)", m.ID, m.Address)
	}
	return fmt.Sprintf("store %d", m.ID)
}

// diagnosis is what check knows of the cluster as a whole.
type diagnosis struct {
	missing []MissingStore
	// noQuorum: some keys cannot be served without the missing stores.
	noQuorum bool
	// unfit is set if the planner would change the stores.
	unfit *problem.StoresUnfit
	// sound: the planner would change nothing.
	sound bool
}

// diagnose finds the missing stores, and asks the planner whether the others need a repair. Stores
// of different moments have no error of their own. It fails only if it is interrupted.
func (a *App) diagnose(ctx context.Context, c *checked) error {
	c.missing = slices.Clone(a.Nodes.Gone.Stores)
	switch {
	case c.options.Release != "", c.holes, len(c.Failed) > 0, c.state.Mixed(),
		c.state.Next.Suggests("resume"),     // the operator has chosen a repair already
		len(a.Nodes.Stores) > len(c.stores), // the operator has named only some stores of tiup
		slices.ContainsFunc(c.Stores, func(s checkedStore) bool {
			return s.StoreID == 0 || s.Tablets || s.ClusterID != c.Stores[0].ClusterID
		}),
		slices.ContainsFunc(c.together.Problems, is[*problem.StoreTwice]):
		return nil
	}
	var pds []*plan.PDReport
	var known []pdstate.Store
	if len(c.pds) > 0 {
		pd, err := a.readPD(c.pds) // check has reported its errors
		if err == nil && pd.Evidence.ClusterID == c.Stores[0].ClusterID {
			pds, known = append(pds, report.FromPD(pd.Evidence, a.Version)), pd.Evidence.Stores
		}
	}
	if c.findMissing(known); c.noQuorum {
		return nil
	}
	p, err := a.foresee(ctx, c, pds)
	switch {
	case base.IsInterrupted(err):
		return err
	case err != nil && len(c.errors()) == 0:
		c.together.NotChecked = append(c.together.NotChecked,
			"whether all regions can elect a leader: "+base.Reason(err))
	case err == nil:
		c.unfit = c.unfitBy(p)
		c.sound = c.unfit == nil
	}
	return nil
}

// findMissing adds the stores that PD or a region lists, and that check has not seen.
func (c *checked) findMissing(known []pdstate.Store) {
	seen := map[uint64]bool{}
	for _, s := range c.Stores {
		seen[s.StoreID] = true
	}
	for _, s := range known {
		if !seen[s.ID] && !s.TiFlash() && s.State != pdstate.StoreTombstone {
			i := slices.IndexFunc(c.missing, func(m MissingStore) bool {
				return m.ID == 0 && m.Address == s.Address
			})
			if i < 0 {
				i, c.missing = len(c.missing), append(c.missing, MissingStore{Address: s.Address})
			}
			c.missing[i].ID = s.ID
		}
		seen[s.ID] = true
	}
	for _, p := range c.together.Problems {
		switch p := p.(type) {
		case *problem.StoreAbsent:
			c.noQuorum = c.noQuorum || p.Leaderless > 0
			for _, id := range p.Stores {
				if !seen[id] {
					c.missing = append(c.missing, MissingStore{ID: id})
				}
			}
		case *problem.ClusterGap:
			c.noQuorum = c.noQuorum || p.Unseen
		}
	}
	c.noQuorum = c.noQuorum && len(c.missing) > 0
}

// askCheckedReport is askReport for a store whose damage check has named already.
var askCheckedReport = ask.NewOutput("check/report", ask.Writes(
	func(r *reporter, ctx context.Context, o report.Options, w io.Writer) error {
		r.checked = true
		return r.report(ctx, o, w)
	}))

// foresee returns the plan of recover, if the missing stores are lost. It reads no old data.
func (a *App) foresee(ctx context.Context, c *checked, pds []*plan.PDReport) (*plan.Plan, error) {
	stores := a.AtAll(a.TryReach(c.stores))
	defer closeLocal(stores)
	var failed []uint64
	for _, m := range c.missing {
		if m.ID != 0 {
			failed = append(failed, m.ID)
		}
	}
	return repair.Foresee(func(o report.Options, w io.Writer) error {
		_, err := askCheckedReport.All(ctx, stores, o, w)
		return err
	}, pds, failed)
}

// unfitBy returns why the stores need a plan; nil if they do not.
func (c *checked) unfitBy(p *plan.Plan) *problem.StoresUnfit {
	u := &problem.StoresUnfit{Regions: len(p.Regions), Dirs: c.stores,
		Repaired: c.state.Phase == backup.Done && !strings.HasPrefix(c.state.RepairID, "clean")}
	// If TiKV has run on torn transactions since a repair, a rewind would delete all new commits.
	if consistent.Cures(p) && (p.Busy() > 0 || c.state.Phase != backup.InService) {
		u.Since = p.Consistency.Time
	}
	if p.Busy() == 0 && u.Since == "" {
		return nil
	}
	return u
}

// missingText names the servers that check has not seen. The command of a repair has all of them.
func (c *checked) missingText() string {
	const shown = 6
	var names []string
	for _, m := range c.missing {
		names = append(names, m.String())
	}
	names = append(names, c.nodes.Gone.Others...)
	if more := len(names) - shown; more > 0 {
		names = append(names[:shown], fmt.Sprintf("and %d more", more))
	}
	return "missing: " + strings.Join(names, ", ")
}

// missingNodes returns the missing stores that are nodes of tiup.
func (c *checked) missingNodes() (nodes []string) {
	for _, m := range c.nodes.Gone.Stores {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// lostFlags returns the flags of a repair that gives up the servers that check has not seen.
func (c *checked) lostFlags() []advice.Arg {
	names := c.missingNodes()
	// Without PD, recover finds the ids of nodes itself, and tells them from those of TiFlash.
	if !slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == 0 }) {
		for _, m := range c.missing[len(names):] {
			names = append(names, fmt.Sprint(m.ID))
		}
	}
	return append(listed("--failed-stores", names), listed("--without", c.nodes.Gone.Others)...)
}

// listed returns a flag with a list of values; nil if there are none.
func listed(flag string, values []string) []advice.Arg {
	if len(values) == 0 {
		return nil
	}
	return repeated(flag, advice.Value, []string{strings.Join(values, ",")})
}
