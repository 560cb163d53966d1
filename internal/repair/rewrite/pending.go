package rewrite

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// PendingFiles lists received snapshots and files in import/ that may hold records above T: TiKV
// could apply them after the rewind. It lists either all files of a snapshot or none. It skips the
// snapshots of peers in state Applying, because problem.RegionState reports these peers.
func PendingFiles(s *scan.Store, t mvcc.TS) ([]string, []problem.Problem, error) {
	applying := map[uint64]bool{}
	for _, r := range s.Regions {
		applying[r.ID] = r.State.State == raftstate.Applying
	}
	var out []string
	above := func(path string) bool { return mayHoldAbove(s.FS, path, t) }
	snapshots, err := pending.Snapshots(s)
	if err != nil {
		return nil, nil, err
	}
	for _, sn := range snapshots {
		files := sn.Paths()
		if sn.Received && !applying[sn.Key.Region] && slices.ContainsFunc(files, above) {
			out = append(out, files...)
		}
	}
	imports, err := pending.Imports(s)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range imports {
		if above(f.Path) {
			out = append(out, f.Path)
		}
	}
	// An interrupted run refuses to read files, which mayHoldAbove cannot tell from damage.
	if err := progress.Refused(s.FS); err != nil {
		return nil, nil, err
	}
	slices.Sort(out)
	var ps []problem.Problem
	for _, p := range out {
		ps = append(ps, &problem.PendingFile{Store: s.Ident.StoreID, Path: p})
	}
	return out, ps, nil
}

// mayHoldAbove tells whether a pending file may hold a record above T. It is true for files that
// are damaged or not an SST, except empty ones and the .meta file of a snapshot.
func mayHoldAbove(fs fsys.FS, path string, t mvcc.TS) bool {
	if strings.HasSuffix(path, ".meta") {
		return false
	}
	if st, err := fs.Stat(path); err == nil && st.Size() == 0 {
		return false
	}
	r, err := sst.Open(fs, path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
	if err != nil {
		return true
	}
	defer r.Close()
	it := r.NewIter()
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if _, ts, txn := mvcc.SplitKey(it.Key().User); !txn || ts > t {
			return true
		}
	}
	return it.Err() != nil
}
