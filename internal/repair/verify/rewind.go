// Package verify checks that a repair is complete: the rewind of a store, one store's part of a
// plan, and that the replicas of a region hold the same data.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Options of Rewind.
type Options struct {
	T       mvcc.TS
	Threads int
	// Full reads every SST completely and checks every record, including gc_fences and the values
	// of the rows at T. Without it, Rewind opens only the files that could contain something newer
	// than T.
	Full bool
	// Cluster: the store was rewound together with all other remaining stores. Then Rewind also
	// checks the unapplied entries of regions with peers on other stores.
	Cluster bool
	// Quick skips the SSTs whose data are all at or before T. The rewind has already read these
	// SSTs back before it published them.
	Quick bool
}

// Violation is a condition of a finished repair that does not hold.
type Violation struct {
	Truth  string `json:"truth"` // the name of the condition; scripts may compare it
	CF     string `json:"cf,omitempty"`
	Region uint64 `json:"region_id,omitempty"`
	Path   string `json:"path,omitempty"`
	Key    string `json:"key,omitempty"` // upper-case hex
	What   string `json:"what"`
}

// truthStarts: TiKV starts every region. truthUnapplied: no unapplied entry brings a deleted
// version back. truthValues: a reader at T finds the value of every row.
const (
	truthStarts    = "tikv-starts"
	truthUnapplied = "tail-is-neutral"
	truthValues    = "every-value-is-there"
)

func (f Violation) String() string { return f.Truth + ": " + f.Describe() }

// Describe says what is wrong, and where.
func (f Violation) Describe() string {
	s := f.What
	if f.CF != "" {
		s += ", column family " + f.CF
	}
	if f.Region != 0 {
		s += fmt.Sprintf(", region %d", f.Region)
	}
	if f.Path != "" {
		s += ", " + f.Path
	}
	if f.Key != "" {
		s += ", key " + f.Key
	}
	return s
}

// Rewind checks the result of a rewind to T on an opened store. The SSTs must be intact, and no
// file or raft log may contain a version, a lock or a gc_fence newer than T. Every row at T must
// have its value. TiKV must start every region, and no unapplied entry may bring a deleted version
// back.
func Rewind(ctx context.Context, s *scan.Store, o Options) ([]Violation, error) {
	w, err := rewrite.New(ctx, s,
		rewrite.Options{T: o.T, Threads: o.Threads, Values: o.Full, ReadAll: o.Full})
	if err != nil {
		return nil, err
	}
	v := &verifier{w: w, s: s, o: o}
	deep := func(_ string, f rocks.LevelFile) bool {
		return o.Full || w.MayChange(f.Number)
	}
	check := rocks.SelfCheckOptions{Deep: deep, Threads: w.Threads()}
	if o.Quick {
		check.Skip = func(cf string, f rocks.LevelFile) bool { return !deep(cf, f) }
	}
	for _, f := range s.DB.SelfCheckWith(check) {
		if errors.Is(f.Err, errs.ErrIO) {
			return nil, f.Err // the file could not be read, so nothing is known about it
		}
		v.add(Violation{Truth: "sound-version", CF: f.CF, Path: f.Path, What: f.String()})
	}
	for _, step := range []func(context.Context) error{v.checkNothingAboveT, v.checkNoLocks,
		v.checkRecords, v.checkRegions} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(v.out, func(a, b Violation) int { return cmp.Compare(a.Truth, b.Truth) })
	return v.out, nil
}

// verifier is the state of one call of Rewind.
type verifier struct {
	// w is a second rewind to the same T, which only reads. It must find nothing left to do.
	w  *rewrite.Rewriter
	s  *scan.Store
	o  Options
	mu sync.Mutex
	// out are the violations so far. add appends to it, under mu.
	out []Violation
}

func (v *verifier) add(f Violation) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.out = append(v.out, f)
}

// checkNothingAboveT looks for records that the rewind should have deleted or changed.
func (v *verifier) checkNothingAboveT(ctx context.Context) error {
	return v.w.Leftovers(ctx, func(l rewrite.Leftover) {
		f := Violation{Truth: "nothing-above-t", CF: l.CF, Path: l.Path,
			Key: fmt.Sprintf("%X", l.Key), What: "a record newer than T is left"}
		if l.GCFence {
			f.What = "a gc_fence newer than T is left"
		}
		if l.Err != nil {
			f.Truth, f.What = "records-decode", l.Err.Error()
		}
		v.add(f)
	})
}

// maxLockViolations limits the list of locks: a store that was not rewound can have millions.
const maxLockViolations = 1000

// checkNoLocks reports every lock: a rewind leaves none.
func (v *verifier) checkNoLocks(context.Context) error {
	n := 0
	err := v.s.EachLock(func(l scan.LockAt) error {
		n++
		if n <= maxLockViolations {
			v.add(Violation{Truth: "no-locks", CF: scan.CFLock,
				Key: fmt.Sprintf("%X", mvcc.LockKey(l.User)), What: "a lock is left"})
		}
		return nil
	})
	if n > maxLockViolations {
		v.add(Violation{Truth: "no-locks", CF: scan.CFLock,
			What: humanize.Plural(n-maxLockViolations, "more lock is left", "more locks are left")})
	}
	return err
}

// checkRecords reads every write record, and the values that a reader at T needs. Other values are
// not checked: garbage collection can leave a value without its version, or an old version without
// its value.
func (v *verifier) checkRecords(ctx context.Context) error {
	if !v.o.Full {
		return nil
	}
	e, err := v.w.Read(ctx)
	if errors.Is(err, errs.ErrCorrupt) {
		v.add(Violation{Truth: "records-decode", CF: scan.CFWrite, What: err.Error()})
		return nil
	}
	if err != nil {
		return err
	}
	if e.GCFencesCleared > 0 {
		v.add(Violation{Truth: "no-fence-above-t", CF: scan.CFWrite,
			What: "gc_fences newer than T hide " +
				humanize.Plural(e.GCFencesCleared, "record", "records") + " from later readers"})
	}
	for _, region := range slices.Sorted(maps.Keys(e.Unreadable)) {
		l := e.Unreadable[region]
		v.add(Violation{Truth: truthValues, CF: scan.CFDefault, Region: region,
			Key: fmt.Sprintf("%X", l.Key), What: fmt.Sprintf("%s cannot be read; the first: %s",
				humanize.Plural(l.Rows, "value", "values"), l.Reason)})
	}
	return nil
}

// checkRegions checks that TiKV would start every region, and that it would apply none of the
// unapplied entries.
func (v *verifier) checkRegions(context.Context) error {
	for _, r := range v.s.Regions {
		if !r.Live() {
			continue
		}
		rp, ps, err := replay.PlanRegion(v.s, r, v.o.T)
		if errs.Unreadable(err) {
			v.add(Violation{Truth: truthUnapplied, Region: r.ID, What: err.Error()})
			continue
		}
		if err != nil {
			return err
		}
		for _, p := range ps {
			if p, ok := p.(*problem.RegionStart); ok {
				v.add(Violation{Truth: truthStarts, Region: p.Region, What: p.Reason})
			}
		}
		// Inert entries change nothing. Others are a violation only if the rewind has covered the
		// entire region: this is its only peer, or all stores were rewound together.
		allPeersRewound := replay.OnlyPeerHere(v.s, r) || v.o.Cluster
		if !rp.Inert() && allPeersRewound && r.State.State == raftstate.Normal {
			v.add(Violation{Truth: truthUnapplied, Region: r.ID,
				What: fmt.Sprintf("TiKV would still apply %s after applied index %d",
					humanize.Plural(rp.Unapplied.Entries, "log entry", "log entries"),
					rp.Derived.Applied)})
		}
	}
	return nil
}
