package faults

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A lull can leave a lock whose transaction has committed. Before the repair, the operator tries
// mend --key on it, on a copy of the disks. The primary key is in another region, and its stores
// may lag, be lost, or not be passed. mend may then refuse, but it must never delete the row.

const wrongLock findingKind = "mend resolves a lock wrongly"

// judgeLockMends runs mend --key on each store, first alone, and then with all other stores.
func (p *person) judgeLockMends() {
	if p.life.lull == nil || p.life.lull.forgotten.start == 0 || !p.undamaged() {
		return
	}
	user, _, err := mvcc.DecodeBytes([]byte(p.life.lull.forgotten.row))
	must(p.t, err)
	key, mem := fmt.Sprintf("%X", user), clone(p.t, p.mem)
	for _, dir := range p.dirs() {
		args := []string{"mend", "--key", key, "--force=multi-store", "--yes", dir}
		p.judgeLockMend(clone(p.t, mem), dir, args)
		for _, other := range p.dirs() {
			if other != dir {
				args = append(args, "--other-store", other)
			}
		}
		p.judgeLockMend(mem, dir, args)
	}
}

// judgeLockMend demands that a mend commits the lock, or refuses and keeps it.
func (p *person) judgeLockMend(mem *vfs.MemFS, dir string, args []string) {
	before, _ := p.readLockedRow(mem, dir)
	s := p.runOn(mem, 0, args)
	after, committed := p.readLockedRow(mem, dir)
	wasLocked, isLocked, isCommitted := before != 0, after != 0, committed[before]
	switch {
	case s.status == 1 && s.says("unresolved-locks") && isLocked == wasLocked:
	case s.status != 0:
		p.find(badStatus, "mend --key ends with %d: %.300s", s.status, s.lastError())
	case wasLocked && (isLocked || !isCommitted || !s.says("1 lock committed")):
		p.find(wrongLock, "%s: locked %t, committed %t", dir, isLocked, isCommitted)
	}
}

// readLockedRow reads the row of the lull's lock on a store. It returns the start_ts of its lock, 0
// without one, and the start_ts of its true versions. A store that was down can have the lock of an
// earlier transaction there.
func (p *person) readLockedRow(mem *vfs.MemFS, dir string) (locked mvcc.TS,
	committed map[mvcc.TS]bool) {
	n, err := load(fixtures.Disk(mem), dir)
	must(p.t, err)
	defer n.Close()
	row := p.life.lull.forgotten.row
	committed = map[mvcc.TS]bool{}
	for _, r := range n.replicas {
		records := n.recordsIn(r.Region)
		if raw := records[slot{scan.CFLock, row}]; raw != "" {
			lock, err := mvcc.ParseLock([]byte(raw))
			must(p.t, err)
			locked = lock.StartTS
		}
		for _, v := range p.life.history[row] {
			committed[v.start] = committed[v.start] || records[writeSlot(row, v.commit)] != ""
		}
	}
	return locked, committed
}
