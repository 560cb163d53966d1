package real

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file has a scenario for each case of the README that leads to a changed store.

func TestEachRowHasAScenario(t *testing.T) {
	source, err := os.ReadFile("readme_test.go")
	check(t, err)
	played := regexp.MustCompile(`c\.readme\("([^"]+)"`).FindAllStringSubmatch(string(source), -1)
	onlyLook := []string{"history ", "dump ", "check --for "}
	table := readmeTable(t)
	for _, a := range table {
		if !slices.ContainsFunc(played, func(m []string) bool {
			return strings.HasPrefix(a.happened, m[1])
		}) && !slices.ContainsFunc(onlyLook, func(command string) bool {
			return strings.HasPrefix(a.command, command)
		}) {
			t.Errorf("no scenario for %q", a.happened)
		}
	}
	if len(table) == 0 {
		t.Error("the README has no table")
	}
}

func TestPowerFailed(t *testing.T) {
	c := newBank(t, threeStores)
	c.crash()
	c.forget(0, 1, 2)
	c.repair(c.advised())
	c.resume()
	c.verdict()
}

func TestStoresAreLost(t *testing.T) {
	c := newBank(t, fiveStores)
	c.freeze(0)
	c.work(60)
	c.lose(2, 3, 4)
	c.repair(c.advisedForConsistentBooks())
	c.resume()
	c.consistent()
}

func TestOnlyLearnersAreLeft(t *testing.T) {
	c := newBank(t, layout{zones: "east east east west",
		rules: []rule{{"east", "voter", 3}, {"west", "learner", 1}}})
	c.freeze(3)
	c.work(60)
	c.thaw(3, 200*time.Millisecond)
	c.lose(0, 1, 2)
	c.repair(c.advisedForConsistentBooks())
	c.resume()
	c.consistent()
}

func TestDRAutoSyncWasAsync(t *testing.T) {
	c := newBank(t, twoSites)
	c.awaitReplication("sync")
	c.freeze(2)
	c.awaitReplication("async")
	c.work(60)
	c.thaw(2, 200*time.Millisecond)
	c.lose(0, 1)
	c.repair(c.advisedForConsistentBooks())
	c.resume()
	c.consistent()
}

var twoSites = layout{zones: "east east west",
	rules:     []rule{{"east", "voter", 2}, {"west", "follower", 1}},
	raftstore: `pd-store-heartbeat-tick-interval = "2s"`,
	pd: `[replication-mode]
replication-mode = "dr-auto-sync"
[replication-mode.dr-auto-sync]
label-key = "zone"
primary = "east"
dr = "west"
primary-replicas = 2
dr-replicas = 1
wait-store-timeout = "10s"
`}

func TestRestoredFromSnapshots(t *testing.T) {
	c := newBank(t, threeStores)
	servers := []*process{c.stores[1].process, c.pd, c.stores[0].process, c.stores[2].process}
	for _, p := range servers {
		c.snapshot(p)
		c.split(row(100, 1+c.rand.Int63n(perTable-1)))
		c.work(30)
	}
	c.crash()
	c.restore(servers...)
	c.repair(c.advised(), "pd-behind-store")
	c.resume()
	c.consistent()
}

func TestReleaseCorruptedRows(t *testing.T) {
	c := newBank(t, threeStores)
	good := c.releaseBug()
	c.work(30)
	c.compact(0, 1)
	c.work(30)
	c.crash()
	c.repair(c.readme("A release or a person", good))
	c.resume()
	c.consistent()
}

func TestFilesOfSeveralStoresAreDamaged(t *testing.T) {
	c := newBank(t, threeStores)
	c.compact(0, 1, 2)
	c.work(40)
	c.crash()
	c.flip(anSST, 0)
	c.flip(theWAL, 1)
	c.repair(c.advised())
	c.resume()
	c.nothingLost()
}

func TestFileIsDamaged(t *testing.T) {
	c := newBank(t, oneStore)
	c.compact(0)
	c.work(40)
	c.crash()
	c.flip(anSST, 0)
	c.repair(c.ending(c.run(1, c.readme("One store does not start", "store0")...)))
	c.resume()
	c.verdict()
}

func TestOneStorePanics(t *testing.T) {
	c := newBank(t, threeStores)
	c.crash()
	c.forget(1)
	advised := c.ending(c.run(1, c.readme("One store does not start", "store1")...))
	c.run(1, append(advised, "--yes")...) // one directory cannot show the other replicas
	c.run(0, append(advised, "--yes", "--force=rows-not-compared")...)
	c.resume()
	c.nothingLost()
}

func TestReplicasDiffer(t *testing.T) {
	c := newBank(t, threeStores)
	c.eraseRows(2, idle[1])
	c.crash()
	advised := c.printed(c.run(1, c.readme("Replicas of a running")...), "tombstone")
	c.run(0, append(advised, "--yes", "--force=rows-not-compared")...)
	c.resume()
	c.nothingLost()
}

func TestPDDoesNotStart(t *testing.T) {
	c := newBank(t, threeStores)
	c.crash()
	c.empty("pd/region-meta/MANIFEST-*")
	c.follow(c.run(1, append([]string{"check", "pd"}, c.dirs()...)...), "clean")
	c.restart()
	c.nothingLost()
}

func TestDiskIsFull(t *testing.T) {
	c := newBank(t, layout{zones: "a", reserve: true})
	c.compact(0)
	c.work(40)
	c.crash()
	c.follow(c.run(0, c.readme("A disk is full", "store0")...), "clean --space")
	c.restart()
	c.nothingLost()
}

func TestOneRegionIsInTheWay(t *testing.T) {
	c := newBank(t, oneZoneEach)
	lone := c.isolate(small)
	c.closeBank()
	c.lose(3, 4)
	own := regexp.MustCompile(fmt.Sprintf(`(?m)^%d .* (\d+@\d+)\*`, lone)).FindStringSubmatch(
		c.run(0, c.readme("One region", "store2")...))[1]
	c.run(0, "set-peers", fmt.Sprint("--regions=", lone), "--peer", own, "--force=multi-store",
		"--yes", "store2")
	c.resume()
	c.nothingLost()
}
