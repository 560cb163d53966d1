package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has accidents that the README does not tell apart, and first attempts with
// other tools.

func TestOneStoreIsDamaged(t *testing.T) {
	c := newBank(t, threeStores)
	c.compact(0, 1, 2)
	c.closeBank()
	c.crash()
	c.flip(anSST, 1)
	c.repair(c.advised())
	c.resume()
	c.nothingLost()
}

func TestSurvivorWasBeingScaledIn(t *testing.T) {
	c := newBank(t, fiveStores)
	c.freeze(1) // so that store 0 keeps its peers
	c.scaleIn(0)
	c.lose(2, 3, 4)
	c.repair(append(c.advisedForConsistentBooks(), "--quick"))
	c.makeUpForQuick(c.resumeForSteps())
	c.consistent()
}

// makeUpForQuick types the commands with which resume has ended, while TiKV runs.
func (c *cluster) makeUpForQuick(resumed string) {
	printed := func(command string) []string { return c.printed(resumed, command) }
	c.run(0, printed("compare")...)
	c.compact(0)
	c.run(0, printed("check")...)
	path, content := c.largest(0, anSST)
	c.overwrite(path, 10, []byte{^content[10]})
	found, status := c.attempt(printed("check")...)
	c.overwrite(path, 10, content[10:11])
	if status != 1 || !strings.Contains(found, filepath.Base(path)) {
		c.Errorf("check ends with %d, and must name the damaged %s", status, path)
	}
}

func TestLogCleanerDeletedTheWAL(t *testing.T) {
	c := newBank(t, oneStore)
	c.compact(0)
	c.work(40)
	c.crash()
	c.remove(theWAL, 0)
	c.repair(c.advisedFor("store0"))
	c.resume()
	c.nothingLost()
}

func TestOnlyTheRaftLogIsLeft(t *testing.T) {
	c := newBank(t, oneStore)
	c.crash()
	c.remove(theWAL, 0)
	c.repair(c.advised(), "wal-damage")
	c.resume()
	c.nothingLost()
}

func TestFsckMovedAnSST(t *testing.T) {
	c := newBank(t, oneStore)
	c.compact(0)
	c.crash()
	sst, _ := c.largest(0, anSST)
	check(t, os.Mkdir(c.path("store0/lost+found"), 0o700))
	check(t, os.Rename(sst, c.path("store0/lost+found/#131077")))
	c.repair(c.advisedFor("store0"))
	c.resume()
	c.nothingLost()
}

func TestAfterRemoveFailStores(t *testing.T) {
	need(t, "tikv-ctl", installed.ctl)
	c := newBank(t, threeStores)
	c.crash()
	c.ctl(2, "unsafe-recover", "remove-fail-stores", "-s", join(c.ids(0, 1)), "--all-regions")
	c.repair(c.advised())
	c.run(0, append([]string{"check"}, c.dirs()...)...)
	c.resume()
	c.nothingLost()
}

func TestAfterRecreateRegion(t *testing.T) {
	need(t, "tikv-ctl", installed.ctl)
	c := newBank(t, oneZoneEach)
	lone := c.isolate(small)
	// Otherwise the new region would have old rows, and the operator would have to choose.
	c.await("store0 has deleted the rows that it gave away", func() bool {
		key := func(n int64) string { return fmt.Sprintf("%X", mvcc.LockKey(row(small, n))) }
		out, _, _ := c.execute(*tool, "scan", "--cf", "write", "--from", key(0), "--to",
			key(math.MaxInt64), "--json", "store0")
		return string(bytes.Join(bytes.Fields(out), nil)) == "[]"
	})
	c.crash()
	c.startPD()
	c.await("PD knows the regions", func() bool { return len(c.regions()) > 0 })
	c.ctl(0, "recreate-region", "-p", c.pdAddress, "-r", fmt.Sprint(lone))
	kill(c.pd)
	c.repair(c.advised())
	c.resume()
	c.nothingLost()
}

// The rows of the region are still there. A new region adopts them.
func TestAfterTombstoneOfTheOnlyReplica(t *testing.T) {
	need(t, "tikv-ctl", installed.ctl)
	c := newBank(t, oneStore)
	lone := c.regionOf(row(small, 0)).ID
	c.closeBank()
	c.crash()
	c.run(0, "apply-tail", "--yes", "store0")
	c.ctl(0, "tombstone", "--force", "-r", fmt.Sprint(lone))
	c.repair(c.advised(), "empty-region")
	c.resume()
	c.nothingLost()
}

func TestDiskReturnsAfterOnlineRecovery(t *testing.T) {
	c := newBank(t, oneZoneEach)
	c.isolate(small)
	c.closeBank()
	c.recoverOnline(2, 3, 4)
	c.lose(3, 4)
	// PD has the disk as a tombstone, so check first lets PD forget that store.
	steps := c.checkAll()
	c.startPD()
	c.pasteLine(steps, `curl .*`)
	c.shutDown(c.pd)
	c.repair(c.keepingAllCommits(c.advised())) // the operator knows that the bank had closed
	c.resume()
	c.nothingLost()
}

var oneZoneEach = layout{zones: "a b c d e", raftstore: `pd-store-heartbeat-tick-interval = "2s"`}

// isolate moves the region of a table to the stores 2 to 4, and all others to the stores 0 to 2.
// It returns the id of that region.
func (c *cluster) isolate(table int64) uint64 {
	lone := c.regionOf(row(table, 0)).ID
	c.movePeers(func(r region) []uint64 {
		if r.ID == lone {
			return c.ids(2, 3, 4)
		}
		return c.ids(0, 1, 2)
	})
	return lone
}

// recoverOnline kills stores, and lets PD's online unsafe recovery go on without them.
func (c *cluster) recoverOnline(stores ...int) {
	for _, i := range stores {
		kill(c.stores[i].process)
	}
	const path = "admin/unsafe/remove-failed-stores"
	c.await("PD takes the stores for failed", func() bool {
		return c.post(path, object{"stores": c.ids(stores...)}) == nil
	})
	c.await("PD's online recovery has ended", func() bool {
		var stages json.RawMessage
		return c.get(path+"/show", &stages) == nil &&
			bytes.Contains(bytes.ToLower(stages), []byte("recovery finished"))
	})
}

// ctl runs tikv-ctl on a stopped store.
func (c *cluster) ctl(i int, args ...string) {
	c.Helper()
	args = append([]string{"--data-dir", c.path(c.stores[i].dir), "--config", "tikv.toml"}, args...)
	stdout, stderr, status := c.execute(installed.ctl, args...)
	c.tell("$ tikv-ctl %v\n%s", args, stdout)
	if status != 0 {
		c.Fatalf("tikv-ctl: exit status %d: %s", status, stderr)
	}
}
