package raftlog

import (
	"io"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Renewal is an Edit that replaces all files of a raft store by one new raft-engine file. It is for
// a store whose damaged files keep TiKV from starting, so that adding a file is not enough. The new
// file has the readable content of the old store, followed by the Batch b with the changes of the
// repair. The files of the directory, by number:
//
//	… N-1 | N                    before
//	… N-1 | N | N+1 [ours]       after the rename: TiKV still does not start
//	N+1 [ours]                   after the old files are removed
type Renewal struct {
	fs  fsys.FS
	old Store
	b   *Batch
	// outcomes are the expected states of the regions that b changes.
	outcomes []*outcome

	// final is the path of the new file in dir.
	dir, final string
	next       string // the file that an engine would begin after final
	// version and seq are the format version and the number of the new file.
	version uint64
	seq     uint64
	// replaced are the old files, which the caller removes after publishing.
	replaced []string
	// firstNeeded returns the first entry of a region that is copied.
	firstNeeded func(region uint64) uint64
	// bytes is the estimated size of the new file.
	bytes int64
}

// PlanRenewal prepares the new store in dir, and writes nothing. old is the readable content of the
// old store, and replaced are its files. The caller removes them after it has published the edit.
//
// needed returns the first log entry of a region that is still in use. Earlier entries are not
// copied. If a needed entry cannot be read, b must delete the region's log and state with Clean.
//
// If old is a RocksDB instead of raft-engine, the result is an edit that rewrites it as one SST.
func PlanRenewal(fs fsys.FS, old Store, dir string, replaced []string,
	needed func(region uint64) uint64, b *Batch, now time.Time) (Edit, error) {
	if s, ok := old.(*dbStore); ok {
		expected, err := b.outcomes(old)
		if err != nil {
			return nil, err
		}
		const rewriteAll = true
		return planRocks(s, b, expected, now, rewriteAll)
	}
	expected, err := b.outcomes(trimmedStore{old, needed})
	if err != nil {
		return nil, err
	}
	r := &Renewal{fs: fs, old: old, b: b, outcomes: expected, dir: dir, version: 1, seq: 1,
		bytes:    b.Size(),
		replaced: replaced, firstNeeded: needed}
	if e, ok := old.(*Engine); ok {
		for _, f := range e.report.Files {
			r.version = max(r.version, f.Version)
			r.seq = max(r.seq, f.Seq+1)
			r.bytes += f.Valid
		}
	}
	r.final = fs.PathJoin(dir, FileName(Append, r.seq))
	r.next = fs.PathJoin(dir, FileName(Append, r.seq+1))
	return r, nil
}

// Empty and the following methods implement Edit.
func (r *Renewal) Empty() bool { return false }

func (r *Renewal) Dirs() []string { return []string{r.dir} }

func (r *Renewal) Bytes() int64 { return r.bytes }

func (r *Renewal) Summary() EditCounts {
	return EditCounts{File: r.final, Regions: len(r.outcomes), Replaced: true}
}

// Stage writes the new file into sink, under a temporary name.
func (r *Renewal) Stage(sink Sink) error {
	if err := fsys.MakeDir(r.fs, r.dir); err != nil {
		return err
	}
	// like is the file whose owner and mode the new file gets. If the directory is empty, fsys.Like
	// returns the directory itself. Then look in its parent.
	like, err := fsys.Like(r.fs, r.fs.PathJoin(r.dir, "LOCK"))
	if like == r.dir {
		like, err = fsys.Like(r.fs, r.fs.PathJoin(r.fs.PathDir(r.dir), "LOCK"))
	}
	if err != nil {
		return err
	}
	return stageLog(sink, r.final, like, r.next, r.write)
}

// write writes all regions that the batch does not clean, one after the other, and then the batch.
func (r *Renewal) write(w io.Writer) error {
	l := &logWriter{w: w, sig: signature(r.version, r.seq), buf: AppendHeader(nil, r.version)}
	if err := l.flush(); err != nil {
		return err
	}
	ids, err := r.old.Regions()
	if err != nil {
		return err
	}
	if e, ok := r.old.(*Engine); ok {
		ids = e.Groups() // also group 0, and the groups that have neither a raft state nor entries
	}
	cleaned := map[uint64]bool{}
	for _, o := range r.outcomes {
		cleaned[o.region] = o.cleaned
	}
	for _, id := range ids {
		if cleaned[id] {
			continue
		}
		b, err := contentOf(r.old, id, r.firstNeeded(id))
		if err != nil {
			return err
		}
		if err := l.add(b); err != nil {
			return err
		}
	}
	if err := l.add(r.b); err != nil {
		return err
	}
	return l.endBatch()
}

// contentOf returns a batch that recreates a region of s: its keys, and its entries from the index
// from on.
func contentOf(s Store, id, from uint64) (*Batch, error) {
	b := &Batch{}
	if e, ok := s.(*Engine); ok {
		for _, k := range e.Keys(id) {
			v, _ := e.Value(id, k)
			b.add(batchOp{kind: opPut, region: id, key: k, value: v})
		}
	} else if raw, ok, err := s.RaftState(id); err != nil {
		return nil, err
	} else if ok {
		b.add(batchOp{kind: opPut, region: id, key: []byte(stateKey), value: raw})
	}
	first, last, ok, err := s.Bounds(id)
	if err != nil {
		return b, err
	}
	first = max(first, from)
	if !ok || first > last {
		return b, nil
	}
	op := batchOp{kind: opEntries, region: id}
	err = s.Entries(id, first, After(last), func(e raftstate.Entry) error {
		e.Raw = slices.Clone(e.Raw)
		op.entries = append(op.entries, e)
		return nil
	})
	b.add(op)
	return b, err
}

// Staged opens and verifies the store as it will be after publishing. An overlay hides the old
// files, and shows the staged file, whose name ends with suffix, under its final name.
func (r *Renewal) Staged(suffix string) (Store, error) {
	gone := map[string]bool{}
	for _, f := range r.replaced {
		gone[f] = true
	}
	return r.openAndVerify(overlay{FS: r.fs, staged: map[string]string{r.final: r.final + suffix},
		gone: gone})
}

func (r *Renewal) Published() (Store, error) { return r.openAndVerify(r.fs) }

// openAndVerify reads the new store, and compares its regions with the old ones and the batch.
func (r *Renewal) openAndVerify(fs fsys.FS) (Store, error) {
	after, _, err := Open(fs, r.dir, Options{Mode: Absolute})
	if err != nil {
		return nil, err
	}
	return after, verify(trimmedStore{r.old, r.firstNeeded}, after, r.outcomes)
}

// trimmedStore is a store without the log entries that are not in use any more.
type trimmedStore struct {
	Store
	needed func(region uint64) uint64
}

func (u trimmedStore) Bounds(region uint64) (first, last uint64, ok bool, err error) {
	first, last, ok, err = u.Store.Bounds(region)
	if err != nil {
		return 0, 0, false, err
	}
	first = max(first, u.needed(region))
	if !ok || first > last {
		return 0, 0, false, nil
	}
	return first, last, true, nil
}
