package real

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file has outages in which the stores that are left need no repair. Yet a start as usual does
// not bring the cluster back.

func TestPDHasNoMajority(t *testing.T) {
	c := newBank(t, threeStores)
	others := []*process{c.joinPD("pd-b"), c.joinPD("pd-c")}
	c.work(30)
	c.crash()
	kill(others...)

	if !strings.Contains(c.run(0, c.recover("--dry-run")...), "PD has no majority") {
		t.Error("recover does not name the members that PD lacks")
	}
	steps := c.run(0, c.advised()...)
	c.pasteLine(steps, `\S*pd-server .*--force-new-cluster.*`)
	c.restart()
	c.nothingLost()
}

// A new PD has started, and the old directory is left. Then another store bootstraps the new PD,
// and the old directory is lost.
func TestPDOfAnotherCluster(t *testing.T) {
	c := newBank(t, threeStores)
	c.crash()
	c.noteDisks()
	check(t, os.Rename(c.path("pd"), c.path("old")))
	c.startPD()
	time.Sleep(time.Second) // etcd writes its database a moment later
	kill(c.pd)
	checked := c.run(1, append([]string{"check", "pd", "old"}, c.dirs()...)...)
	if !strings.Contains(checked, "the PD of these stores is in "+c.path("old")) {
		t.Error("check does not name the directory that fits")
	}

	c.startPD()
	other := c.spawn("other", installed.tikv, "--config=tikv.toml", "--data-dir="+c.path("other"),
		"--pd-endpoints="+c.pdAddress, "--addr="+freeAddress(), "--status-addr="+freeAddress())
	c.await("PD has another cluster", func() bool { return c.get("stores", new(object)) == nil })
	time.Sleep(time.Second)
	kill(other, c.pd)
	if steps := c.run(0, c.advised()...); !strings.Contains(steps, "pd-recover -") {
		t.Error("check does not lead to the steps for a lost PD")
	}
	c.replacePD()
	c.restart()
	c.nothingLost()
}

// joinPD adds a member to PD.
func (c *cluster) joinPD(name string) *process {
	// etcd takes a new member only if the old ones have been connected for five seconds.
	time.Sleep(6 * time.Second)
	url := "http://" + freeAddress()
	p := c.spawn(name, installed.pd, "--name="+name, "--config=pd.toml",
		"--data-dir="+c.path(name), "--join=http://"+c.pdAddress, "--client-urls="+url,
		"--peer-urls=http://"+freeAddress())
	c.await(name+" has joined", func() bool {
		_, err := request("GET", url+"/pd/api/v1/leader", nil)
		return err == nil
	})
	return p
}

// A supervisor has started TiKV on an emptied volume. PD refuses that new store, because the old
// one has its address.
func TestWipedStoreHasStartedAgain(t *testing.T) {
	c := newBank(t, threeStores)
	wiped := c.stores[2]
	old := wiped.id
	c.evictLeaders(2)
	kill(wiped.process)
	check(t, os.RemoveAll(c.path(wiped.dir)))
	// TiKV may end before it has written its last message, so it can need several starts.
	c.await("the new store has died of its address", func() bool {
		if strings.Contains(wiped.output(), "duplicated store address") {
			return !wiped.runs()
		}
		if !wiped.runs() {
			c.start(2)
			wiped.mayEnd = true
		}
		return false
	})
	c.work(30)
	c.crash()

	checked := c.run(1, append([]string{"check", "pd"}, c.dirs()...)...)
	if !strings.Contains(checked, "error new-store") {
		t.Error("check does not name the new store")
	}
	c.startPD()
	c.start(0, 1)
	c.regions() // PD has loaded the cluster
	c.pasteLine(checked, fmt.Sprintf(`curl .*/store/%d\b.*`, old))
	c.start(2)
	c.await("the new store has all regions", func() bool {
		return !slices.ContainsFunc(c.regions(), func(r region) bool {
			return len(r.voters()) < 3 || slices.Contains(r.voters(), old)
		})
	})
	wiped.id = slices.Max(c.regions()[0].voters())
	c.nothingLost()
}

// pasteLine gives a shell each part of a screen that a pattern matches.
func (c *cluster) pasteLine(screen, pattern string) {
	c.Helper()
	lines := regexp.MustCompile(pattern).FindAllString(screen, -1)
	if lines == nil {
		c.Fatalf("the screen has no line like %s", pattern)
	}
	path := "PATH=" + filepath.Dir(installed.pd) + ":" + os.Getenv("PATH")
	for _, line := range lines {
		stdout, stderr, status := c.execute("env", path, "no_proxy=*", "bash", "-c", line)
		c.tell("$ %s\n%s%s", line, stdout, stderr)
		if status != 0 {
			c.Fatalf("the line ends with %d", status)
		}
	}
}
