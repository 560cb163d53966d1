package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A rewind deletes versions from the data, but old raft log entries may still contain them. A later
// run must not take these versions for lost writes, so it needs to know the earlier rewinds.
//
// The undo files of a repair record its rewind. Before the undo files are deleted, MarkRewind saves
// the two timestamps in the name of an empty marker file.

// Rewind is an earlier rewind of a store. It has deleted the versions in (T, Until], and all locks.
// The raft logs can still have them. Later transactions have timestamps above Until.
type Rewind struct{ T, Until mvcc.TS }

// rewindMark is the name of the marker file in the data directory. The numbers are T and Until.
const rewindMark = "tikv-repair.rewound-%d-%d"

// rewindOf reads the rewind from the undo files of the repair tx. It returns false if the repair
// has no rewind, if its files are not in place, or if its record is unreadable.
func rewindOf(tx *journal.Tx) (Rewind, bool, error) {
	var record struct {
		T       mvcc.TS `json:"to_ts"`
		Cluster struct {
			Floors replicastate.Floors `json:"floors"`
		} `json:"cluster_plan"`
	}
	// Only in these two states of the journal are all new files of the repair in place.
	if tx.J.State != journal.Done && tx.J.State != journal.Published {
		return Rewind{}, false, nil
	}
	err := tx.Plan(&record)
	if errs.Unreadable(err) {
		return Rewind{}, false, nil
	}
	if err != nil {
		return Rewind{}, false, err
	}
	// T is 0 in a repair without a rewind. Floors.TSO is the timestamp above which PD continues
	// after the repair.
	r := Rewind{record.T, record.Cluster.Floors.TSO}
	return r, r.T != 0 && r.Until != 0, nil
}

// MarkRewind creates the marker file in dir, if the repair tx has rewound the store. Call it before
// the undo files are deleted.
func MarkRewind(fs fsys.FS, dir string, tx *journal.Tx) error {
	r, ok, err := rewindOf(tx)
	if err != nil || !ok {
		return err
	}
	path := fs.PathJoin(dir, fmt.Sprintf(rewindMark, r.T, r.Until))
	if err := fsys.WriteFileSync(fs, path, nil, fsys.ModelDir(fs, dir)); err != nil {
		return err
	}
	return fsys.SyncDir(fs, dir)
}

// Rewinds returns the rewinds of which a store has undo files or a marker file.
func Rewinds(fs fsys.FS, dir string) (out []Rewind, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	for _, name := range names {
		var r Rewind
		if _, err := fmt.Sscanf(name, rewindMark, &r.T, &r.Until); err == nil {
			out = append(out, r)
		}
	}
	// The repairs that List returns count even if it also returns an error.
	repairs, listErr := journal.List(fs, dir)
	for _, tx := range repairs {
		r, ok, err := rewindOf(tx)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, r)
		}
	}
	return out, listErr
}
