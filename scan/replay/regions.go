package replay

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// RegionPlan describes the unapplied raft log entries of one replica. It answers two questions:
// which committed data are lost if a repair drops the entries (Unapplied), and whether anything
// changes if TiKV applies them (Inert).
type RegionPlan struct {
	Region    scan.Region
	Raft      *raftstate.RaftLocalState
	Derived   raftstate.Derived // the truncated, applied, commit and last index
	Unapplied Unapplied
	// dryRun is the effect of applying all unapplied entries.
	dryRun Applied
}

// Unapplied sums up the entries in (applied, last] of a raft log. A version is "lost" if a reader
// at T would miss it when these entries are dropped.
type Unapplied struct {
	Entries     uint64
	MaxEpoch    raftstate.Epoch // of any command's header
	Lost        int64           // Puts and Deletes with commit_ts <= T
	MinCommitTS mvcc.TS         // of the Lost versions
	MaxCommitTS mvcc.TS
	// Opaque counts entries and requests that may contain such versions, but cannot be decoded:
	// ingests, merges, damaged entries.
	Opaque int64
	// NotUnderstood describes the first entry that a newer TiKV may have written; "": none.
	NotUnderstood string
	Keys          []string // user keys of some of the lost versions, upper-case hex
}

// PlanRegion reads the raft state and the unapplied entries of one region, and changes nothing. t
// is the T of a rewind; with mvcc.MaxTS, all versions count. The problems are the "start rules"
// that the region breaks: the checks of its raft records that TiKV makes when it starts.
func PlanRegion(s *scan.Store, r scan.Region, t mvcc.TS) (RegionPlan, []problem.Problem, error) {
	rp := RegionPlan{Region: r}
	if r.ApplyErr != nil {
		return rp, nil, r.ApplyErr
	}
	var err error
	if rp.Raft, err = s.RaftStateOf(r.ID); err != nil {
		return rp, nil, err
	}
	rp.Derived = raftstate.Derive(rp.Raft, r.Apply)
	broken, err := s.StartCheck(r, rp.Raft)
	if err != nil {
		return rp, nil, err
	}
	problems := StartProblems(s.Ident.StoreID, r.State.Region, broken)
	if rp.Unapplied, err = readUnapplied(s, r, rp.Derived, t); err != nil {
		return rp, nil, err
	}
	if rp.Derived.Last > rp.Derived.Applied {
		// Count the effects of all unapplied entries, for Inert. The nil overlay changes no data.
		// Go beyond the commit index: if a region has a single peer, all its entries are committed.
		from, limit := rp.Derived.Applied, rp.Derived.Last
		rp.dryRun, _, err = applyEntries(s, r, ownLog(s, r.ID), from, limit, nil)
		if err != nil {
			return rp, nil, err
		}
	}
	return rp, problems, nil
}

// FindStop returns the first of the entries (applied, limit] of a region that cannot be applied
// offline; nil if all can. It changes nothing.
func FindStop(s *scan.Store, r scan.Region, applied, limit uint64) (*Stop, error) {
	effect, _, err := applyEntries(s, r, ownLog(s, r.ID), applied, limit, nil)
	return effect.Stopped, err
}

// Inert tells whether the unapplied entries have no effect: if TiKV applies them, it changes no
// data and no peers, and compares no data.
func (rp *RegionPlan) Inert() bool {
	if rp.Unapplied.Entries == 0 && rp.Derived.Last <= rp.Derived.Applied {
		return true // there are none
	}
	// The dry run stops at an entry that changes the region, or whose effect is unknown.
	// Records and Ranges count writes and range deletions, and hashChecks TiKV's consistency
	// checks.
	run := &rp.dryRun
	return run.Stopped == nil && run.Records+run.Ranges == 0 && run.hashChecks == 0
}

// StartProblems returns a problem for each start rule that a region breaks. It skips the rules that
// only older TiKV releases have: since 8.2, TiKV may apply entries before it persists them.
func StartProblems(store uint64, r raftstate.Region,
	broken []raftstate.Violation) []problem.Problem {
	var out []problem.Problem
	for _, v := range broken {
		if v.Consequence != raftstate.StopsOldLines {
			out = append(out, &problem.RegionStart{Store: store, Region: r.ID, Reason: v.Error(),
				Others: r.OtherStores(store)})
		}
	}
	return out
}

// readUnapplied sums up the unapplied entries. Only versions that a reader at T would find count as
// lost. Rollback and lock records have no data, and an uncommitted prewrite is rolled back anyway.
func readUnapplied(s *scan.Store, r scan.Region, d raftstate.Derived, t mvcc.TS) (Unapplied,
	error) {
	var total Unapplied
	if d.Last <= d.Applied {
		return total, nil
	}
	follower := raftstate.NewFollower(r.State, d.Applied)
	err := s.Raft.Entries(r.ID, d.Applied+1, d.Last+1, func(e raftstate.Entry) error {
		total.Entries++
		cmd, err := follower.Next(e)
		if err != nil || !cmd.Understood() {
			why := cmd.WhyNotUnderstood()
			if errors.Is(err, raftstate.ErrUnknownType) {
				why = err.Error()
			}
			if why != "" && total.NotUnderstood == "" {
				total.NotUnderstood = fmt.Sprintf("log entry %d: %s", e.Index, why)
			}
			total.Opaque++
			return nil
		}
		// Add raises MaxEpoch to the epoch of this command, and counts the SSTs that it ingests.
		facts := raftstate.Facts{MaxEpoch: total.MaxEpoch}
		facts.Add(&cmd.Command)
		total.MaxEpoch = facts.MaxEpoch
		// TiKV would refuse this command, so dropping it loses nothing.
		if !cmd.Applied() {
			return nil
		}
		total.Opaque += int64(facts.Writes.Ingests)
		for _, q := range cmd.Requests {
			if q.Op == raftstate.OpPut {
				total.countPut(q, t)
			}
		}
		// A CommitMerge contains log entries of the source region.
		if cmd.Admin != nil && cmd.Admin.Type == raftstate.AdminCommitMerge {
			total.Opaque++
		}
		return nil
	})
	if err != nil {
		return total, err
	}
	if want := d.Last - d.Applied; total.Entries != want {
		// This is no error, because the start rules report the missing entries.
		total.Opaque += int64(want - total.Entries)
	}
	return total, nil
}

// countPut counts one put of an unapplied write command.
func (c *Unapplied) countPut(q raftstate.Request, t mvcc.TS) {
	switch q.CF {
	case scan.CFWrite:
		encoded, ts, ok := mvcc.SplitLogKey(q.Key)
		w, err := mvcc.ParseWrite(q.Value)
		if !ok || err != nil {
			c.Opaque++
			return
		}
		if ts <= t && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete) {
			c.countLostVersion(ts, encoded)
		}
	case scan.CFLock:
		// An async commit is committed when all its locks exist, before any write record does.
		locks, _, err := mvcc.ParseLocks(q.Value)
		if err != nil {
			c.Opaque++
			return
		}
		for _, l := range locks {
			if l.AsyncCommit && l.MinCommitTS <= t {
				c.countLostVersion(l.MinCommitTS, q.Key)
			}
		}
	}
}

// maxLostKeys is the maximum number of keys that a problem lists.
const maxLostKeys = 20

// countLostVersion counts a lost version; encoded is its memcomparable user key.
func (c *Unapplied) countLostVersion(ts mvcc.TS, encoded []byte) {
	c.Lost++
	if user, _, err := mvcc.DecodeBytes(encoded); err == nil && len(c.Keys) < maxLostKeys {
		c.Keys = append(c.Keys, fmt.Sprintf("%X", user))
	}
	mvcc.Widen(&c.MinCommitTS, &c.MaxCommitTS, ts)
}

// EpochText returns an epoch as messages show it.
func EpochText(confVer, version uint64) string {
	return fmt.Sprintf("conf_ver %d version %d", confVer, version)
}

// PeersText returns the peers and the epoch of a region as messages show them.
func PeersText(r raftstate.Region) string {
	var s []string
	for _, p := range r.Peers {
		t := fmt.Sprintf("%d@%d:%s", p.ID, p.StoreID, p.Role)
		if p.IsWitness {
			t += ":witness"
		}
		s = append(s, t)
	}
	return strings.Join(s, " ") + "; " + EpochText(r.Epoch.ConfVer, r.Epoch.Version)
}
