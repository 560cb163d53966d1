package regionedit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// An edit is a command that changes one store by hand, such as tombstone or set-peers. This file is
// its side beside the data. The function Edit, on the control host, asks in this order:
//   - askBegin opens the store. For apply-tail, the answer names the log entries that other stores,
//     the sources, should send next.
//   - askPlan computes the change. The questions of package agent then fence the store and write
//     it.
//   - askClose closes the store.
//
// Each question is a method. It can be asked once local.Attach has got a value of the method's
// receiver type. So each of these values enables more questions:
//   - directory exists from the start, and opens and closes the store.
//   - Edits collects the changes of the opened store, and answers askPlan.
//   - regionPlanner computes these changes, and receives the log entries of the sources.
var (
	askBegin = rpc.New("region/begin", (*directory).begin)
	askPlan  = rpc.New("region/plan", (*Edits).plan).Checked(func(_ rpc.Empty, p repair.Edit) bool {
		return p.Prepared != nil && p.Result != nil
	})
	askClose = rpc.New("region/close", (*directory).close)
)

// directory is the state of the edited data directory, or of a source of log entries.
type directory struct {
	agent.Host
	local *rpc.Local
	// opened are the stores that begin and openSource have opened. They stay locked until close.
	opened []io.Closer
}

// Attach makes a directory answer askBegin and askClose. It opens nothing.
func Attach(local *rpc.Local, h agent.Host) {
	d := &directory{Host: h, local: local}
	local.Attach(d)
	local.Defer(func() error { return askClose.Do(context.Background(), local, rpc.Empty{}) })
}

// close closes the opened stores. It ignores errors, because all writes have been synced.
func (d *directory) close(context.Context, rpc.Empty) (rpc.Empty, error) {
	for _, c := range d.opened {
		c.Close()
	}
	d.opened = nil
	return rpc.Empty{}, nil
}

// request has the fields of Options that the store needs.
type request struct {
	Command Command
	Args    json.RawMessage // the encoded Arguments of the command
	Force   map[string]bool
	DryRun  bool
	MayRun  bool
	Threads int
	Now     time.Time
	Version string
	Typed   []hint.Flag
}

// editStart describes a store that is open for an edit.
type editStart struct {
	ClusterID, StoreID uint64
	// Fenced: an interrupted edit continues. Published: it only has to be finished.
	Fenced, Published bool
	// Wanted are the entries that apply-tail may need of other stores, one range for each region.
	Wanted []cluster.LogRange
}

// begin opens the store, and looks for an interrupted edit. It writes nothing for a new one.
func (d *directory) begin(ctx context.Context, req request) (editStart, error) {
	arguments, err := decoders[req.Command](req.Args)
	if err != nil {
		return editStart{}, err
	}
	s, err := d.openForEdit(req)
	if err != nil {
		return editStart{}, err
	}
	e := d.attachEdits(ctx, s, req, arguments)
	published, err := e.continueEarlierRun()
	hasEarlierUndoFiles := e.Tx != nil // continueEarlierRun sets Tx
	start := editStart{ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		Fenced: hasEarlierUndoFiles, Published: published}
	if err != nil {
		return start, e.planning.Stopped(err)
	}
	if published {
		return start, nil
	}
	if start.Wanted, err = d.startChange(e); err != nil {
		return start, e.planning.Stopped(err)
	}
	return start, nil
}

// openForEdit locks and opens the store. Its error tells the operator the state of the store.
func (d *directory) openForEdit(req request) (*scan.Store, error) {
	options := d.Scan
	options.Mode = fsys.LockToWrite(req.DryRun)
	if req.DryRun && req.MayRun {
		options.Running = d.Running
	}
	s, err := scan.Open(d.FS, d.local.Dir(), options)
	if err != nil {
		const begunWriting = false
		return nil, commit.Stopped(d.FS, d.local.Dir(), string(req.Command), begunWriting, err)
	}
	d.opened = append(d.opened, s)
	return s, nil
}

// attachEdits returns empty Edits for the store. From now on, the directory answers askPlan, and
// the questions of package agent that write these edits.
func (d *directory) attachEdits(ctx context.Context, s *scan.Store, req request,
	arguments Arguments) *Edits {
	e := &Edits{command: req.Command, arguments: arguments, threads: cmp.Or(req.Threads, d.Threads)}
	e.options = &agent.Options{Command: string(req.Command), Version: req.Version, Force: req.Force,
		DryRun: req.DryRun, Now: req.Now, Typed: req.Typed, Say: rpc.SayOf(ctx)}
	// Edits embeds the Part, which package agent writes. Part also has e.Change, the change of the
	// files, and e.Tx, the undo files. Both are still nil.
	e.Part = agent.Part{
		Store:  s,
		Record: e.buildRecord, // called when the undo files are made
		Verify: e.verify,      // called when the change is published
		Result: &agent.Result{Command: string(req.Command), Lines: []agent.RegionResult{},
			Problems: []problem.Record{}, ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID},
	}
	// e.planning is the handle by which package agent describes the change, or explains an error.
	e.planning = agent.Begin(d.local, &e.Part, e.options)
	d.local.Attach(e)
	if _, ok := arguments.(Consulter); ok {
		cluster.Attach(d.local, s, e.threads)
	}
	return e
}

// startChange gives e an empty change. A command of this package also chooses its regions now, and
// returns the log entries that it wants from the sources.
func (d *directory) startChange(e *Edits) (wanted []cluster.LogRange, err error) {
	e.Change = &commit.Change{Store: e.Store, Effect: rewrite.NewEffect(), Records: &rocks.Run{}}
	// Arguments is an interface. The commands of this package implement it with the struct Args.
	args, isOwnCommand := e.arguments.(Args)
	if !isOwnCommand {
		return nil, nil
	}
	e.planner = &regionPlanner{Edits: e, args: args, temp: d.Scan.TempDir}
	d.local.Attach(e.planner)
	return e.planner.choose()
}

// plan completes the change. It writes nothing.
func (e *Edits) plan(context.Context, rpc.Empty) (repair.Edit, error) {
	if e.Change != nil { // nil: an earlier run has published the change
		if err := e.buildChange(); err != nil {
			return repair.Edit{}, e.planning.Stopped(err)
		}
	}
	return repair.Edit{Prepared: e.planning.Prepared(), Actions: e.Actions, Evicted: e.evicted}, nil
}

// buildChange lets the command plan its edits, and builds e.Change from them. It sets e.Change to
// nil if there is nothing to change.
func (e *Edits) buildChange() error {
	s := e.Store
	hasChanges, err := e.arguments.Plan(e)
	if err != nil {
		return err
	}
	if e.Change.Raft, err = raftlog.PlanEdit(s.Raft, &e.Batch, e.options.Now); err != nil {
		return err
	}
	if !e.Change.Raft.Empty() {
		e.Result.Raft = new(e.Change.Raft.Summary())
	}
	// Note the regions that TiKV cannot start already, so that verify does not blame the edit.
	if e.brokenBefore, err = commit.WontStart(s); err != nil {
		return err
	}
	problem.Sort(e.Problems)
	e.Result.Problems = problem.Describe(e.Problems)
	if !hasChanges {
		e.Change = nil
		return nil
	}
	// An edit only adds records to the database. T is MaxTS because there is no rewind.
	e.Change.SSTs = rewrite.KeepAll(s, rewrite.Options{T: mvcc.MaxTS, Threads: e.threads,
		Now: e.options.Now})
	e.Change.Save, err = fsys.Existing(s.FS, e.Change.Save)
	return err
}

// verify checks that the SSTs are intact, and that TiKV starts every region that it would have
// started before.
func (e *Edits) verify(context.Context) (string, error) {
	if violations := commit.CheckSSTs(e.Store, e.Tx); len(violations) > 0 {
		return violations[0].String(), nil
	}
	broken, err := commit.WontStart(e.Store)
	for _, id := range broken {
		if !slices.Contains(e.brokenBefore, id) {
			return fmt.Sprintf("TiKV would not start region %d", id), err
		}
	}
	return "", err
}
