package main

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func (a *app) setPeersCmd() *cobra.Command {
	var o editOptions
	var list []string
	var peers []raftstate.Peer
	cmd := term.Command("set-peers", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.SetPeers,
			regionedit.Args{Regions: o.ids(), Peers: peers}, &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if len(o.regions) != 1 {
			return term.Usagef("missing flag: --regions ID, the id of one region")
		}
		peers, err = parsePeers(list)
		return err
	}
	o.add(a, cmd, "`id` of the region")
	cmd.Flags().Var((*term.List)(&list), "peer",
		"a `peer`, as PEER@STORE or PEER@STORE:learner; repeat for each")
	return cmd
}

func parsePeers(list []string) ([]raftstate.Peer, error) {
	if len(list) == 0 {
		return nil, term.Usagef("missing flag: --peer PEER@STORE, once for each peer")
	}
	var out []raftstate.Peer
	for _, text := range list {
		ids, role, _ := strings.Cut(text, ":")
		id, store, ok := strings.Cut(ids, "@")
		p := raftstate.Peer{}
		var err1, err2 error
		p.ID, err1 = strconv.ParseUint(id, 10, 64)
		p.StoreID, err2 = strconv.ParseUint(store, 10, 64)
		switch role {
		case "", "voter":
		case "learner":
			p.Role = raftstate.Learner
		default:
			ok = false
		}
		if !ok || err1 != nil || err2 != nil {
			return nil, term.Usagef("--peer %q is not PEER_ID@STORE_ID or "+
				"PEER_ID@STORE_ID:learner", text)
		}
		out = append(out, p)
	}
	return out, nil
}
