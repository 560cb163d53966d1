package real

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has replicas that differ although no file is damaged. A plain vote would keep the
// wrong replica, or blame a healthy one.

// The raft logs still have the entries that committed the rows. They prove the majority wrong, so
// the repair needs no flag.
func TestSnapshotSpreadsALossAndLogsRemain(t *testing.T) {
	c := newBank(t, layout{zones: threeStores.zones, raftstore: `raft-log-gc-tick-interval = "1h"`})
	loss := c.spreadLoss()
	c.crash()
	c.onlyStore2HasTheRows(loss)

	c.believe(c.parse(c.run(0, append(c.advised(), "--yes", "--json")...)))
	c.resume()
	c.eachReplicaServes(loss.rows)
	c.nothingLost()
}

// The raft logs are compacted, so the files cannot show whether two replicas have lost the rows, or
// one has invented them. The operator must choose.
func TestSnapshotSpreadsALossAndLogsAreCompacted(t *testing.T) {
	c := newBank(t, layout{zones: threeStores.zones, raftstore: `raft-log-gc-threshold = 1`})
	loss := c.spreadLoss()
	c.await("no raft log has the commit of the rows", func() bool {
		return !slices.ContainsFunc(c.all(), func(i int) bool {
			return c.applyState(i, loss.region).TruncatedState.Index < loss.committed
		})
	})
	c.crash()
	c.onlyStore2HasTheRows(loss)

	winner := fmt.Sprintf("%d=%d", loss.region, c.stores[2].id)
	advised := slices.Clip(c.advised())
	refusal := unwrap(c.run(1, append(advised, "--yes")...))
	for _, want := range []string{"rows-deleted", "--winner " + winner, "--force=rows-deleted"} {
		if !strings.Contains(refusal, want) {
			t.Errorf("the refusal does not name %s", want)
		}
	}
	repair := append(advised, "--winner", winner)
	c.believe(c.parse(c.run(0, append(repair, "--dry-run", "--json")...)))
	result := unwrap(c.run(0, append(repair, "--yes")...))
	for _, claim := range []string{"and verified", "proven consistent"} {
		if strings.Contains(result, claim) {
			t.Errorf("the repair says %q, although only --winner has decided", claim)
		}
	}
	c.resume()
	c.eachReplicaServes(loss.rows)
	c.nothingLost()
}

// Each store collects garbage when it compacts. So healthy replicas differ below the GC safe point,
// and a rewind to such a T uncovers the difference.
func TestGCIsUneven(t *testing.T) {
	c := newBank(t, threeStores)
	var rows string
	var at mvcc.TS
	c.quietly(func() { rows, at = c.read(c.bank.Client), c.now() })
	c.snapshot(c.pd)
	// PD saves a bound for its timestamps 3 s ahead. Only later commits show that the copy is old.
	time.Sleep(4 * time.Second)
	c.work(60)
	c.quietly(func() { c.raiseSafePoint(c.bank.Client) })
	c.compact(0)
	// A leader has the longest log. A plan that ranks only by logs would keep store 0's replicas.
	c.moveLeaders(func(region) []uint64 { return c.ids(0) })
	c.work(20)
	c.crash()

	if names := c.problems("pd"); len(names) > 0 {
		t.Errorf("check reports %v for a healthy cluster", names)
	}
	if names := c.problems("pd.snapshot"); !slices.Equal(names, []string{"pd-behind-store"}) {
		t.Errorf("check reports %v with PD's old directory, want only pd-behind-store", names)
	}

	// Store 1 has not compacted. So the rows of T that either survivor has are all rows of T.
	c.lose(2)
	thinned, _ := c.dump(at, "store0")
	full, _ := c.dump(at, "store1")
	t.Logf("of the %d keys of T, store 0 lacks %d, and store 1 lacks %d",
		strings.Count(rows, "\n"), lacking(thinned, rows), lacking(full, rows))
	if lacking(thinned, rows) == 0 || full != rows {
		t.Fatal("the scenario needs rows of T that GC has deleted on store 0, and none on store 1")
	}
	c.run(1, c.recover("--to-ts", at.String(), "--yes")...)
	c.repair(c.recover("--to-ts", at.String()), "safe-point-above-t")
	c.resume()
	c.eachReplicaServes(rows)
	c.verdict()
}

// spread describes rows that two of three replicas lack.
type spread struct {
	region    uint64
	committed uint64 // the raft log has committed the rows at or before this index
	rows      string // all rows of the bank before the loss
}

// spreadLoss closes the bank, and lets store 0 lose some rows of an idle table. Store 0 then leads
// their region while PD replaces the peer of store 1. The snapshot for the new peer lacks the rows,
// so only store 2 still has them.
func (c *cluster) spreadLoss() spread {
	table := idle[1]
	c.closeBank()
	loss := spread{region: c.regionOf(row(table, 0)).ID, rows: c.read(c.bank.Client)}
	c.moveLeaders(func(region) []uint64 { return c.ids(0) })
	loss.committed = c.applyState(0, loss.region).AppliedIndex
	c.eraseRows(0, table)

	peers := c.regionOf(row(table, 0)).Peers
	old := peers[slices.IndexFunc(peers, func(p peer) bool { return p.Store == c.stores[1].id })]
	c.operate("store 1 has lost its peer", func(r region) object {
		if !slices.Contains(r.Peers, old) {
			return nil
		}
		return object{"name": "remove-peer", "store_id": old.Store}
	})
	c.replicate(nil)
	return loss
}

// applyState asks a running store how far it has applied and truncated the raft log of a region.
func (c *cluster) applyState(i int, region uint64) *raft_serverpb.RaftApplyState {
	c.Helper()
	conn := c.dial(i)
	defer conn.Close()
	info, err := debugpb.NewDebugClient(conn).RegionInfo(c.Context(),
		&debugpb.RegionInfoRequest{RegionId: region})
	check(c.T, err)
	return info.RaftApplyState
}

// onlyStore2HasTheRows demands that the stopped stores are as spreadLoss describes them. A dump of
// all stores must then print the rows, or end with 2.
func (c *cluster) onlyStore2HasTheRows(loss spread) {
	c.Helper()
	const end = mvcc.MaxTS >> 1
	var lacks []int
	for _, dir := range c.dirs() {
		rows, _ := c.dump(end, dir)
		lacks = append(lacks, lacking(rows, loss.rows))
	}
	c.Logf("of %d keys, the stores lack %v", strings.Count(loss.rows, "\n"), lacks)
	if lacks[0] == 0 || lacks[1] != lacks[0] || lacks[2] != 0 {
		c.Fatal("the scenario needs rows that only store 2 has")
	}
	rows, status := c.dump(end, c.dirs()...)
	c.Logf("dump of all stores lacks %d keys, and ends with %d", lacking(rows, loss.rows), status)
	if status != 2 && (status != 0 || rows != loss.rows) {
		c.Error("dump must print all rows, or end with 2")
	}
}

// dump returns the rows that stopped stores have at a time, in the form of read.
func (c *cluster) dump(at mvcc.TS, dirs ...string) (rows string, status int) {
	c.Helper()
	args := append([]string{"dump", "--at", at.String()}, dirs...)
	stdout, stderr, status := c.execute(*tool, args...)
	c.tell("$ tikv-repair %s   (exit status %d)\n%s", strings.Join(args, " "), status, stderr)
	return string(stdout), status
}

// lacking counts the lines of want that got does not have.
func lacking(got, want string) (n int) {
	has := map[string]bool{}
	for line := range strings.Lines(got) {
		has[line] = true
	}
	for line := range strings.Lines(want) {
		if !has[line] {
			n++
		}
	}
	return n
}

// problems types check for all stores and one directory of PD. check must find no error. problems
// returns the sorted names of the errors and warnings about the stores together.
func (c *cluster) problems(pd string) (names []string) {
	c.Helper()
	args := append([]string{"check", pd}, c.dirs()...)
	c.attempt(args...) // for the story
	output, status := c.attempt(append(args, "--json")...)
	if status != 0 {
		c.Errorf("check with %s: exit status %d, want 0", pd, status)
	}
	var checked struct {
		Together struct{ Findings []problem.Record }
	}
	check(c.T, json.Unmarshal([]byte(output), &checked))
	for _, p := range checked.Together.Findings {
		if p.Severity == problem.Warning || p.Severity == problem.Error {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// eachReplicaServes demands these rows with all leaders on one store after the other. Unlike
// eachStoreServes, it waits until PD has replaced the replicas that a repair has deleted.
func (c *cluster) eachReplicaServes(rows string) {
	c.Helper()
	client := c.connect()
	defer client.Close()
	c.stopBalancing()
	c.await("each store has a voter of each region", func() bool {
		return !slices.ContainsFunc(c.regions(), func(r region) bool {
			return len(r.voters()) < len(c.all()) || len(r.Pending) > 0
		})
	})
	for _, i := range c.all() {
		c.moveLeaders(func(region) []uint64 { return c.ids(i) })
		c.serves(client, rows, fmt.Sprint("with all leaders on store ", i))
	}
}

// unwrap joins the lines of an output, so that a search finds words across a line break.
func unwrap(output string) string { return strings.Join(strings.Fields(output), " ") }
