package guard

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// keeper is a replica that serves a span after the repair, with its rows. These are its data, and
// the unapplied entries that it keeps.
type keeper struct {
	*replica
	*source
	old           *replica // that its store has there before the repair; nil: none
	applied, last uint64
	// log has the rows of the unapplied entries, by a hash of the key; nil until a row is missed.
	log map[plan.Fingerprint]logged
	// waits: TiKV has yet to apply a snapshot or an ingest, which may bring any row.
	waits bool
}

// logged is what unapplied entries do to a row: the newest commit, and the last prewrite.
type logged struct{ commit, start mvcc.TS }

func (g *guard) newKeeper(r *replica, here []*replica, in plan.Span) (*keeper, error) {
	s := g.stores[r.store]
	k := &keeper{replica: r, source: newSource(s.Store, s.mode, in), old: on(here, r.store, false)}
	if a := r.action; a != nil {
		k.applied, k.last, k.waits = a.New.Applied, a.New.Last, a.New.State == raftstate.Applying
		return k, nil
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil && !base.Unreadable(err) {
		return nil, err
	}
	d := raftstate.Derive(raft, r.record.Apply)
	k.applied, k.last, k.waits = d.Applied, d.Last, r.record.State.State == raftstate.Applying
	return k, nil
}

// outcome is what a replica has of a row, compared with one version. The better is the higher.
type outcome int

const (
	older  outcome = iota // an older version, or the version without its value
	absent                // no version
	newer                 // a newer version, or the version is on its way
	same                  // the version
)

// look compares the keeper's row with a version.
func (k *keeper) look(x version) outcome {
	newest, found, has := k.find(x)
	switch {
	case found && newest.commit > x.commit && !has:
		return newer
	case has && (newest.commit > x.commit || k.hasValue(newest)):
		return same
	}
	if l, ok := k.readLog()[plan.FingerprintOf(x.key)]; ok &&
		(l.commit >= x.commit || l.start == x.start) || !x.raw && k.locks(x) {
		return newer
	}
	if found {
		return older
	}
	return absent
}

func (k *keeper) readLog() map[plan.Fingerprint]logged {
	if k.log != nil {
		return k.log
	}
	k.log = map[plan.Fingerprint]logged{}
	k.note(raftlog.Readable(k.s.Raft, k.ID, k.applied+1, raftlog.After(k.last), func(error) {},
		func(e raftstate.Entry) error {
			if cmd, err := raftstate.Decode(e); err == nil {
				for _, q := range cmd.Requests {
					k.add(q)
				}
			}
			return nil
		}))
	return k.log
}

func (k *keeper) add(q raftstate.Request) {
	k.waits = k.waits || q.Op == raftstate.OpIngest
	key := append([]byte{mvcc.DataPrefix}, q.Key...)
	if q.Op != raftstate.OpPut || bytes.Compare(key, k.lower) < 0 ||
		bytes.Compare(key, k.upper) >= 0 {
		return
	}
	if x, ok := decode(k.mode, q.CF, key, q.Value); ok {
		id := plan.FingerprintOf(x.key)
		k.log[id] = logged{max(k.log[id].commit, x.commit), k.log[id].start}
	} else if start := prewrite(q.Value); q.CF == scan.CFLock && start != mvcc.MaxTS {
		id := plan.FingerprintOf(key)
		k.log[id] = logged{k.log[id].commit, start}
	}
}
