package undo

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If the operator applies a plan to each store separately, apply leaves the store fenced, and
// writes a result. Release takes the results of all stores as the proof that the entire repair is
// done, and then removes the fence of one store.

// maxResults is how many results a file may have.
const maxResults = 10000

// ReadResults reads results of apply. path is either a file with one or more results in JSON, or a
// data directory. For a directory, it returns the result in the undo files of the plan p; nil if
// there is none. It skips Result.Lines, the details of each region.
func ReadResults(fs fsys.FS, path string, p *plan.Plan) ([]*agent.Result, error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	if st.IsDir() {
		r, err := agent.ResultIn(fs, path, p)
		if r == nil {
			return nil, err
		}
		r.Lines = nil
		return []*agent.Result{r}, nil
	}
	text, err := fsys.ReadJSONText(fs, path, commit.MaxResultFile)
	if err != nil {
		return nil, err
	}
	results, err := decodeResults(text)
	if err != nil {
		return nil, commit.NotOurs(path, "result", err)
	}
	return results, nil
}

func decodeResults(text []byte) (all []*agent.Result, _ error) {
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		r, start := new(agent.Result), d.InputOffset()
		switch err := d.Decode(r); {
		case err == io.EOF:
			return all, nil
		case err != nil:
			// WithLine looks at one value, so it gets newlines in place of the earlier ones.
			earlier := bytes.Repeat([]byte("\n"), bytes.Count(text[:start], []byte("\n")))
			return nil, fsys.WithLine(append(earlier, text[start:]...), err)
		case len(all) == maxResults:
			return nil, fmt.Errorf("the file has more than %d results", maxResults)
		}
		r.Lines = nil
		all = append(all, r)
	}
}

// Missing lists the stores of a plan that have no valid result, each with the reason.
func Missing(p *plan.Plan, results []*agent.Result) []string {
	have := map[uint64]*agent.Result{}
	for _, r := range results {
		have[r.StoreID] = r
	}
	var out []string
	for _, s := range p.Stores {
		r := have[s.StoreID]
		switch {
		case s.Idle():
		case r == nil:
			out = append(out, fmt.Sprintf("store %d: no result", s.StoreID))
		case r.PlanID != p.PlanID || r.PlanHash != p.Hash:
			out = append(out, fmt.Sprintf("store %d: the result belongs to another plan, %s",
				s.StoreID,
				r.PlanID))
		case r.ClusterID != p.ClusterID && float64(r.ClusterID) == float64(p.ClusterID):
			out = append(out,
				fmt.Sprintf("store %d: the cluster_id of the result was rounded, as by jq before "+
					"1.7; pass the file that apply has written", s.StoreID))
		case r.ClusterID != p.ClusterID:
			out = append(out, fmt.Sprintf("store %d: the result belongs to another cluster, %d",
				s.StoreID, r.ClusterID))
		case r.State != commit.StateDone:
			out = append(out, fmt.Sprintf("store %d: its part is in state %q", s.StoreID, r.State))
		}
		delete(have, s.StoreID)
	}
	for _, id := range slices.Sorted(maps.Keys(have)) {
		out = append(out, fmt.Sprintf("store %d: the plan has no part for this store", id))
	}
	return out
}

// compareResults returns an error if the replicas that a rewind keeps on several stores have
// different hashes. compared and missing count regions, for Released.Compared and NotCompared.
func compareResults(p *plan.Plan, results []*agent.Result) (compared, missing int, _ error) {
	var proofs []*verify.Proof
	for _, r := range results {
		proofs = append(proofs, &verify.Proof{StoreID: r.StoreID, Hashes: r.Hashes})
	}
	differ, compared, missing := verify.Compare(p, proofs)
	if len(differ) == 0 {
		return compared, missing, nil
	}
	return compared, missing, &errs.Error{Class: errs.ErrFenced, Op: "verify",
		Reason: fmt.Sprintf("%s (%s); the stores are still fenced", differ[0],
			humanize.Plural(len(differ), "problem", "problems")),
		Advice: hint.Say("`undo DIR` on each store")}
}

// ReleaseOptions of Release.
type ReleaseOptions struct {
	Plan      *plan.Plan
	Results   []*agent.Result // of all other stores of the plan; Release reads that of this store
	Overrides engine.Overrides
	Memory    int64 // use at most this much memory for the store; 0: no limit
	Confirm   func() (bool, error)
}

// Released is the result of Release.
type Released struct {
	PlanID  string `json:"plan_id"`
	StoreID uint64 `json:"store_id"`
	// State is "released", or "unchanged" if the store had no fence.
	State string `json:"state"`
	Dir   string `json:"dir"`
	// Compared counts the regions whose replicas are equal. NotCompared counts those with a replica
	// on a store whose result has no hashes.
	Compared    int `json:"regions_compared,omitempty"`
	NotCompared int `json:"regions_not_compared,omitempty"`
}

// StateReleased: the fence is gone.
const StateReleased = "released"

// Release removes the fence of a plan from one store. It refuses until every store of the plan has
// done its part: if a store started earlier, it would copy old peers, or data newer than T, from
// the stores that are not done. It also refuses if the replicas of a rewind differ.
func Release(fs fsys.FS, dir string, o ReleaseOptions) (*Released, error) {
	out, err := release(fs, dir, o)
	// Stopped adds the state of the store, and the next command, to an error.
	return out, commit.Stopped(fs, dir, "release", writingNotBegun, err)
}

func release(fs fsys.FS, dir string, o ReleaseOptions) (*Released, error) {
	refuse := func(reason string, next hint.Message) error {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "release plan " + o.Plan.PlanID,
			Path: dir, Reason: reason, Advice: next}
	}
	layout, locks, err := commit.LockStore(fs, dir, o.Overrides, fsys.LockExclusive)
	if err != nil {
		return nil, err
	}
	defer locks.Close()
	s, err := scan.OpenLocked(fs, layout,
		scan.Options{Overrides: o.Overrides, Mode: fsys.LockExclusive,
			Memory: o.Memory})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if part := o.Plan.Store(s.Ident.StoreID); part != nil && part.Idle() && !s.Fenced() {
		return &Released{PlanID: o.Plan.PlanID, StoreID: s.Ident.StoreID,
			State: commit.StateUnchanged,
			Dir:   dir}, nil
	}
	tx, err := journal.Open(fs, layout.Dir, o.Plan.PlanID)
	if err != nil {
		return nil, err
	}
	// This store and all others must have finished their parts. tx.J is this store's journal.
	if tx.J.State != journal.Done {
		return nil, refuse(fmt.Sprintf("this store's part is in state %q", tx.J.State),
			hint.Say("`apply --plan PLAN %D`", dir))
	}
	if tx.J.Rejected != "" {
		return nil, refuse("the repair has failed a check: "+tx.J.Rejected,
			hint.Say("revert it on all stores: `status %D` prints the command", dir))
	}
	own := new(agent.Result)
	if err := tx.ResultWithLists(own); err != nil {
		return nil, err
	}
	results := append([]*agent.Result{own}, slices.DeleteFunc(slices.Clone(o.Results),
		func(r *agent.Result) bool { return r.StoreID == own.StoreID })...)
	if missing := Missing(o.Plan, results); len(missing) > 0 {
		return nil, refuse(fmt.Sprintf("%s (not done: %d of %d stores)", missing[0],
			len(missing), len(o.Plan.Stores)),
			hint.Say("finish apply on all stores, and pass the result.json of each, or its "+
				"data directory"))
	}
	out := &Released{PlanID: o.Plan.PlanID, StoreID: own.StoreID, State: StateReleased, Dir: dir}
	// Only the fence of this plan may be removed.
	fence, err := engine.ReadFence(fs, layout.Dir)
	if err != nil {
		return nil, err
	}
	if fence != nil && !fence.Ours {
		return nil, refuse("the panic_mark_file is not a fence, but TiKV's own: TiKV does not "+
			"start while the file exists", hint.Say("`check %D`", dir))
	}
	if fence == nil {
		out.State = commit.StateUnchanged
		return out, nil
	}
	if fence.PlanID != o.Plan.PlanID {
		return nil,
			refuse("the store is fenced by plan "+fence.PlanID, hint.Say("`status %D`", dir))
	}
	// The store must be as apply has left it, and its replicas must equal those of the others.
	current, err := collect.Fingerprint(s)
	if err != nil {
		return nil, err
	}
	if current != own.After {
		return nil, refuse("the store has changed since apply",
			hint.Say("`verify --plan PLAN %D`", dir))
	}
	if out.Compared, out.NotCompared, err = compareResults(o.Plan, results); err != nil {
		return nil, err
	}
	if o.Confirm != nil {
		ok, err := o.Confirm()
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, &errs.Error{Class: errs.ErrDeclined, Op: "release", Path: dir,
				Reason: "the store is still fenced"}
		}
	}
	if err := engine.Unshare(fs, layout.Dir, layout); err != nil {
		return nil, err
	}
	return out, tx.RemoveFence()
}
