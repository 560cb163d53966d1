// Package replay handles the unapplied entries of a stopped store: it applies them to the data as
// TiKV would, or truncates the raft log in front of them.
package replay

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Applied is the effect of applying unapplied entries of one region.
//
// Invariant: From ≤ To ≤ Limit; Stopped == nil ⇔ To == Limit.
type Applied struct {
	Region  uint64 `json:"region_id"`
	From    uint64 `json:"applied_before"`
	To      uint64 `json:"applied_after"`
	Limit   uint64 `json:"limit"` // the last entry that may be applied
	Records int64  `json:"records"`
	Ranges  int64  `json:"range_deletes"`
	Files   int64  `json:"files_ingested,omitempty"` // their records are in Records
	// NoOps counts the entries that are empty, change no data, or that TiKV refuses.
	NoOps   int64 `json:"no_op_entries"`
	Stopped *Stop `json:"stopped,omitempty"`
	// Committed is the last of the applied entries that is known to be committed.
	Committed uint64 `json:"committed_index,omitempty"`
	// Source is the store from whose log the last Appended entries come. Replaced counts the
	// uncommitted own entries that they overwrite.
	Source   string `json:"source,omitempty"`
	Appended uint64 `json:"entries_appended,omitempty"`
	Replaced uint64 `json:"entries_replaced,omitempty"`
	// hashChecks counts consistency checks. Offline they have no effect, but TiKV would compare
	// data that the repair has changed.
	hashChecks int
}

// Stop is the first entry that cannot be applied offline.
type Stop struct {
	Index  uint64 `json:"index"`
	Reason string `json:"reason"`
	// Lost is the file that the entry ingests, if it is missing or damaged: TiKV stops there, too.
	Lost *raftstate.SST `json:"-"`
	// OutsideRegion: the entry writes a key outside the range of the replica.
	OutsideRegion bool `json:"-"`
}

// record is one change that a write command makes to the database.
type record struct {
	cf   string
	kind ikey.Kind
	// user is the database key. valueOrEnd is the value of a put, or the end of a deleted range.
	user, valueOrEnd []byte
	isOutside        bool // of the region
}

// errStop ends the iteration over a log. Applied.Stopped has the reason.
var errStop = errors.New("stop")

// applyEntries applies the entries (from, limit] of a log as TiKV would. It stops in front of the
// first entry that cannot be applied offline, because later entries depend on it. The changes go
// into ov; with nil it only counts them. The second result is the term of the last applied entry.
//
// Source: tikv/tikv components/raftstore/src/store/fsm/apply.rs (handle_raft_entry_normal,
// exec_write_cmd).
func applyEntries(s *scan.Store, r scan.Region, log logView, from, limit uint64,
	ov *rocks.Overlay) (Applied, uint64, error) {
	w := applier{store: s, region: r, log: log, ov: ov,
		result: Applied{Region: r.ID, From: from, To: from, Limit: limit}}
	err := log.eachEntry(from+1, limit+1, w.applyOrStop)
	if err == nil && w.result.To < limit {
		err = w.stop("the entry is missing")
	}
	if errors.Is(err, errStop) {
		err = nil
	}
	return w.result, w.term, err
}

// applier is one run of applyEntries.
type applier struct {
	store  *scan.Store
	region scan.Region // after the entries that are already applied
	log    logView
	// ov gets the changes. If it is nil, they are only counted.
	ov *rocks.Overlay
	// result is updated with each entry.
	result Applied
	term   uint64 // of the last applied entry
	// refusal has the facts of the Stop, if write has returned a reason.
	refusal Stop
}

// stop records why the next entry cannot be applied, and returns errStop.
func (w *applier) stop(reason string) error {
	stop := w.refusal
	stop.Index, stop.Reason = w.result.To+1, reason
	w.result.Stopped = &stop
	return errStop
}

// applyOrStop applies the next entry and advances the result, or stops in front of the entry.
func (w *applier) applyOrStop(e raftstate.Entry) error {
	reason, err := w.apply(e)
	if err != nil {
		return err
	}
	if reason != "" {
		return w.stop(reason)
	}
	w.result.To, w.term = e.Index, e.Term
	return nil
}

// apply applies one entry. If that is not possible offline, it returns the reason.
func (w *applier) apply(e raftstate.Entry) (reason string, err error) {
	if e.Index != w.result.To+1 {
		return "the entry is missing", nil
	}
	if e.Term < w.term {
		return fmt.Sprintf("its term is %d, but the entry before it has term %d", e.Term,
			w.term), nil
	}
	cmd, err := raftstate.Decode(e)
	if err != nil {
		return fmt.Sprintf("it does not decode: %v", err), nil
	}
	if why := cmd.WhyNotUnderstood(); why != "" {
		return why, nil
	}
	// This code does not execute splits, merges or conf changes. The caller may have computed their
	// results in advance. Each result is a "step": the descriptor after the entry at an index.
	if step, ok := w.log.steps[e.Index]; ok && !isStep(cmd, step) {
		return fmt.Sprintf("the plan expects the command %s at this index", step.Type), nil
	}
	isAdmin := cmd.Admin != nil || cmd.Kind == raftstate.CommandConfChange
	if isAdmin && w.log.stepsKnown(e.Index) {
		w.adoptAdminResult(e.Index)
		return "", nil
	}
	return w.execute(cmd)
}

// adoptAdminResult passes an admin entry whose result the caller has computed. An entry without a
// step leaves the descriptor unchanged.
func (w *applier) adoptAdminResult(index uint64) {
	if step, ok := w.log.steps[index]; ok {
		w.region.State.Region = step.Region
	}
	w.result.NoOps++
}

// execute applies a command without a precomputed result, or returns why it cannot.
func (w *applier) execute(cmd raftstate.Command) (reason string, err error) {
	if reason := blockedBy(cmd, w.region.State.Region); reason != "" {
		return reason, nil
	}
	// TiKV ingests an SST only if its conf_ver is that of the region. If the conf_ver here is too
	// old, the ingest seems refused, although TiKV applies it. So stop, and do not skip its rows.
	if w.mayMissConfChanges() && ingestsForNewerPeers(cmd, w.region.State.Region) {
		return "the plan does not have the change of the region's peers before this entry", nil
	}
	// An entry has no effect if it is no write, or if TiKV refuses it. A key outside the region is
	// the exception: the region record may be wrong, so recordOf stops there.
	why := w.region.State.Region.Refuses(cmd)
	refused := why != raftstate.NotRefused && why != raftstate.KeyOutsideRegion
	if cmd.Kind != raftstate.CommandWrite || refused {
		if cmd.Admin.Effect().Has(raftstate.HashesReplica) {
			w.result.hashChecks++
		}
		w.result.NoOps++
		return "", nil
	}
	return w.write(cmd.Requests)
}

// mayMissConfChanges tells whether the steps may come from a plan file. The oldest format of these
// files lists no conf changes, and the format is not known here. The steps of a tablet (a region's
// own RocksDB in partitioned-raft-kv) always come from its log.
func (w *applier) mayMissConfChanges() bool { return w.log.steps != nil && w.log.tablet == nil }

// write executes the requests of a write command: all of them or none.
func (w *applier) write(requests []raftstate.Request) (reason string, err error) {
	var out writes
	// tablet is nil, except with partitioned-raft-kv. There it is the region's own RocksDB, and
	// only changes within its Spans are applied.
	tablet := w.log.tablet
	for _, q := range requests {
		// A tablet flushes each column family separately, up to the log index in Flushed. Skip the
		// request if that includes the current entry, whose index is result.To+1.
		if tablet != nil && tablet.Flushed[q.CF] > w.result.To {
			continue
		}
		reason, err := out.addRequest(w.store, w.region, q, w.log.findImportFile)
		if err != nil || reason != "" {
			w.refusal = out.refusal
			return reason, err
		}
	}
	if tablet != nil {
		if reason := out.clipTo(tablet.Spans); reason != "" {
			return reason, nil
		}
	}
	return "", out.applyTo(&w.result, w.ov)
}

// isStep tells whether a command is the region change that a plan expects. When raft itself leaves
// a joint configuration, the entry is a conf change without a command.
func isStep(c raftstate.Command, s replicastate.RegionStep) bool {
	if c.Admin == nil {
		return c.Kind == raftstate.CommandConfChange && s.Type == raftstate.AdminChangePeerV2
	}
	return c.Admin.Type == s.Type
}

// writes are the changes that one command makes to the data. TiKV ingests the files before it
// writes the records.
type writes struct {
	// addRequest collects the SSTs to ingest in files, and all other changes in records.
	files   []*rocks.External
	records []record
	// refusal has the facts of the Stop, if addRequest has returned a reason.
	refusal Stop
}

// addRequest adds the changes of a request. If the request cannot be applied, it returns the
// reason. After a reason or an error, w must not be applied.
func (w *writes) addRequest(s *scan.Store, r scan.Region, q raftstate.Request,
	find importFinder) (reason string, err error) {
	lower, upper := r.Bounds()
	if q.Op == raftstate.OpIngest {
		x, reason, lost, err := openImportSST(s, q.SST, find)
		if lost {
			w.refusal.Lost = q.SST
		}
		if x != nil && !x.Within(lower, upper) {
			reason = beyondRegion
		}
		w.files = append(w.files, x)
		return reason, err
	}
	rec, reason := recordOf(q, lower, upper)
	w.records, w.refusal.OutsideRegion = append(w.records, rec), rec.isOutside
	return reason, nil
}

// applyTo counts the changes and adds them to ov, unless ov is nil.
func (w *writes) applyTo(t *Applied, ov *rocks.Overlay) error {
	for _, x := range w.files {
		t.Files++
		t.Records += x.Records
		t.Ranges += x.Ranges
		if ov != nil {
			if err := ov.Ingest(x); err != nil {
				return err
			}
		}
	}
	for _, rec := range w.records {
		if rec.kind == ikey.KindRangeDelete {
			t.Ranges++
		} else {
			t.Records++
		}
		if ov != nil {
			if err := ov.Add(rec.cf, rec.kind, rec.user, rec.valueOrEnd); err != nil {
				return err
			}
		}
	}
	return nil
}

// ingestsForNewerPeers tells whether a command ingests a file for a newer conf_ver than the region
// has.
func ingestsForNewerPeers(c raftstate.Command, r raftstate.Region) bool {
	return slices.ContainsFunc(c.Requests, func(q raftstate.Request) bool {
		return q.Op == raftstate.OpIngest && q.SST != nil && q.SST.Epoch.ConfVer > r.Epoch.ConfVer
	})
}

// blockedBy returns the reason why an understood command cannot be applied offline; "" if it can.
func blockedBy(c raftstate.Command, r raftstate.Region) string {
	isRaftsOwn := c.Admin == nil && c.Kind == raftstate.CommandConfChange // it has no epoch
	switch {
	case !isRaftsOwn && r.Epoch.Refuses(c.Header.Epoch, c.Admin) != raftstate.NotRefused:
		return "" // TiKV refuses the command, even a conf change, so it has no effect
	case c.Kind == raftstate.CommandConfChange:
		return "it changes the peers of the region"
	case c.Admin.Effect().Has(raftstate.ChangesDescriptor):
		return "admin command " + c.Admin.Type.String()
	case c.Kind == raftstate.CommandWrite && r.IsInFlashback:
		return "the region is in flashback, which allows only some writes"
	}
	return ""
}

// recordOf returns the change that a request makes to the database. lower and upper are the bounds
// of the region. If the request cannot be applied offline, recordOf returns the reason.
func recordOf(q raftstate.Request, lower, upper []byte) (record, string) {
	user := append([]byte{'z'}, q.Key...) // keys in the raft log lack the data prefix
	rec := record{cf: q.CF, user: user}
	switch q.Op {
	case raftstate.OpPut:
		rec.kind, rec.valueOrEnd = ikey.KindPut, bytes.Clone(q.Value)
	case raftstate.OpDelete:
		rec.kind = ikey.KindDelete
	case raftstate.OpDeleteRange:
		if q.NotifyOnly {
			return rec, "it contains a delete-range that only notifies"
		}
		rec.kind, rec.valueOrEnd = ikey.KindRangeDelete, append([]byte{'z'}, q.EndKey...)
		if len(q.EndKey) == 0 {
			rec.valueOrEnd = upper
		}
	default:
		return rec, "it contains a request of type " + q.Name
	}
	switch q.CF {
	case scan.CFDefault, scan.CFLock, scan.CFWrite:
	default:
		return rec, fmt.Sprintf("it writes column family %q", q.CF)
	}
	if bytes.Compare(user, lower) < 0 || bytes.Compare(user, upper) >= 0 {
		// TiKV refuses the command. But no leader proposes it, so the region record may be wrong.
		rec.isOutside = true
		return rec, raftstate.KeyOutsideRegion.String()
	}
	return rec, ""
}

// OnlyPeerHere tells whether the region has all its peers on this store.
func OnlyPeerHere(s *scan.Store, r scan.Region) bool {
	return !slices.ContainsFunc(r.State.Region.Peers, func(p raftstate.Peer) bool {
		return p.StoreID != s.Ident.StoreID
	})
}
