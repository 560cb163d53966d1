package problem

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// These problems are about the directories of PD, and about stores that contradict PD. Each type
// implements Problem. Name is the word for --force, and Where is the store or the directory; "" for
// the entire cluster. The fields fill in the message, whose template is in texts.txt.

// AboveMinResolved: PD does not prove that the data are complete at T, the target of a rewind. T is
// after PD's min-resolved-ts, or a cluster with DR Auto-Sync has no such timestamp. Source says
// where MinResolved comes from, or why there is none.
type AboveMinResolved struct {
	T           mvcc.TS `json:"to_ts"`
	MinResolved mvcc.TS `json:"min_resolved_ts,omitempty"` // the latest one that is proven; 0: none
	Source      string  `json:"source"`
}

func (*AboveMinResolved) Name() string       { return "above-min-resolved" }
func (*AboveMinResolved) Severity() Severity { return Warning }
func (*AboveMinResolved) Where() string      { return "" }

// PDBehindStore: a store has a commit (Newest) at or after the last timestamp that PD has saved
// (TSOFloor, read from Source). So the directory of PD is old, and GC may have passed the safe
// point in it.
type PDBehindStore struct {
	Store    uint64  `json:"store_id"`
	Newest   mvcc.TS `json:"newest_commit_ts"`
	TSOFloor mvcc.TS `json:"tso_floor"`
	Source   string  `json:"source"`
	// Ignored: the command only compares replicas, and does that without PD's safe point.
	Ignored bool `json:"safe_point_ignored,omitempty"`
}

func (*PDBehindStore) Name() string    { return "pd-behind-store" }
func (p *PDBehindStore) Where() string { return atStore(p.Store) }
func (p *PDBehindStore) Severity() Severity {
	if p.Ignored {
		return Warning
	}
	return Error
}

// PDStart: a member of PD cannot start on its directory.
type PDStart struct {
	pdstate.Fault
	Command NextStep `json:"command,omitempty"` // that cures the fault, if one is enough
}

func (*PDStart) Name() string       { return "pd-start" }
func (*PDStart) Severity() Severity { return Error }
func (p *PDStart) Where() string    { return p.Dir }

// PDDamage: the directory of a PD member is damaged, and PD starts in spite of it.
type PDDamage PDStart

func (*PDDamage) Name() string       { return "pd-damage" }
func (*PDDamage) Severity() Severity { return Warning }
func (p *PDDamage) Where() string    { return p.Dir }

// PDNew: the given PD has no cluster yet, but the given stores belong to one.
type PDNew struct {
	Dir       string `json:"dir"`
	ClusterID uint64 `json:"cluster_id"` // of the stores
	// Old are the given directories of PD that fit the stores.
	Old []string `json:"old_dirs,omitempty"`
}

func (*PDNew) Name() string       { return "pd-new" }
func (*PDNew) Severity() Severity { return Fatal }
func (p *PDNew) Where() string    { return p.Dir }

// PDIDs: PD would give out ids that are in use. Its allocator is at AllocID, and the stores have
// ids up to MaxID.
type PDIDs struct {
	Dir     string `json:"dir"`
	AllocID uint64 `json:"alloc_id"`
	MaxID   uint64 `json:"max_id"`
}

func (*PDIDs) Name() string       { return "pd-ids" }
func (*PDIDs) Severity() Severity { return Error }
func (p *PDIDs) Where() string    { return p.Dir }

// PDHistories: the members of PD would answer differently, or expel each other. Keep is the
// directory of the member that should continue.
type PDHistories struct {
	Split pdstate.Split `json:"split"`
	Keep  string        `json:"keep_dir"`
}

func (*PDHistories) Name() string       { return "pd-histories" }
func (*PDHistories) Severity() Severity { return Error }
func (*PDHistories) Where() string      { return "" }

// TiFlashStore: the operator has given a directory as a TiKV store, but PD knows that store as
// TiFlash.
type TiFlashStore struct {
	Store uint64 `json:"store_id"`
	Dir   string `json:"dir,omitempty"`
}

func (*TiFlashStore) Name() string       { return "tiflash-store" }
func (*TiFlashStore) Severity() Severity { return Fatal }
func (p *TiFlashStore) Where() string    { return atStore(p.Store) }

// OrphanRegion: a store has replicas of Regions whose other peers are all on stores that PD does
// not know. Unknown lists these stores.
type OrphanRegion struct {
	Store   uint64   `json:"store_id"`
	Dir     string   `json:"dir"`
	Regions []uint64 `json:"region_ids"`
	Unknown []uint64 `json:"unknown_store_ids"`
	// Superseded: PD has newer regions for all their keys.
	Superseded bool `json:"superseded,omitempty"`
}

func (*OrphanRegion) Name() string       { return "orphan-region" }
func (*OrphanRegion) Severity() Severity { return Warning }
func (p *OrphanRegion) Where() string    { return atStore(p.Store) }

// NewStore: a store has no region, and PD does not know it.
type NewStore struct {
	Store uint64 `json:"store_id"`
	Dir   string `json:"dir"`
	// Address is its own; "": unknown. OldStore has that address in PD; 0: none has.
	Address  string `json:"address,omitempty"`
	OldStore uint64 `json:"old_store_id,omitempty"`
}

func (*NewStore) Name() string       { return "new-store" }
func (*NewStore) Severity() Severity { return Error }
func (p *NewStore) Where() string    { return atStore(p.Store) }

// NoData: each store that check has read is empty or new.
type NoData struct {
	// AllChecked: the cluster is known to have no other store.
	AllChecked bool `json:"all_stores_checked"`
}

func (*NoData) Name() string       { return "no-data" }
func (*NoData) Severity() Severity { return Error }
func (*NoData) Where() string      { return "" }

// GCStalled: the GC safe point does not advance, so that old versions fill the disks.
type GCStalled struct {
	SafePoint mvcc.TS  `json:"safe_point,omitempty"` // 0: GC has never run
	Services  []string `json:"services,omitempty"`   // whose service safe points hold it back
}

func (*GCStalled) Name() string       { return "gc-stalled" }
func (*GCStalled) Severity() Severity { return Info }
func (*GCStalled) Where() string      { return "" }

// RelaxedReplicas: PD asks for fewer or other replicas than before a loss of stores.
type RelaxedReplicas struct {
	Effects string `json:"effects"`
}

func (*RelaxedReplicas) Name() string       { return "relaxed-replicas" }
func (*RelaxedReplicas) Severity() Severity { return Warning }
func (*RelaxedReplicas) Where() string      { return "" }

// PDSchema: PD has other placement rules, attributes or resource groups than TiDB's schema.
type PDSchema struct {
	Differences []placement.Difference `json:"differences"`
}

func (*PDSchema) Name() string  { return "pd-schema" }
func (*PDSchema) Where() string { return "" }

// Severity is Info if TiDB itself has left all differences.
func (p *PDSchema) Severity() Severity {
	matters := func(d placement.Difference) bool { return !d.Leftover }
	if len(p.Differences) > 0 && !slices.ContainsFunc(p.Differences, matters) {
		return Info
	}
	return Warning
}

// List names the first differences.
func (p *PDSchema) List() string { return placement.List(p.Differences) }
