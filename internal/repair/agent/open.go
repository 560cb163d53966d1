package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the calls with which the driver of a repair opens a store and learns of its damage.
// They run on the store's host, where an agent keeps the store open between calls. Open locks and
// opens the store. Salvage then searches it for damage, and hides the unreadable parts from
// readers.
//
// Job.Reading says how much Salvage reads. With ReadAll, it searches all files. With ReadQuick, it
// searches only if the store has already shown damage; MetDamage tells whether later reads have met
// any. With ReadStrict, damage is an error, and CheckReads finds it even if its reader has gone on.

// openedStore is a store that is open for a plan.
type openedStore struct {
	*scan.Store
	// problems are those of collect.StoreProblems; the planner finds all others. They are computed
	// again after salvage, and whenever the store gets lost records back.
	problems []problem.Problem
	// heal has the damage that salvage has found; nil: no file is known to be damaged.
	heal *salvage.Plan
	// possible are the store ids that fit the regions. Open sets them if the store of a mend has
	// lost its identity.
	possible []uint64
	// unread is true if salvage has skipped the search for damage in the SSTs.
	unread bool
	// searched is true if salvage has made that search.
	searched bool
	// firstDamage is the first error with which a read has met a damaged file. It stays nil with
	// ReadAll.
	firstDamage atomic.Pointer[error]
	// rollBack is set from Savepoint to Restart.
	rollBack func() error
}

// openAny opens a store through the function open. It accepts a damaged store, unless how is
// ReadStrict. It accepts none with files that this tool does not understand.
func openAny(so scan.Options, how Reading,
	open func(scan.Options) (*scan.Store, error)) (*openedStore, error) {
	// Remember where compacted raft log entries are: they may give lost records back.
	so.History = so.History || how == ReadAll
	s := new(openedStore)
	if how != ReadAll {
		so.OnDamage = func(err error) { s.firstDamage.CompareAndSwap(nil, &err) }
	}
	var err error
	if how == ReadStrict {
		s.Store, err = open(so)
	} else {
		s.Store, err = commit.OpenDamaged(so, open)
	}
	if err != nil {
		return nil, err
	}
	if err := refuseUnsupported(s.Store); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// refuseUnsupported fails if the store has shown a format that this tool does not understand. To go
// on would take that format for damage.
func refuseUnsupported(s *scan.Store) error {
	for _, p := range s.Damage() {
		if p, ok := p.(*problem.UnsupportedFormat); ok {
			return commit.Refusal("read", p.Path, []problem.Problem{p}, nil)
		}
	}
	return nil
}

// salvage searches the store for damage, and takes the unreadable parts out of its view. It skips
// the search, and sets s.unread, if how is not ReadAll and no damage has shown so far. It never
// heals a store with tablets (partitioned-raft-kv).
func (s *openedStore) salvage(threads int, how Reading, mend *plan.Mend) (err error) {
	s.unread = how != ReadAll && !s.showsDamage()
	s.searched = !s.unread
	if s.searched && !s.Layout.Tablets {
		s.heal, err = salvage.All(s.Store, threads, mend)
	}
	s.problems = collect.StoreProblems(s.Store)
	return cmp.Or(err, refuseUnsupported(s.Store))
}

// hasMetDamage tells whether reading the store has met damage that salvage has not looked for.
func (s *openedStore) hasMetDamage() bool { return s.unread && s.showsDamage() }

// showsDamage tells whether all that was read so far has shown any damage.
func (s *openedStore) showsDamage() bool {
	return s.firstDamage.Load() != nil || len(s.Damage()) > 0 ||
		slices.ContainsFunc(s.Databases(), (*rocks.DB).HasSalvaged)
}

// Opened is the state of an opened store.
type Opened struct {
	ClusterID, StoreID uint64 // 0: unknown
	APIVersion         int32  // a raftstate.APIVersion
	// Damaged: damage was met so far, the identity is lost, or Salvage has found something to heal.
	Damaged bool
	// RegionsLost asks the driver to offer region descriptors from PD and other stores. It is set
	// if a damaged SST or write-ahead log may have had region records, and always for the store of
	// a mend.
	RegionsLost bool
	// Unrecorded are the regions that have a raft log, and whose record was in a damaged SST.
	Unrecorded []uint64
	// Possible are the ids that the regions allow, if the store of a mend has lost its identity.
	Possible []uint64
	// Encrypted: the store has encryption at rest, or has had it.
	Encrypted bool
	Load      Load // how much the job has to read; only Open sets it
	// Warnings are no reason to refuse. Notes are the warnings that are usual after a restore.
	Warnings, Notes []string
	// DroppedTails describes the incomplete ends of files, as a killed process leaves them.
	DroppedTails []string
}

// Locate implements rpc.Located: it makes the messages name the host of the store.
func (o *Opened) Locate(h rpc.Host) {
	locateTexts(h, o.Warnings)
	locateTexts(h, o.Notes)
	locateTexts(h, o.DroppedTails)
}

func (a *agent) state() *Opened {
	s := a.opened
	return &Opened{ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		APIVersion:  int32(s.Ident.APIVersion),
		Damaged:     len(s.Damage()) > 0 || s.IdentLost || s.heal != nil,
		RegionsLost: s.RegionsLost() || a.job.Mend != nil, Possible: s.possible,
		Encrypted: s.MayBeEncrypted(), Unrecorded: collect.Unrecorded(s.Store)}
}

// Open locks and opens the store.
var Open = rpc.New("store/open", (*agent).open).Checked(rpc.NotNil)

func (a *agent) open(ctx context.Context, j Job) (*Opened, error) {
	a.closeStore()
	so := a.startJob(ctx, j)
	so.Memo, so.History = &a.memo, j.Quick // Probe reads the compacted entries
	if j.Sums != nil {
		// A pass over all rows will then also compute the checksum of each replica.
		so.Sums = &scan.Sums{Rule: *j.Sums, At: j.T}
	}
	s, err := openAny(so, j.Reading, func(so scan.Options) (*scan.Store, error) {
		return scan.Open(a.fs, a.dir, so)
	})
	if err != nil {
		return nil, a.explainStop(a.explainUnreadable(err))
	}
	a.opened, a.logs = s, collect.NewLogCache(j.Memory)
	if j.OnlyAnswers {
		// A mend repairs another store. Let the loss check look up rows in this one.
		a.local.Attach(lossCheckLocal(s.Store, j.Now))
	} else if j.Mend != nil && s.IdentLost {
		// Take the ids that the operator has stated, or the only store id that fits the regions.
		if s.possible, err = identifyAsTold(s.Store, j); err != nil {
			return nil, a.explainStop(err)
		}
	}
	s.problems = collect.StoreProblems(s.Store)
	// Forecast the remaining work, for the display of progress.
	const damageSearched = false
	forecastFromJob(s.Store, j, damageSearched)
	o := a.state()
	o.Load = loadOf(s.Store, j, cmp.Or(j.Threads, a.host.Threads))
	note := func(to *[]string) func(string, ...any) {
		return func(format string, args ...any) { *to = append(*to, fmt.Sprintf(format, args...)) }
	}
	commit.Notes(s.Store, note(&o.Warnings), note(&o.Notes))
	o.DroppedTails = s.DroppedTails()
	return o, nil
}

// Close frees the lock, and keeps the fence. The store can be opened again.
var Close = rpc.New("store/close", func(a *agent, _ context.Context, _ rpc.Empty) (rpc.Empty,
	error) {
	a.closeStore()
	return rpc.Empty{}, nil
})

func (a *agent) closeStore() {
	if a.opened != nil {
		a.opened.Close()
	}
	a.opened, a.logs, a.plan, a.change, a.part = nil, nil, nil, nil, nil
}

// Salvage looks for damage as the job says, and takes it out of the store's view.
var Salvage = rpc.New("store/salvage", (*agent).salvage).Checked(rpc.NotNil)

func (a *agent) salvage(_ context.Context, _ rpc.Empty) (*Opened, error) {
	s := a.opened
	if err := a.summarizeLogs(); err != nil {
		return a.state(), a.explainStop(err)
	}
	const damageSearched = true
	defer forecastFromJob(s.Store, a.job, damageSearched)
	err := s.salvage(a.job.Threads, a.job.Reading, a.job.Mend)
	o := a.state()
	if err != nil {
		return o, a.explainStop(err)
	}
	intact := !o.Damaged && !s.unread && s.heal == nil
	if a.job.Rewinds && intact {
		// The search has found no damage. If a block fails later, the rewind must stop there, and
		// not skip it.
		err = s.FailAtDamage()
	}
	return o, a.explainStop(err)
}

// Suspicion is the argument of MetDamage.
type Suspicion struct {
	// Logs compares the data with the raft logs: only they show that a write-ahead log has lost its
	// end.
	Logs bool
}

// MetDamage tells whether reads have met damage although Salvage has skipped its search. With
// Suspicion.Logs, it is also true if the raft logs show that the database has lost writes.
var MetDamage = rpc.New("store/met-damage", (*agent).hasMetDamage)

func (a *agent) hasMetDamage(_ context.Context, s Suspicion) (bool, error) {
	if met := a.opened.hasMetDamage(); met || !s.Logs {
		return met, nil
	}
	behind, err := logrestore.IsBehind(a.opened.Store)
	if errs.Unreadable(err) {
		return true, nil
	}
	return behind || a.opened.hasMetDamage(), a.explainStop(err)
}

// CheckReads fails if any read since Open has met a damaged file, and Salvage has not searched the
// store. Nothing in the plan then mends that file.
var CheckReads = rpc.New("store/check-reads", (*agent).checkReads)

func (a *agent) checkReads(context.Context, rpc.Empty) (rpc.Empty, error) {
	met := a.opened.firstDamage.Load()
	if met == nil || a.opened.searched {
		return rpc.Empty{}, nil
	}
	return rpc.Empty{}, *met
}

// Examine enables the calls of package compare on this store, so that its replicas can be compared
// with those of other stores. The driver calls it before Prepare for the old state, or after Commit
// for the result.
var Examine = rpc.New("store/examine", (*agent).examine)

func (a *agent) examine(context.Context, rpc.Empty) (rpc.Empty, error) {
	s := a.opened
	c := compare.Attach(a.local, s.Store, a.job.Threads)
	// Tell the comparison at which keys damage has left gaps. s.heal describes only the old state,
	// so it no longer applies once Prepare has set a.change.
	if a.change == nil {
		tellGaps(c, s.heal)
	}
	return rpc.Empty{}, nil
}

// tellGaps tells a reader at which keys a healing has found gaps. h may be nil.
func tellGaps(c *cluster.Local, h *salvage.Plan) {
	if h == nil {
		return
	}
	c.Gaps = func(r scan.Region) (why string, keys []keyrange.Span) {
		why, gaps := h.Gaps(r)
		for _, g := range gaps {
			keys = append(keys, g.Span)
		}
		return why, keys
	}
	c.IntactFrom = func(r scan.Region) (t mvcc.TS) {
		_, gaps := h.Gaps(r)
		for _, g := range gaps {
			if g.ReplacedAt == 0 {
				return 0
			}
			t = max(t, g.ReplacedAt)
		}
		return t
	}
}

// id returns the id of the store for a message, even if its regions cannot be read.
func (a *agent) id() uint64 {
	if a.opened != nil {
		return a.opened.Ident.StoreID
	}
	so := a.host.Scan
	so.Mode, so.NoRegions, so.NoRaft = fsys.LockShared, true, true
	s, err := scan.Open(a.fs, a.dir, so)
	if err != nil {
		return 0
	}
	defer s.Close()
	return s.Ident.StoreID
}

// explainUnreadable adds to err how to continue without a store whose regions cannot be read.
func (a *agent) explainUnreadable(err error) error {
	if !errs.Unreadable(err) || errors.Is(err, errs.ErrNotStore) || a.job.Command == CommandMend {
		return err
	}
	if j := a.job; errors.Is(err, errs.ErrNoRaftDir) && j.Reading != ReadStrict {
		elsewhere := "specify it with --raft-dir"
		if !j.Alone { // that flag is for one store
			elsewhere = "link it: ln -s RAFT-DIR " +
				hint.Quote(a.fs.PathJoin(a.dir, "raft-engine"))
		}
		return &errs.Error{Class: errs.ErrNoRaftDir, Op: j.Command, Path: a.dir,
			Reason: "the store has no raft directory", Err: err,
			Advice: hint.Say("mount it, or %s; if it is permanently lost: the same command "+
				"with `--raft-lost`", elsewhere)}
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: a.job.Command, Path: a.dir, Err: err,
		Reason: "the regions of this store cannot be read",
		Advice: WithoutStore(a.dir, a.id(), err)}
}

// WithoutStore returns the advice for a store that cannot be read because of err. The advice has
// two choices: to make the store readable, or to give it up with --failed-stores. id is the id of
// the store; 0 if it is unknown.
func WithoutStore(dir string, id uint64, err error) hint.Message {
	if errors.Is(err, errs.ErrUnsupported) { // neither choice keeps what the tool cannot read
		if own := errs.Advice(err); own != nil {
			return own
		}
		return errs.UseNewerTool
	}
	next, name := hint.Say("`mend %D`; or continue with the other stores alone", dir), "ID"
	// If err has advice other than mend, such as to mount a directory, prefer that advice.
	if better := errs.Advice(err); better != nil && !errors.Is(err, errs.ErrMendable) {
		next = hint.Say("%s; only if the store is permanently lost", better)
	}
	if id != 0 {
		name = fmt.Sprint(id)
	}
	return hint.Say("%s: leave out %s, and add `--failed-stores %s`", next, dir, name)
}
