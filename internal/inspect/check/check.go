// Package check finds damage in a store, and in several stores together.
package check

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CheckOptions of Check.
type CheckOptions struct {
	Open scan.Options
	// Quick reads only files, properties and boundaries, region states, and the ends of the raft
	// logs. It reads no data blocks.
	Quick bool
	// OnlySizes makes Quick leave out the ends of the SSTs, too.
	OnlySizes bool
	// Checksums only verifies the checksums of all files. It is the fastest complete read.
	// After a repair, it checks the rows, too: see chooseChecksumSteps.
	Checksums bool
	// SafePoint is the cluster's GC safe point; 0: unknown. It shows which missing values garbage
	// collection may have deleted.
	SafePoint mvcc.TS
	// Joined means that other directories are checked as well and that CheckTogether follows.
	// CheckTogether then reports the gaps between regions.
	Joined bool
	// For asks whether a release of TiKV would open the store; nil: none.
	For *Target
	// Installed counts only without For.
	Installed Installed
	Threads   int // 0: one for each core
	Meter     *scan.Meter

	twoPasses bool // for tests: read the SSTs first and then the keys, in two passes
}

// CheckCounts counts what was checked.
type CheckCounts struct {
	Files      int    `json:"files"`
	BlobFiles  int    `json:"blob_files"`
	Bytes      int64  `json:"bytes"` // of the files that were read completely
	Regions    int    `json:"regions"`
	RaftLogs   int    `json:"raft_logs"`
	LogEntries uint64 `json:"log_entries"`
	Writes     uint64 `json:"write_records"`
	Values     uint64 `json:"values"` // rows of the default column family, raw pairs included
	Locks      uint64 `json:"locks"`
	// Snapshots and ImportFiles count all snapshots in snap/ and all SSTs in import/, needed or
	// not.
	Snapshots   int `json:"snapshots"`
	ImportFiles int `json:"import_files"`
}

// CheckResult is the result of Check.
type CheckResult struct {
	Dir       string    `json:"dir"`
	ClusterID uint64    `json:"cluster_id"`
	StoreID   uint64    `json:"store_id"`
	Quick     bool      `json:"quick"`
	Verified  *Verified `json:"checksums,omitempty"`   // only with CheckOptions.Checksums
	Release   string    `json:"for_release,omitempty"` // only with CheckOptions.For
	// Running: TiKV runs on the store. Without CheckOptions.Checksums, only its regions are read.
	Running bool `json:"running,omitempty"`
	// Problems are sorted, the worst first. At most maxAlike have the same name. More counts the
	// others by name.
	Problems []problem.Problem `json:"-"`
	More     map[string]uint64 `json:"more_findings"`
	// NotChecked lists the checks that were not made, because of a problem or because of an option.
	NotChecked []string `json:"not_checked"`
	// Dropped lists the incomplete ends of files, which a killed process has left. They are no
	// problems, see Store.DroppedTails.
	Dropped []string    `json:"dropped_tails"`
	Counts  CheckCounts `json:"checked"`
	// Tablets: the store is one of partitioned-raft-kv, which mend refuses.
	Tablets bool `json:"-"`
	// Address is that of last_tikv.toml, by which PD knows the store; "": unknown.
	Address string `json:"-"`

	// The next fields are the input of CheckTogether. regions are the region states of the store,
	// and regionsRead tells that all of them and the identity were read.
	regions     []scan.Region
	regionsRead bool
	// survivors are the stores that were left at the last recovery. checkRegions sets them if
	// CheckOptions.Joined is set.
	survivors []uint64
	// tiflash are the stores that PD knows as TiFlash. KnowTiFlash sets them.
	tiflash []uint64
	// splitting are the regions in whose logs checkRaft has found an unapplied split.
	splitting []raftstate.Region
	// ahead, lastIndexes and labels are for Admission.
	lastIndexes map[uint64]uint64
	ahead       []raftstate.Region
	labels      map[string]string
	// readOnce is the number of SSTs that runFirstPass has checked completely.
	readOnce int
}

// Worst returns the severity of the worst problem; problem.Info if there is none.
func (r *CheckResult) Worst() problem.Severity { return worstOf(r.Problems) }

func worstOf(problems []problem.Problem) problem.Severity {
	worst := problem.Info
	for _, p := range problems {
		worst = max(worst, p.Severity())
	}
	return worst
}

// DropLostValues removes the problems about newest versions and locks without their values. The
// caller has found them all in dropped tables.
func (r *CheckResult) DropLostValues() {
	r.Problems = slices.DeleteFunc(r.Problems, func(p problem.Problem) bool {
		lost, ok := problem.Facts(p).(*problem.LostValue)
		return ok && lost.Until == 0
	})
	delete(r.More, new(problem.LostValue).Name())
}

// DropRecordsOfNewerTypes removes the problems about records whose type a newer TiKV may have. The
// caller has found that they are no damage.
func (r *CheckResult) DropRecordsOfNewerTypes() {
	r.Problems = slices.DeleteFunc(r.Problems, func(p problem.Problem) bool {
		bad, ok := problem.Facts(p).(*problem.BadRecord)
		return ok && bad.MayBeNewer
	})
	delete(r.More, new(problem.BadRecord).Name())
}

// HasOtherReplicas tells whether a region of the store has a peer on another store. It also returns
// true if the region records cannot be read.
func (r *CheckResult) HasOtherReplicas() bool {
	return !r.regionsRead || hasPeersElsewhere(r.StoreID, r.regions)
}

// maxAlike is how many problems of one name are kept. Damage can cause millions.
const maxAlike = 200

// Check checks everything in a data directory. Damage becomes a problem in the result and does not
// stop the check. An error means that nothing could be checked: there is no store, the store is in
// use or not supported, or the check was interrupted.
//
// Check finds the directories of the store, opens the parts that it can, and runs the steps that
// chooseSteps lists. Each step adds its problems to the result of one shared checker.
func Check(ctx context.Context, fs fsys.FS, dir string, o CheckOptions) (*CheckResult, error) {
	if o.Threads <= 0 {
		o.Threads = runtime.GOMAXPROCS(0)
	}
	if o.Meter == nil {
		o.Meter = new(scan.Meter)
	}
	c := newChecker(dir, o)
	// Search also reads the files that a repair would bring back, such as a misplaced SST.
	// c.options is a copy of o, and gets the NoRaft below only if the retry succeeds.
	o.Open.Search, c.options.Open.Search = true, true
	layout, err := scan.Discover(fs, dir, o.Open)
	if errors.Is(err, errs.ErrCorrupt) { // perhaps only the raft data are missing
		o.Open.NoRaft, o.Open.Overrides.NoRaft = true, true
		withoutRaft, retryErr := engine.Discover(fs, dir, o.Open.Places())
		if retryErr == nil {
			// Report the raft store, and check the other parts.
			c.reportError("raft store", err)
			c.options = o
			layout, err = withoutRaft, nil
		}
	}
	if err != nil {
		// If a part of the store is missing, that is one problem. If there is no store or the store
		// is not supported, there is nothing to check.
		if !errors.Is(err, errs.ErrCorrupt) {
			return nil, err
		}
		c.reportError("data directory", err)
		c.noteUnchecked("everything: the store cannot be opened")
		return c.finish(), nil
	}
	c.result.Tablets = layout.Tablets
	if layout.Config != nil {
		c.result.Address, c.result.labels = layout.Config.Address, layout.Config.Labels
	} else if layout.Given == nil {
		c.noteUnchecked("settings such as raft-engine.spill-dir, recovery-mode and capacity: " +
			"without last_tikv.toml, the tool assumes their defaults. Pass --config FILE")
	}
	if err := c.open(fs, layout); err != nil {
		return nil, err
	}
	defer c.store.Close()
	if o.For != nil {
		c.result.Release = o.For.Release.String()
	}
	for _, step := range c.chooseSteps() {
		if err := errs.Interrupted(ctx); err != nil {
			return nil, err
		}
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	// After an interruption, the file system refuses operations. A step may have ignored such an
	// error, or have reported it as damage. Then the result is not valid.
	if err := progress.Refused(fs); err != nil {
		return nil, err
	}
	c.handOn()
	return c.finish(), nil
}

// checkStep is one step of Check.
type checkStep func(context.Context) error

// chooseSteps returns the steps of Check in their order. If it leaves steps out because TiKV runs,
// it notes that in the result.
func (c *checker) chooseSteps() []checkStep {
	if c.options.Checksums {
		return c.chooseChecksumSteps()
	}
	if c.result.Running {
		c.noteUnchecked("files, rows and raft logs: TiKV runs")
		return []checkStep{c.checkIdentity, c.checkRegions, c.checkSpace}
	}
	steps := []checkStep{c.checkMarkFiles, c.checkFiles, c.checkBlobFiles, c.checkIdentity,
		c.checkRegions, c.refuseTiFlash, c.checkRaft, c.checkFilesToIngest, c.checkRecords,
		c.checkUnlistedSSTs, c.noteLaterEpochs, c.checkRaftMove, c.checkBacklog}
	if c.options.For != nil || c.options.Installed != (Installed{}) {
		steps = append(steps, c.checkRelease)
	}
	return append(steps, c.checkFileOwner, c.checkSpace)
}

// checker is the state of one Check, whose steps run one after the other. Records and Sums use a
// checker, too. The fields below mu are shared by goroutines.
type checker struct {
	options CheckOptions
	store   *scan.Store // parts that do not open are nil

	// identKnown is set by checkIdentity if the ids of the store and the cluster are valid.
	identKnown bool
	// regionFinder maps keys to regions. Only a survey has it.
	regionFinder func() scan.RegionFinder
	// unsupported has the paths that reportUnsupported has reported.
	unsupported sync.Map
	// hasUnknownEntry lets noteUnappliedEntry name only the first entry that is not understood.
	hasUnknownEntry atomic.Bool
	// titanReported lets reportTitanError report only the first error.
	titanReported sync.Once
	// regionsRead is set by checkRegions if every region state was read and decoded.
	regionsRead bool
	// formats has the formats in the store that not every release of TiKV reads. noteFormat fills
	// it for checkRelease.
	formats     map[compat.Format]compat.Found
	badApply    map[uint64]bool // regions whose apply state exists and does not decode
	applyStates []uint64        // regions with an apply state
	snapStates  []uint64        // regions with the raft state of a snapshot
	// checkRaft sets these fields for checkImports. ingests are those of the unapplied entries.
	// unappliedUnread tells that there may be more, because not all entries were read.
	ingests         []unappliedIngest
	unappliedUnread bool

	// survey is set by newSurveyChecker: the checker gathers facts for its caller, such as a
	// repair, and does not run Check.
	survey bool
	// badBlobs has the numbers of the blob files that the caller of Records knows to be damaged.
	badBlobs map[uint64]bool
	// passed is the result of an earlier Check. Records sets it, and skips its clean replicas.
	passed scan.Pass
	// summing is set by enableSums; nil: the shards compute no sums of replicas.
	summing *summing
	// firstPass is set by runFirstPass; nil if that pass did not run.
	firstPass *mvccPass

	mu     sync.Mutex
	result *CheckResult
	// countByName counts the problems of each name, including those beyond maxAlike.
	countByName  map[string]int
	damagedFiles map[string]*problem.DamagedFile // damaged files, by path
	// damagedPlaces has the reported damage inside other files, by the result of placeOf.
	damagedPlaces map[string]bool
	// strayRawKeys has the keys of the default column family that are not transactional
	strayRawKeys problem.StrayKeys
	// damagedRanges has the key ranges of the damaged SSTs of the data column families
	damagedRanges []scan.Span
	// For describePass: the SSTs without a fault, the shards that have read all their rows, and
	// whether a blob file or one of its values cannot be read.
	goodSSTs map[uint64]bool
	finished []*shard
	badBlob  atomic.Bool
}

func newChecker(dir string, o CheckOptions) *checker {
	return &checker{options: o,
		result: &CheckResult{Dir: dir, Quick: o.Quick, More: map[string]uint64{},
			Problems: []problem.Problem{}, NotChecked: []string{}},
		countByName: map[string]int{}, damagedFiles: map[string]*problem.DamagedFile{},
		damagedPlaces: map[string]bool{}, goodSSTs: map[uint64]bool{},
		badApply: map[uint64]bool{}, formats: map[compat.Format]compat.Found{}}
}

// storeID returns 0 if the store is not open.
func (c *checker) storeID() uint64 {
	if c.store == nil {
		return 0
	}
	return c.store.Ident.StoreID
}

// finish completes and sorts the result, and returns it.
func (c *checker) finish() *CheckResult {
	r := c.result
	if c.store != nil {
		r.ClusterID, r.StoreID = c.store.Ident.ClusterID, c.store.Ident.StoreID
		r.regions, r.regionsRead = c.store.Regions, c.regionsRead && c.identKnown
	}
	problem.Sort(r.Problems)
	slices.SortFunc(r.NotChecked, cmp.Compare)
	r.NotChecked = slices.Compact(r.NotChecked)
	return r
}

// add adds a problem to the result. If there are maxAlike problems of that name, add only counts
// it.
func (c *checker) add(p problem.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addLocked(p)
}

func (c *checker) addLocked(p problem.Problem) {
	c.countByName[p.Name()]++
	if c.countByName[p.Name()] > limits.Of(maxAlike) {
		c.result.More[p.Name()]++
		return
	}
	c.result.Problems = append(c.result.Problems, p)
}

// noteUnchecked adds a line to NotChecked.
func (c *checker) noteUnchecked(notChecked string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.result.NotChecked = append(c.result.NotChecked, notChecked)
}

// refuseTiFlash ends the check if the regions show that the directory belongs to TiFlash.
func (c *checker) refuseTiFlash(context.Context) error { return c.store.RefuseTiFlash() }

// checkFileOwner checks that TiKV can open the files.
func (c *checker) checkFileOwner(context.Context) error {
	if p := c.store.FileOwner(); p != nil {
		p.Start = true // the question is whether TiKV starts, so the problem can be an error
		c.add(p)
	}
	return nil
}

// checkMarkFiles checks the files beside the databases: TiKV's panic mark or our fence, and the
// file dictionary of encryption at rest.
func (c *checker) checkMarkFiles(context.Context) error {
	s := c.store
	f, err := engine.ReadFence(s.FS, s.Layout.Dir)
	switch {
	case err != nil:
		c.reportError(engine.PanicMark, err)
	case f != nil && f.Ours:
		c.add(&problem.Fenced{Store: c.storeID(), PlanID: f.PlanID})
	case f != nil:
		c.add(&problem.PanicMark{Store: c.storeID(),
			Path: s.FS.PathJoin(s.Layout.Dir, engine.PanicMark),
			Text: string(f.Raw)})
	}
	// An encrypted store was moved here from KeysFrom. TiKV looks up keys by absolute path.
	if from := s.Layout.KeysFrom; from != "" {
		c.add(&problem.MovedKeys{Store: c.storeID(), Dir: s.Layout.Dir, From: from,
			Start: c.options.For != nil})
	}
	d, err := crypt.Load(s.FS, s.Layout.Dir)
	switch {
	case s.Layout.BadKeys != nil: // reported with the damage
	case err != nil:
		c.reportError("file dictionary of encryption", err)
	// The store is not encrypted, but still has a file dictionary.
	case d != nil && !s.Layout.Encrypted:
		c.add(&problem.EncryptionLeftover{Path: d.Path, Entries: d.Len(), Torn: d.Torn})
	}
	return nil
}
