package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Proof is the result of Prove on one store of a plan. Compare compares the replicas by the proofs
// of all stores.
type Proof struct {
	Format    int    `json:"format"`
	PlanID    string `json:"plan_id"`
	PlanHash  string `json:"plan_hash"`
	ClusterID uint64 `json:"cluster_id"`
	StoreID   uint64 `json:"store_id"`
	Dir       string `json:"dir,omitempty"` // for people
	// Fingerprint of the store when it was verified.
	Fingerprint replicastate.Fingerprint `json:"fingerprint"`
	Violations  []Violation              `json:"findings"`
	// Hashes of the visible data of the regions that a rewind keeps on several stores; nil: not
	// computed.
	Hashes map[uint64]scan.RegionHash `json:"region_hashes,omitempty"`
}

// proofFormat is the version of Proof as a file.
const proofFormat = 1

// ProofOptions of Prove.
type ProofOptions struct {
	Plan    *plan.Plan
	Hash    bool // also compute Proof.Hashes, which reads all data of the hashed regions
	Threads int
	Meter   *scan.Meter
}

// Prove checks on an opened store that its part of a plan is done: TiKV starts every region, and
// all records of every action are there. With a rewind, it checks all that Rewind checks.
func Prove(ctx context.Context, s *scan.Store, o ProofOptions) (_ *Proof, err error) {
	if o.Plan, err = o.Plan.WithPart(s.Ident.StoreID); err != nil {
		return nil, err
	}
	part, err := commit.PartOf(s, o.Plan)
	if err != nil {
		return nil, err
	}
	p := &Proof{Format: proofFormat, PlanID: o.Plan.PlanID, PlanHash: o.Plan.Hash,
		ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID, Dir: s.Layout.Dir}
	tx, err := journal.Open(s.FS, s.Layout.Dir, o.Plan.PlanID)
	if errors.Is(err, errs.ErrIO) {
		return nil, err
	}
	var before commit.Record // stays empty without undo files: then every region must start
	if err != nil {
		tx = nil // the undo files are discarded or damaged
	} else if err := tx.Plan(&before); err != nil {
		return nil, err
	}
	if p.Fingerprint, err = collect.Fingerprint(s); err != nil {
		return nil, err
	}
	p.Violations, err = Part(ctx, s, o.Plan, part, tx, before.Broken, o.Threads)
	if err != nil {
		return nil, err
	}
	if p.Violations == nil {
		p.Violations = []Violation{}
	}
	if o.Hash {
		p.Hashes, err = Hashes(ctx, s, o.Plan, o.Meter)
	}
	return p, err
}

// Hashes returns the hashes that Compare needs of one store.
func Hashes(ctx context.Context, s *scan.Store, p *plan.Plan,
	m *scan.Meter) (map[uint64]scan.RegionHash, error) {
	several, t := Kept(p), cmp.Or(p.ToTS, mvcc.MaxTS)
	return s.RegionHashesBy(ctx, t, hashRule(p), func(id uint64) bool { return several[id] }, m)
}

// Kept returns the ids of the regions that a rewind keeps on several stores, and must compare.
func Kept(p *plan.Plan) map[uint64]bool {
	out := map[uint64]bool{}
	for i := range p.Regions {
		if r := &p.Regions[i]; isCompared(p, r) {
			out[r.ID] = true
		}
	}
	return out
}

// Compared returns the number of regions that Compare looks at.
func Compared(p *plan.Plan) int { return len(Kept(p)) }

// Compare checks that the kept replicas of a region hold the same data on all stores. It returns
// the differences, the number of regions that it compared, and the number of the others. These have
// a replica that was not hashed, or raw pairs with a TTL about which the hashes leave a doubt.
func Compare(p *plan.Plan, proofs []*Proof) (differ []Violation, compared, missing int) {
	if p.ToTS == 0 { // spares reading the regions of an outline
		return nil, 0, 0
	}
	byStore := map[uint64]*Proof{}
	for _, x := range proofs {
		byStore[x.StoreID] = x
	}
	now := hashedAt(p)
	for r, err := range p.AllRegions() {
		if err != nil {
			return append(differ, Violation{Truth: "replicas-agree", What: err.Error()}), 0, 0
		}
		if !isCompared(p, r) {
			continue
		}
		var replicas []replicaHash
		hashed := true
		for _, id := range r.KeptStores {
			x := byStore[id]
			if x == nil || x.Hashes == nil {
				hashed = false
			} else if h, ok := x.Hashes[r.ID]; ok {
				replicas = append(replicas, replicaHash{id, h})
			} else {
				differ = append(differ, Violation{Truth: "replicas-agree", Region: r.ID,
					What: fmt.Sprintf("store %d has no live replica of the region", id)})
			}
		}
		differences, unsure := compareHashes(replicas, now)
		for _, what := range differences {
			differ = append(differ, Violation{Truth: "replicas-agree", Region: r.ID, What: what})
		}
		if hashed && !unsure {
			compared++
		} else {
			missing++
		}
	}
	return differ, compared, missing
}

// isCompared tells whether the replicas of a region must be equal after the plan: a rewind keeps it
// on several stores, and does not leave it uncompared. Without a rewind, raft brings the other
// replicas up to date once TiKV runs.
func isCompared(p *plan.Plan, r *plan.RegionPlan) bool {
	return p.ToTS != 0 && len(r.KeptStores) > 1 && !r.Uncompared
}

// ReadProof reads a proof file.
func ReadProof(fs fsys.FS, path string) (*Proof, error) {
	p := new(Proof)
	if err := commit.ReadJSON(fs, path, "proof", p); err != nil {
		return nil, err
	}
	if p.Format != proofFormat {
		return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "read proof", Path: path,
			Reason: fmt.Sprintf("its format is %d, this version reads %d", p.Format, proofFormat),
			Advice: hint.Say("`verify --plan PLAN DIR -o FILE`")}
	}
	return p, nil
}
