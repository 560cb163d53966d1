package resets

import (
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// OpenKept opens the undo files of the newest repair of a store. The caller must close their store.
func OpenKept(fs fsys.FS, dir string) (*keptrows.Opened, error) {
	layout, err := scan.Discover(fs, dir, scan.Options{})
	if err != nil {
		return nil, err
	}
	all, err := journal.List(fs, dir)
	if err != nil {
		return nil, err
	}
	return keptrows.Open(fs, layout, all[len(all)-1], raftstate.StoreIdent{}, scan.Options{})
}

// KeptValues returns the long values of the rows' versions after t, by the database keys of these
// versions. It reads only the undo files. It fails if they lack a value.
func KeptValues(fs fsys.FS, dir string, t mvcc.TS) (_ map[string]string, err error) {
	kept, err := OpenKept(fs, dir)
	if err != nil {
		return nil, err
	}
	values, all := cluster.NewLongValues(kept.Store), map[string]string{}
	defer func() { err = errors.Join(err, values.Close(), kept.Store.Close()) }()
	in, err := kept.Store.DB.CF(scan.CFWrite).NewStream(nil, nil, nil)
	if err != nil {
		return nil, err
	}
	for ok := in.First(); ok && err == nil; ok = in.Next() {
		row, commit, _ := mvcc.SplitKey(in.User())
		write, _ := mvcc.ParseWrite(in.Value())
		if commit <= t || !write.NeedsDefault() || keyrange.IsIndexKey(row[1:]) {
			continue
		}
		var r cluster.Row
		r.Key, _ = mvcc.UserKey(row)
		err = values.Fill(&r, write)
		if r.Err != nil {
			err = fmt.Errorf("version %X: %w", in.User(), r.Err)
		}
		all[string(in.User())] = string(r.Value)
	}
	return all, errors.Join(err, in.Close())
}
