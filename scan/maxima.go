package scan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Maxima has the largest id and the largest timestamp in a store. If PD gives out one of them
// again, the cluster is corrupted.
type Maxima struct {
	ID      uint64 // of stores, regions and peers
	IDWhere string
	TS      mvcc.TS // of commits, transactions, locks
	TSWhere string
	// Newest is the result of NewestCommit.
	Newest  mvcc.TS
	Regions int // number of region records
}

// add raises the maxima to those of f. format and args describe where f was found.
func (m *Maxima) add(f raftstate.Facts, format string, args ...any) {
	if f.MaxID > m.ID {
		m.ID, m.IDWhere = f.MaxID, fmt.Sprintf(format, args...)
	}
	if f.MaxTS > m.TS && f.MaxTS != mvcc.MaxTS {
		m.TS, m.TSWhere = f.MaxTS, fmt.Sprintf(format, args...)
	}
}

// Maxima reads the store identity, all region records, the write-ahead log, the locks and the raft
// log of every region. It includes tombstones. It reads an SST of the write column family only if
// the SST properties cannot be trusted. It skips the default column family: a value there is
// older than its lock or write record.
//
// The store must have been opened with its raft store. If errs.Unreadable accepts the error, some
// parts cannot be read, and the result is that of the others.
func (s *Store) Maxima() (*Maxima, error) {
	m := &Maxima{}
	m.add(raftstate.Facts{MaxID: s.Ident.StoreID}, "the id of the store %s", s.Layout.Dir)
	var damage error
	m.Newest, damage = s.NewestCommit()
	if damage != nil && !errs.Unreadable(damage) {
		return nil, damage
	}
	m.add(raftstate.Facts{MaxTS: m.Newest}, "newest commit in %s", s.Layout.Dir)
	err := s.EachLock(func(at LockAt) error {
		var f raftstate.Facts
		f.AddLocks(at.Locks)
		m.add(f, "lock in %s", s.Layout.Dir)
		return nil
	})
	if err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	damage = cmp.Or(damage, err)
	// The raft store can have regions without a record, and the other way round.
	ids, err := s.Raft.Regions()
	if err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	damage = cmp.Or(damage, err)
	truncated := map[uint64]uint64{}
	err = s.EachRegion(func(r Region) error {
		if r.Apply != nil {
			truncated[r.ID] = r.Apply.TruncatedState.Index
		}
		m.Regions++
		ids = append(ids, r.ID)
		f := raftstate.Facts{MaxID: r.State.Region.MaxID()}
		if t := r.State.MergeState; t != nil && t.Target != nil {
			f.MaxID = max(f.MaxID, t.Target.MaxID())
		}
		m.add(f, "record of region %d in %s", r.ID, s.Layout.Dir)
		return nil
	})
	if err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	damage = cmp.Or(damage, err)
	slices.Sort(ids)
	err = s.addLogMaxima(m, slices.Compact(ids), truncated)
	if err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	return m, cmp.Or(damage, err)
}

// addLogMaxima reads every entry of the raft log, unapplied ones too: an unapplied split has
// already given out ids, and an unapplied write may have been acknowledged. truncated has the
// truncated index of each region. The entries up to that index are applied, and TiKV never reads
// them again. So their damage is no error.
func (s *Store) addLogMaxima(m *Maxima, regions []uint64,
	truncated map[uint64]uint64) (damage error) {
	ph := progress.Begin(s.FS, "reading the raft logs").Items(len(regions), "regions")
	defer ph.End()
	// The regions are read in parallel. then.Do runs the changes of m and damage one after the
	// other, in the order of the regions.
	err := s.InOrder(len(regions), func(i int, then fsys.Then) error {
		if err := ph.Did(1); err != nil {
			return err
		}
		id := regions[i]
		noteDamage := func(err error) { then.Do(func() { damage = cmp.Or(damage, err) }) }
		top, err := s.readLogMaxima(id, truncated[id], then, noteDamage)
		if err != nil && !errs.Unreadable(err) {
			return err
		}
		then.Do(func() {
			const entry = "log entry %d of region %d in %s"
			dir := s.Layout.RaftDir
			m.add(raftstate.Facts{MaxID: id}, "raft state of region %d in %s", id, dir)
			m.add(raftstate.Facts{MaxID: top.MaxID}, entry, top.idIndex, id, dir)
			m.add(raftstate.Facts{MaxTS: top.MaxTS}, entry, top.tsIndex, id, dir)
			damage = cmp.Or(damage, err)
		})
		return nil
	})
	return cmp.Or(err, damage)
}

// logMaxima has the maxima of one raft log, and the indexes of the entries that have them.
type logMaxima struct {
	raftstate.Facts
	idIndex, tsIndex uint64
}

// add raises the maxima by an entry. It returns an error if the entry does not decode.
func (top *logMaxima) add(e raftstate.Entry) error {
	c, err := raftstate.Decode(e)
	if err != nil {
		return err
	}
	var f raftstate.Facts
	f.Add(&c)
	if f.MaxID > top.MaxID {
		top.MaxID, top.idIndex = f.MaxID, e.Index
	}
	if f.MaxTS > top.MaxTS && f.MaxTS != mvcc.MaxTS {
		top.MaxTS, top.tsIndex = f.MaxTS, e.Index
	}
	return nil
}

// readLogMaxima reads the raft log of the region with an id. It skips damaged entries, and calls
// noteDamage for those above the truncated index. With an error, top has the maxima so far.
func (s *Store) readLogMaxima(id, truncated uint64, then fsys.Then,
	noteDamage func(error)) (top logMaxima, err error) {
	if log := s.findIntactLog(id); log != nil {
		return log.top, nil
	}
	// read raises top by the entries in [from, to).
	read := func(from, to uint64, onDamage func(error)) error {
		onUnreadable := func(err error) {
			s.MetThen(then)(err) // for Store.Damage
			onDamage(err)
		}
		return raftlog.Readable(s.Raft, id, from, to, onUnreadable, func(e raftstate.Entry) error {
			if err := top.add(e); err != nil {
				onDamage(&errs.Error{Class: errs.ErrCorrupt,
					Op: "read log entry", Path: s.Layout.RaftDir, Region: id,
					Reason: fmt.Sprintf("entry %d", e.Index), Err: err,
					Advice: hint.Say("`raft-log --region %d %D`", id, s.Layout.Dir)})
			}
			return nil
		})
	}
	first, last, _, err := s.Raft.Bounds(id)
	if err != nil {
		return top, err
	}
	// Read the truncated entries that still exist, and then those that TiKV needs.
	firstNeeded := max(first, raftlog.After(min(truncated, last)))
	if first < firstNeeded {
		ignoreDamage := func(error) {}
		if err := read(first, firstNeeded, ignoreDamage); err != nil {
			return top, err
		}
	}
	err = read(firstNeeded, raftlog.After(last), noteDamage)
	return top, err
}
