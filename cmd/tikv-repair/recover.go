package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

func (a *app) recoverCmd() *cobra.Command {
	var o planOptions
	cmd := console.Command("recover", func(cmd *cobra.Command, args []string) error {
		if err := a.OneStore(args); err != nil {
			return err
		}
		return a.repairCluster(cmd, "recover", args, &o)
	})
	cmd.Aliases = []string{dropPeers}
	f := cmd.Flags()
	o.add(f)
	f.BoolVar(&o.quick, "quick", false, "do not look for damage in all tables")
	f.BoolVar(&o.raftLost, "raft-lost", false,
		"raft directories that are missing are lost for good")
	a.LookInFlag(f)
	o.addAsk(f)
	a.StoreFlags(f)
	return cmd
}

// repairCluster is recover and reset.
func (a *app) repairCluster(cmd *cobra.Command, command string, dirs []string,
	o *planOptions) error {
	po, pd, err := a.planOptions(command, o)
	if err != nil {
		return err
	}
	if err := a.nameStores(&po, o, pd); err != nil {
		return err
	}
	to := repair.ClusterOptions{Command: command, Plan: po, PD: pd, DryRun: o.dryRun,
		Quick: o.quick, Now: a.Now(), Threads: a.Threads, Memory: int64(a.Memory),
		Version: a.Version, Say: a.Say, PDDirs: repair.LocalPD(a.FS, o.pd)}
	forced := map[string]bool{}
	for _, n := range po.Forced {
		forced[n] = true
	}
	to.Show = func(s *repair.Summary) {
		a.Page.Reports(s.Reports)
		a.Page.Plan(s.Plan)
		a.Show(planText(s.Plan, a.Width()) + a.cureText(s.Plan, "", console.ToConsistent(a.Args)))
		for _, r := range s.Stores {
			a.Page.Problems(r.Problems)
			a.Show(storeText(r, forced, a.Width()))
		}
		if l := s.Loss; l != nil {
			a.Page.Loss(l.Logical.Tables, l.Logical.Times.Buckets(240))
			a.Page.Problems(l.Listed)
			a.Show(lossText(l, len(s.Stores), forced))
		}
	}
	if !o.yes {
		to.Confirm = func(s *repair.Summary) (bool, error) {
			question := "Change these stores?"
			if l := s.Loss; l != nil {
				question = lossQuestion(l.Logical.Versions, l.Logical.Rows, s.Plan.ToTS, l.Newest)
			}
			return a.Ask(question, false)
		}
	}
	so := a.ScanOptions()
	so.Overrides.RaftLost = o.raftLost
	res, err := repair.Cluster(cmd.Context(), repair.Local(a.FS, dirs, so), to)
	if err == nil && res != nil {
		err = a.finishPD(command, res, pd, dirs, o)
	}
	return outcome(a, res, err, a.clusterText)
}

// clusterText gives the last lines of a repair of all stores.
func (a *app) clusterText(r *repair.ClusterResult) string {
	p := r.Plan
	verdict := a.verdictText(p) + a.cureText(p, " before TiKV starts", console.ToConsistent(a.Args))
	switch r.State {
	case commit.StateUnchanged:
		return unchangedText(r) + verdict
	case commit.StateDryRun:
		return a.verdictText(p) + fmt.Sprintf("Dry run, nothing was written. %s would change. To "+
			"do it: the same command without --dry-run.\n",
			text.Plural(len(r.Stores), "store", "stores"))
	}
	var b strings.Builder
	if p.ToTS != 0 {
		fmt.Fprintf(&b, "%s in %.2f s: all stores are at %s (%s).\n", doneText(p), r.Seconds,
			p.ToTS, p.ToTime)
	} else {
		fmt.Fprintf(&b, "%s in %.2f s. Regions: %s.\n", doneText(p), r.Seconds,
			summaryText(p.Summary))
	}
	if r.Compared > 0 {
		fmt.Fprintf(&b, "The replicas of %s hold the same data.\n",
			text.Plural(r.Compared, "region", "regions"))
	}
	b.WriteString(verdict + "To go back, before TiKV is started on any store, run on all of them:\n")
	for _, s := range r.Stores {
		fmt.Fprintf(&b, "  tikv-repair undo %s\n", s.Dir)
	}
	b.WriteString("\nNow:\n" + look.ShortText(r.Restart, r.Stores[0].Dir))
	return b.String()
}

func unchangedText(r *repair.ClusterResult) string {
	switch {
	case len(r.PDCleaned) > 0:
		return "The stores need no repair.\n"
	case r.DoneBefore:
		return fmt.Sprintf("Nothing to do: plan %s did the same on these stores, "+
			"and nothing has changed them since.\n", r.PlanID)
	case r.Plan.ToTS != 0:
		return fmt.Sprintf("Nothing to do: all stores are at %s already. Nothing was written.\n",
			r.Plan.ToTime)
	case r.Unread:
		return "Nothing to do: all regions are in order. Nothing was written. The tables were " +
			"not read:\nwithout --quick, recover also finds damage in them.\n"
	}
	return "Nothing to do: all regions are in order. Nothing was written.\n"
}
