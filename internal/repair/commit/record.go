package commit

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Format is the version of plan.json in undo files.
const Format = 1

// Record describes a repair. The undo files contain it as plan.json, written before the repair
// changes the store. Each command adds its own fields. A rerun reads the record to continue the
// repair, undo compares the store with it, and status shows it.
type Record struct {
	Format    int      `json:"format"`
	Command   string   `json:"verb"`
	Tool      string   `json:"tool_version"`
	RepairID  string   `json:"repair_id"`
	ClusterID uint64   `json:"cluster_id,omitempty"`
	StoreID   uint64   `json:"store_id,omitempty"`
	T         mvcc.TS  `json:"to_ts,omitempty"`
	ToTime    string   `json:"to_time,omitempty"`
	Force     []string `json:"force,omitempty"`
	// RaftLost: the command had --raft-lost, or has applied a plan that allows for it.
	RaftLost bool `json:"raft_lost,omitempty"`
	// Typed are flags of the operator's command line. status repeats them when it suggests running
	// the command again. It is nil in old records.
	Typed []hint.Flag `json:"typed_flags,omitzero"`
	// Fingerprint of the store, or of the file that clean moves, before the repair.
	Fingerprint string `json:"fingerprint"`
	// Listing is a hash of the names and sizes of the store's logs and MANIFESTs. It is set if the
	// repair uses files from outside the store, or SSTs that the MANIFEST does not list.
	// Fingerprint then depends on files that may be gone later, so undo compares Listing instead.
	// It is also set if clean ends a move of the raft log.
	Listing string `json:"listing,omitempty"`
	// Broken are regions that TiKV would not have started before the repair, either. The repair
	// removes the fence although they do not start.
	Broken []uint64 `json:"broken_before,omitempty"`
	// Damaged: files of the store were damaged before the repair, and are again after an undo.
	Damaged bool      `json:"damaged_before,omitempty"`
	Written time.Time `json:"written"`
}

// NewRecord returns the record of a repair that begins now. The caller must set its id.
func NewRecord(s *scan.Store, command, tool string, force map[string]bool, now time.Time) (Record,
	error) {
	fingerprint, err := collect.LongFingerprint(s)
	if err != nil {
		return Record{}, err
	}
	listing := ""
	if len(s.Found.Files)+len(s.Unlisted) > 0 {
		listing, err = Listing(s.Disk(), s.Layout)
		if err != nil {
			return Record{}, err
		}
	}
	return Record{Format: Format, Command: command, Tool: tool, ClusterID: s.Ident.ClusterID,
		StoreID: s.Ident.StoreID, Force: slices.Sorted(maps.Keys(force)), Fingerprint: fingerprint,
		Listing: listing, Written: now}, nil
}

// NewID returns an id that is unique for a command, a store, its arguments and a moment.
func NewID(command, fingerprint, args string, now time.Time) string {
	h := sha256.Sum256([]byte(fingerprint + args + now.UTC().Format(time.RFC3339Nano)))
	return command + "-" + now.UTC().Format("20060102T150405Z") + "-" + hex.EncodeToString(h[:3])
}

// Accept adds to *force the problems that the operator accepted in the interrupted run. It
// allocates the map if that is nil.
func (r *Record) Accept(force *map[string]bool) {
	if *force == nil {
		*force = map[string]bool{}
	}
	for _, name := range r.Force {
		(*force)[name] = true
	}
}

// Ask asks the operator before the first write. It returns an error if the answer is no. If
// question is nil, the answer is yes.
func Ask(command, path string, question func() (bool, error)) error {
	if question == nil {
		return nil
	}
	yes, err := question()
	if err != nil {
		return err
	}
	if !yes {
		return &errs.Error{Class: errs.ErrDeclined, Op: command, Path: path,
			Reason: "nothing was written"}
	}
	return nil
}

// The states of a Result.
const (
	StateDone       = "done"
	StateUnchanged  = "unchanged"
	StateDryRun     = "dry-run"
	StateRefused    = "refused"    // nothing was written
	StateUnfinished = "unfinished" // the same command continues, or undo takes it back
)

// Halted returns the state after a failure. If the repair had not begun to write, the state is the
// same as after a refusal.
func Halted(begun bool) string {
	if begun {
		return StateUnfinished
	}
	return StateRefused
}

// Refusal returns the error for the first problem that the operator has not accepted; nil if there
// is none.
func Refusal(op, dir string, ps []problem.Problem, force map[string]bool) error {
	for _, p := range ps {
		if problem.Blocks(p, force) {
			return &errs.Error{Class: errs.ErrProblems, Op: op, Path: dir,
				Reason: p.Name() + ": " + problem.What(p) + "; nothing was written",
				Advice: problem.Advice(p)}
		}
	}
	return nil
}

// ToSecond removes the fraction of a second from a time in a journal.
func ToSecond(started string) string {
	if t, err := time.Parse(time.RFC3339, started); err == nil {
		return t.UTC().Format(time.RFC3339)
	}
	return started
}
