package agent

import (
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// KeepRows completes the undo files, so that the rows which the rewind deletes can be read from
// them. It comes between Fence and Commit, while the store is part of a cluster.Cluster.
var KeepRows = rpc.New("store/keep-rows", (*agent).keepRows)

func (a *agent) keepRows(ctx context.Context, r keptrows.Request) (rpc.Empty, error) {
	sc := a.change
	rows, _ := rpc.State[*cluster.Local](a.local) // Prepare has attached it
	from := keptrows.Source{Store: sc.Store, Rows: rows, Tx: sc.Tx, T: sc.plan.ToTS,
		HasRoom: func(context.Context) (bool, error) { return true, nil }}
	if c := sc.Change; c != nil {
		from.HasRoom, from.Plan = c.HasRoom, sc.kept
	}
	links, err := keptrows.Write(ctx, from, r)
	if err == nil && links != nil {
		err = sc.hold(links)
	}
	return rpc.Empty{}, a.explainStop(err)
}

// hold lets Commit link some files into the undo files.
func (sc *storeChange) hold(paths []string) (err error) {
	sc.Change.Hold, err = fsys.Existing(sc.Store.FS, paths) // a blob file may be missing
	return err
}

// planKeeping decides how the undo files keep the rows of the rewind.
func (sc *storeChange) planKeeping() (err error) {
	if err := sc.noteRowsOfEntries(); err != nil {
		return err
	}
	effect, mustCopy := sc.Change.Effect, sc.copiesRows || sc.heal != nil
	sc.kept, err = keptrows.NewPlan(sc.Store, effect, sc.entryBytes, mustCopy)
	if err != nil || sc.Tx == nil {
		return err
	}
	links, err := keptrows.RecallLinks(sc.Store, sc.Tx, effect)
	return cmp.Or(errs.IgnoreUnreadable(err), sc.hold(links))
}

// noteRowsOfEntries measures the unapplied entries, and tells the rewind their rows. That is for
// the estimates: KeepRows sees the entries applied, and so also the rows of ingested files.
func (sc *storeChange) noteRowsOfEntries() error {
	log := sc.Store.Raft
	for _, l := range sc.unapplied {
		err := log.Entries(l.Region, l.Applied+1, l.Last+1, func(e raftstate.Entry) error {
			sc.entryBytes += int64(len(e.Raw))
			if e.Index <= l.AppliedFirst {
				return nil
			}
			command, _ := raftstate.Decode(e) // after an error, it has no requests
			for _, r := range command.Requests {
				key := append([]byte{mvcc.DataPrefix}, r.Key...)
				if row, _, ok := mvcc.SplitKey(key); ok && r.CF == scan.CFWrite {
					sc.Change.Effect.NoteChanged(row)
				} else if r.CF == scan.CFLock {
					sc.Change.Effect.NoteChanged(key)
				}
			}
			return nil
		})
		if errs.IgnoreUnreadable(err) != nil {
			return err
		}
	}
	return nil
}
