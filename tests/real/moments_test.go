package real

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// A life with TiDB takes minutes. This file lets a scenario play several outages of one life.

// moment is a copy of what a crash would have left on all disks.
type moment struct {
	folder string
	at     time.Time
	ledger bank.Ledger
}

// saveMoment freezes the cluster while it copies all directories.
func (c *cluster) saveMoment() moment {
	c.Helper()
	m := moment{c.TempDir(), time.Now(), c.bank.ledger()}
	for _, p := range c.processes {
		p.signal(syscall.SIGSTOP)
		defer p.signal(syscall.SIGCONT)
	}
	time.Sleep(50 * time.Millisecond)
	for _, dir := range append(c.dirs(), "pd") {
		c.copyDir(c.path(dir), m.folder)
	}
	c.tell("the moment after %d commits is saved", len(m.ledger))
	return m
}

func (c *cluster) copyDir(dir, into string) {
	c.Helper()
	if _, stderr, status := c.execute("cp", "-a", "--sparse=always", dir, into); status != 0 {
		c.Fatalf("%s", stderr)
	}
}

// restoreFrom gives a directory its content of a moment.
func (c *cluster) restoreFrom(m moment, dir string) {
	c.Helper()
	check(c.T, os.RemoveAll(c.path(dir)))
	c.copyDir(fmt.Sprint(m.folder, "/", dir), c.dir)
}

// fork returns a stopped cluster for one more outage, in the same folder.
func (c *cluster) fork(t *testing.T) *cluster {
	own := new(*c)
	own.T, own.began, own.story, own.processes = t, time.Now(), nil, slices.Clone(c.processes)
	t.Cleanup(own.end)
	check(t, os.RemoveAll(c.path("cache"))) // has the state of the last resume
	outputs, _ := filepath.Glob(c.path("line*.out"))
	for _, path := range append(outputs, c.path("resume.out"), c.path(archive)) {
		check(t, os.RemoveAll(path))
	}
	return own
}

// from runs a subtest on the cluster as a crash at a moment would have left it.
func (c *sqlBank) from(m moment, name string, outage func(*sqlBank)) {
	c.crash()
	c.Run(name, func(t *testing.T) {
		own := *c
		own.cluster = c.fork(t)
		own.bank = &clients{stop: func() {}, acked: m.ledger}
		own.skipsLeases = true
		own.restoreFrom(m, "pd")
		for _, s := range c.stores {
			s.lost = false
			own.restoreFrom(m, s.dir)
		}
		outage(&own)
	})
}

// revokeLeasesOfTiDB ends the leases of a killed TiDB. resume and the next TiDB wait for them.
func (c *cluster) revokeLeasesOfTiDB() {
	c.Helper()
	answer, err := c.callEtcd("kv/range",
		object{"key": []byte("/tidb/"), "range_end": []byte("/tidb0")})
	check(c.T, err)
	var keys struct{ KVs []struct{ Lease string } }
	check(c.T, json.Unmarshal(answer, &keys))
	for _, kv := range keys.KVs {
		if kv.Lease != "" {
			_, _ = c.callEtcd("lease/revoke", object{"ID": kv.Lease}) // keys can share a lease
		}
	}
}
