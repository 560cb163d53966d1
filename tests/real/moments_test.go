package real

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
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

// from runs a subtest on the cluster as a crash at a moment would have left it.
func (c *sqlBank) from(m moment, name string, outage func(*sqlBank)) {
	c.crash()
	c.Run(name, func(t *testing.T) {
		own := *c
		own.cluster = new(*c.cluster)
		own.T, own.story, own.processes = t, nil, slices.Clone(c.processes)
		own.bank = &clients{stop: func() {}, acked: m.ledger}
		own.skipsLeases = true
		t.Cleanup(own.end)
		check(t, os.RemoveAll(c.path("cache"))) // has the state of the last resume
		check(t, os.RemoveAll(c.path("resume.out")))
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
	call := func(path string, body object) ([]byte, error) {
		b, err := json.Marshal(body)
		check(c.T, err)
		return request(http.MethodPost, "http://"+c.pdAddress+"/v3/"+path, b)
	}
	answer, err := call("kv/range", object{"key": []byte("/tidb/"), "range_end": []byte("/tidb0")})
	check(c.T, err)
	var keys struct{ KVs []struct{ Lease string } }
	check(c.T, json.Unmarshal(answer, &keys))
	for _, kv := range keys.KVs {
		if kv.Lease != "" {
			_, _ = call("lease/revoke", object{"ID": kv.Lease}) // keys can share a lease
		}
	}
}
