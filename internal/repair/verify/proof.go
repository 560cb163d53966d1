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
func Prove(ctx context.Context, s *scan.Store, o ProofOptions) (*Proof, error) {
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
	var before commit.Record // stays empty without a backup: then every region must start
	if err != nil {
		tx = nil // the backup is discarded or damaged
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
	for _, r := range keptRegions(p) {
		out[r.id] = true
	}
	return out
}

// Compared returns the number of regions that Compare looks at.
func Compared(p *plan.Plan) int { return len(keptRegions(p)) }

// Compare checks that the kept replicas of a region hold the same data on all stores. It returns
// the differences, the number of regions that it compared, and the number of the others. These have
// a replica that was not hashed, or raw pairs with a TTL about which the hashes leave a doubt.
func Compare(p *plan.Plan, proofs []*Proof) (differ []Violation, compared, missing int) {
	byStore := map[uint64]*Proof{}
	for _, x := range proofs {
		byStore[x.StoreID] = x
	}
	now := hashedAt(p)
	for _, r := range keptRegions(p) {
		var replicas []replicaHash
		hashed := true
		for _, id := range r.stores {
			x := byStore[id]
			if x == nil || x.Hashes == nil {
				hashed = false
			} else if h, ok := x.Hashes[r.id]; ok {
				replicas = append(replicas, replicaHash{id, h})
			} else {
				differ = append(differ, Violation{Truth: "replicas-agree", Region: r.id,
					What: fmt.Sprintf("store %d has no live replica of the region", id)})
			}
		}
		differences, unsure := compareHashes(replicas, now)
		for _, what := range differences {
			differ = append(differ, Violation{Truth: "replicas-agree", Region: r.id, What: what})
		}
		if hashed && !unsure {
			compared++
		} else {
			missing++
		}
	}
	return differ, compared, missing
}

type keptRegion struct {
	id     uint64
	stores []uint64
}

// keptRegions returns the regions whose replicas must be equal after the plan: those that a rewind
// keeps on several stores, unless it leaves them uncompared. Without a rewind there are none: raft
// brings the other replicas up to date once TiKV runs.
func keptRegions(p *plan.Plan) []keptRegion {
	var out []keptRegion
	if p.ToTS == 0 {
		return nil
	}
	for _, r := range p.Regions {
		if len(r.KeptStores) > 1 && !r.Uncompared {
			out = append(out, keptRegion{r.ID, r.KeptStores})
		}
	}
	return out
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
