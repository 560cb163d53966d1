package readcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

type regionOptions struct {
	ids           term.IDs
	peerOn        term.IDs
	key           string
	encoded       string
	db            string
	all           bool
	skipTombstone bool
}

func (a *App) regionCmd() *cobra.Command {
	var o regionOptions
	cmd := term.Command("region", func(cmd *cobra.Command, args []string) error {
		return a.printRegions(cmd.Context(), args, &o)
	})
	f := cmd.Flags()
	f.Var(&o.ids, "region", "`id` of the region; repeat for more")
	f.StringVar(&o.key, "key", "", "show the region that holds this user `key`")
	f.StringVar(&o.encoded, "encoded-key", "", "the same, with the encoded `key` of a boundary")
	f.StringVar(&o.db, "db-key", "", "the same, with a database `key`, in hex or escaped")
	f.Var(&o.peerOn, "peer-on", "only regions with a peer on this `store`")
	f.BoolVar(&o.all, "all", false, "list all regions, not only the first ones")
	f.BoolVar(&o.skipTombstone, "skip-tombstone", false, "omit tombstones")
	a.addReadFlags(f)
	return cmd
}

func (a *App) printRegions(ctx context.Context, dirs []string, o *regionOptions) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	keys := countGiven(o.key != "", o.encoded != "", o.db != "")
	switch {
	case o.all && (len(o.ids) > 0 || keys > 0):
		return term.Usagef("--all goes with neither --region nor a key")
	case keys > 1:
		return term.Usagef("pass one of --key, --encoded-key and --db-key")
	}
	q := describe.RegionQuery{IDs: o.ids, SkipTombstone: o.skipTombstone, PeerOn: o.peerOn}
	var err error
	if q.Key, err = a.parseUserKey("key", o.key); err != nil {
		return err
	}
	if q.DBKey, err = parseKey("db-key", o.db); err != nil {
		return err
	}
	if o.encoded != "" {
		if q.DBKey, err = a.parseEncodedKey("encoded-key", o.encoded); err != nil {
			return err
		}
	}
	if len(q.DBKey) > 0 && q.DBKey[0] != mvcc.DataPrefix {
		return term.Usagef("--db-key: a key of the database begins with 7A ('z'); without it, " +
			"it is an --encoded-key; --key takes all forms of a table's key")
	}
	stores, err := a.Reach(dirs)
	if err != nil {
		return err
	}
	all, err := collectRegions(ctx, a.AtAll(stores),
		datadir.RegionQuery{RegionQuery: q, CountVersions: a.Verbose && len(q.IDs)+keys == 1})
	if err != nil {
		return err
	}
	a.setQuorums(ctx, all)
	var out []render.StoreRegions
	var damage error
	found, blockingStart, lacksQuorum := 0, 0, false
	for i, r := range all {
		one := render.StoreRegions{Dir: stores[i].Name, ClusterID: r.ClusterID, StoreID: r.StoreID,
			Regions: r.Regions}
		damage = cmp.Or(damage, stores[i].Unpack(r.Damage))
		found += len(one.Regions)
		for _, r := range one.Regions {
			if r.Verdict.Starts == describe.StartsNo {
				blockingStart++
			}
			lacksQuorum = lacksQuorum || r.LacksQuorum()
		}
		out = append(out, one)
	}
	chosen := len(q.IDs) > 0 || keys > 0
	missing := (chosen || len(q.PeerOn) > 0) && found == 0
	switch {
	case !a.JSON && missing: // the error below says it all
	case !a.JSON:
		err = a.OutputDoc(nil, render.RegionsDoc(out, o.all || chosen, a.Verbose))
	case len(out) == 1:
		err = a.PrintJSON(out[0])
	default:
		err = a.PrintJSON(struct {
			Stores []render.StoreRegions `json:"stores"`
		}{out})
	}
	switch {
	case err != nil:
		return err
	case damage != nil:
		return damage
	case missing && len(a.Nodes.Cluster.GoneStores()) > 0:
		return &errs.Error{Class: errs.ErrIO, Op: "region",
			Reason: "none of the stores that answer has such a region" + describeKeyOf(q),
			Advice: hint.Say("it may be on %s; bring these stores back",
				strings.Join(a.Nodes.Cluster.GoneStores().IDs(), ", "))}
	case missing:
		return &errs.Error{Class: errs.ErrUsage, Op: "region",
			Reason: "none of these stores has such a region" + describeKeyOf(q),
			Advice: hint.Say("`region %D`", dirs)}
	case blockingStart > 0:
		return a.Told(&errs.Error{Class: errs.ErrProblems, Op: "region",
			Reason: fmt.Sprintf("TiKV would not start because of %d of %d regions", blockingStart,
				found),
			Advice: render.CheckCommandFor(out)})
	case lacksQuorum:
		return a.Told(&errs.Error{Class: errs.ErrProblems, Op: "region",
			Reason: "a region has no quorum", Advice: render.CheckCommandFor(out)})
	}
	return nil
}

// setQuorums judges the regions of each cluster among the stores.
func (a *App) setQuorums(ctx context.Context, all []datadir.RegionsRead) {
	clusters := map[uint64][]describe.StoreRegions{}
	for _, r := range all {
		clusters[r.ClusterID] = append(clusters[r.ClusterID], r.StoreRegions)
	}
	for _, stores := range clusters {
		describe.SetQuorums(stores, func(ids []uint64) (running, missing []uint64) {
			return a.Nodes.Cluster.SortUnreadStores(ctx, ids)
		})
	}
}

func describeKeyOf(q describe.RegionQuery) string {
	switch {
	case q.Key != nil:
		return "; the key is read as " + describe.DescribeInput(q.Key)
	case q.DBKey != nil:
		return fmt.Sprintf("; the database key is read as %X", q.DBKey)
	}
	return ""
}

// collectRegions reads the regions of all stores, and names their tables.
func collectRegions(ctx context.Context, stores []rpc.Client,
	q datadir.RegionQuery) ([]datadir.RegionsRead, error) {
	defer closeLocal(stores)
	all, err := datadir.AskRegions.All(ctx, stores, q, nil)
	if err != nil {
		return nil, err
	}
	var regions []*describe.RegionInfo
	for _, r := range all {
		regions = append(regions, r.Regions...)
	}
	return all, explain.NameRegions(ctx, stores, regions)
}
