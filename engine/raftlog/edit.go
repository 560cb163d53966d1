package raftlog

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Sink receives the new files of an edit and the changes to old files. journal.Tx is a Sink. A dry
// run uses one that only counts.
type Sink interface {
	// Create opens a new file under its staged name.
	Create(final string) (vfs.File, error)
	// Add registers a complete, synced file that gets the owner and mode of like.
	Add(final, like string) error
	// Save makes a hard link in the undo files of a file that the edit stops referring to.
	Save(path string) error
	// Replace stages new content for a small file that is switched after all new files are in
	// place.
	Replace(path string, content []byte) error
	// Cut registers a file that is truncated to its first size bytes, before any new file is in
	// place.
	Cut(path string, size int64) error
	// Log registers an added file that an engine appends to. next is the file that the engine would
	// create after it.
	Log(final, next string) error
}

// Edit is a batch that has been fitted to one raft store and can be staged. Whoever uses it need
// not know which kind of store that is.
//
//	plan (reads) → Stage (writes under staged names) → Staged (reads back) → the sink publishes → Published (reads back)
type Edit interface {
	// Empty is true if nothing has to be written. Then the other methods do nothing, and Staged
	// returns the unchanged store.
	Empty() bool
	// Dirs are the directories that get staged files.
	Dirs() []string
	// Bytes is what staging writes, the copy of a cut tail included; an estimate where files are
	// compressed.
	Bytes() int64
	// Summary says what will happen to the files.
	Summary() EditCounts
	// Stage writes the new files into the sink.
	Stage(sink Sink) error
	// Staged opens the store as it will be after publishing the staged files, whose names end with
	// suffix. It verifies that the changed regions have what the batch asks for and that all other
	// regions are unchanged. The caller closes the store.
	Staged(suffix string) (Store, error)
	// Published opens the store again after publishing and verifies the same. The caller closes the
	// store.
	Published() (Store, error)
}

// EditCounts describes an edit for a preview.
type EditCounts struct {
	File     string `json:"file"`                // new log file or SST
	Regions  int    `json:"regions"`             // changed
	Entries  int    `json:"entries"`             // written
	Deleted  int    `json:"deleted,omitempty"`   // records deleted one by one; raft RocksDB only
	Cut      string `json:"cut,omitempty"`       // log file that loses its unreadable tail
	CutBytes int64  `json:"cut_bytes,omitempty"` // how much it loses
	Replaced bool   `json:"replaced,omitempty"`  // File was there, without a readable header
	// records moved out of the write-ahead log; raft RocksDB only
	FoldedLog int `json:"folded_log,omitempty"`
}

// OpenDB reads a raft RocksDB, and PlanEdit can change what it returns. The caller
// keeps db open and closes it.
func OpenDB(db *rocks.DB) (Store, error) {
	cf := db.CF(defaultCF)
	if cf == nil {
		return nil, errs.Corruptf(db.State.Path, 0, "a raft database without the column family %q",
			defaultCF)
	}
	return &dbStore{rocksStore: rocksStore{&dbKV{cf: cf}}, db: db}, nil
}

// PlanEdit prepares a batch for a store and writes nothing. s comes from Open or OpenDB
// and must stay open while the edit is used. The error has class ErrUnsupported if this store does
// not allow the change. It has class ErrCorrupt if the store has damage that an edit would make
// worse.
func PlanEdit(s Store, b *Batch, now time.Time) (Edit, error) {
	out, err := b.outcomes(s)
	if err != nil {
		return nil, err
	}
	switch s := s.(type) {
	case *Engine:
		return planEngine(s, b, out)
	case *dbStore:
		const rewriteAll = false
		return planRocks(s, b, out, now, rewriteAll)
	}
	return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "plan raft edit",
		Reason: fmt.Sprintf("a %T can only be read", s),
		Advice: hint.Words("open the raft database with OpenDB")}
}

// noRegion is the region of an error that concerns no single region.
const noRegion = 0

// readBackError returns the error for an edited store with unexpected content.
func readBackError(region uint64, format string, args ...any) error {
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the edited raft log back", Region: region,
		Reason: fmt.Sprintf(format, args...)}
}

// verify compares a store after an edit with the one before: changed regions have their outcome,
// all others their state and their bounds.
func verify(before, after Store, out []*outcome) error {
	oldIDs, err := before.Regions()
	if err != nil {
		return err
	}
	newIDs, err := after.Regions()
	if err != nil {
		return err
	}
	changed := map[uint64]*outcome{}
	for _, o := range out {
		changed[o.region] = o
	}
	ids := slices.Concat(oldIDs, newIDs)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if changed[id] != nil {
			continue
		}
		if err := verifyUnchanged(before, after, id); err != nil {
			return err
		}
	}
	for _, o := range out {
		if err := o.verify(before, after); err != nil {
			return err
		}
	}
	return nil
}

// verifyUnchanged returns an error if the raft state or the bounds of a region's log have changed.
func verifyUnchanged(before, after Store, id uint64) error {
	a, aok, err := before.RaftState(id)
	if err != nil {
		return err
	}
	b, bok, err := after.RaftState(id)
	if err != nil {
		return err
	}
	if aok != bok || !bytes.Equal(a, b) {
		return readBackError(id, "its raft state changed from %X to %X", a, b)
	}
	f1, l1, ok1, err := before.Bounds(id)
	if err != nil {
		return err
	}
	f2, l2, ok2, err := after.Bounds(id)
	if err != nil {
		return err
	}
	if f1 != f2 || l1 != l2 || ok1 != ok2 {
		return readBackError(id, "its entries changed from %d..%d to %d..%d", f1, l1, f2, l2)
	}
	return nil
}

// verify checks that the region in after has the expected raft state, bounds and new entries.
func (o *outcome) verify(before, after Store) error {
	// Expect the raft state of the batch. Without one, expect the old state, or none after a Clean.
	want, have := o.put.get(stateKey)
	if !have && !o.cleaned {
		var err error
		if want, have, err = before.RaftState(o.region); err != nil {
			return err
		}
	}
	got, ok, err := after.RaftState(o.region)
	if err != nil {
		return err
	}
	if ok != have || !bytes.Equal(got, want) {
		return readBackError(o.region, "its raft state is %X, want %X", got, want)
	}
	first, last, ok := o.bounds()
	gotFirst, gotLast, gotAny, err := after.Bounds(o.region)
	if err != nil {
		return err
	}
	if gotFirst != first || gotLast != last || gotAny != ok {
		return readBackError(o.region, "its entries are %d..%d, want %d..%d", gotFirst, gotLast,
			first, last)
	}
	if len(o.added) == 0 {
		return nil
	}
	i := 0
	err = after.Entries(o.region, o.added[0].Index, last+1, func(e raftstate.Entry) error {
		if i >= len(o.added) || e.Index != o.added[i].Index || !bytes.Equal(e.Raw, o.added[i].Raw) {
			return readBackError(o.region, "entry %d is not the one that was written", e.Index)
		}
		i++
		return nil
	})
	if err != nil {
		return err
	}
	if i != len(o.added) {
		return readBackError(o.region, "%d of %d new entries are there", i, len(o.added))
	}
	return nil
}
