package saverows

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the half that runs beside the data.

// Attach makes a directory answer Save. o must open the store without its raft logs, also while
// TiKV runs.
func Attach(at *rpc.Local, fs fsys.FS, o scan.Options) {
	s := &store{local: at, fs: fs, options: o}
	at.Attach(s)
	at.Defer(s.closeAll)
}

type store struct {
	local   *rpc.Local
	fs      fsys.FS
	options scan.Options
	// tx and kept are set by askOpen.
	tx   *journal.Tx
	kept *keptrows.Opened
	// opened are the stores that askClose closes.
	opened []*scan.Store
}

var askClose = rpc.New("rows/close", func(s *store, _ context.Context, _ rpc.Empty) (rpc.Empty,
	error) {
	return rpc.Empty{}, s.closeAll()
})

func (s *store) closeAll() (err error) {
	for _, opened := range s.opened {
		err = errors.Join(err, opened.Close())
	}
	s.opened = nil
	return err
}

// undoFiles describes the undo files of a rewind on one store.
type undoFiles struct {
	StoreID uint64
	// IsBare and Sufficient are those of keptrows.Opened, LacksPrevious that of newer.Kept.
	IsBare, LacksPrevious bool
	Sufficient            []cluster.Span
	// HasChanged: TiKV or another repair has changed the store since.
	HasChanged, IsEncrypted bool

	// The other fields come from the plan.
	Note           plan.RowsNote
	Stores, Failed []uint64
	RawEntries     int64
}

// askOpen opens the undo files of the repair with an id.
var askOpen = rpc.New("rows/open", (*store).open).Checked(rpc.NotNil)

func (s *store) open(_ context.Context, id string) (*undoFiles, error) {
	layout, err := scan.Discover(s.fs, s.local.Dir(), s.options)
	if err != nil {
		return nil, err
	}
	if s.tx, err = journal.Open(s.fs, layout.Dir, id); err != nil {
		return nil, err
	}
	var record commit.Record
	if err := s.tx.Plan(&record); err != nil {
		return nil, err
	}
	ident := raftstate.StoreIdent{ClusterID: record.ClusterID, StoreID: record.StoreID}
	if s.kept, err = keptrows.Open(s.fs, layout, s.tx, ident, s.options); err != nil {
		return nil, err
	}
	s.opened = append(s.opened, s.kept.Store)
	u := &undoFiles{StoreID: record.StoreID, IsBare: s.kept.IsBare, Sufficient: s.kept.Sufficient,
		LacksPrevious: s.kept.Kept.LacksPrevious, HasChanged: s.tx.Check() != nil,
		IsEncrypted: layout.Encrypted}
	return u, s.describePlan(u)
}

func (s *store) describePlan(u *undoFiles) error {
	p, err := agent.HeaderOf(s.tx)
	if errors.Is(err, errs.ErrIO) {
		return err
	}
	if err != nil { // the first release has rewound a single store without a plan
		p = &plan.Plan{Alone: true}
	}
	u.Failed, u.RawEntries = p.FailedStores, p.DeletedRawEntries()
	u.Note = *cmp.Or(p.RowsNote, &plan.RowsNote{Doubts: deletedrows.FindDoubts(p, false),
		ComparesPrevious: true})
	for _, part := range p.Stores {
		u.Stores = append(u.Stores, part.StoreID)
	}
	return nil
}

// repairedStore has the losses of the repairs that have followed the rewind on one store.
type repairedStore struct {
	ID    uint64
	Later []*loss.Summary
}

// askOpenRepaired opens the store as it is now, for the questions of package cluster. Its argument
// is the id of the rewind.
var askOpenRepaired = rpc.New("rows/open-repaired", (*store).openRepaired)

func (s *store) openRepaired(_ context.Context, id string) (r repairedStore, _ error) {
	opened, err := scan.Open(s.fs, s.local.Dir(), s.options)
	if err != nil {
		return r, err
	}
	s.opened = append(s.opened, opened)
	cluster.Attach(s.local, opened, 1)
	newer.AttachPrevious(s.local, opened)
	r.ID = opened.Ident.StoreID
	r.Later, err = undo.ListLossesAfter(s.fs, opened.Layout.Dir, id)
	return r, err
}

// askServe lets the undo files answer the questions of package cluster.
var askServe = rpc.New("rows/serve", (*store).serve)

func (s *store) serve(context.Context, rpc.Empty) (rpc.Empty, error) {
	newer.AttachKept(s.local, s.kept.Store, s.kept.Kept)
	return rpc.Empty{}, nil
}

// askNoteSaved notes a file among the undo files from which it was written.
var askNoteSaved = rpc.New("rows/note-saved", (*store).noteSaved)

func (s *store) noteSaved(_ context.Context, f plan.RowsFile) (rpc.Empty, error) {
	return rpc.Empty{}, keptrows.AddToNote(s.fs, s.tx, keptrows.Note{Files: []plan.RowsFile{f}})
}
