package problem

// These problems come up when a command changes one store: mend, or a command for single regions.
// texts.txt has their messages.

// LastReplica: the replica that is to be deleted is the only one of its region.
type LastReplica struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
}

func (*LastReplica) Name() string       { return "last-replica" }
func (*LastReplica) Severity() Severity { return Error }
func (p *LastReplica) Where() string    { return atRegion(p.Store, p.Region) }

// OtherReplicas: replicas of this store have lost data, and mend cannot decide what to do. It would
// delete them if other stores have intact replicas, and keep them with gaps if those stores are
// lost. Regions counts the affected regions, and First is the id of the first.
type OtherReplicas struct {
	Store   uint64   `json:"store_id"`
	Regions int      `json:"regions"`
	First   uint64   `json:"first_region_id"`
	Others  []uint64 `json:"other_stores"` // of the first region
	// Keys is true if mend was asked to delete broken records (--key). recover does not do
	// that, so the advice prefers mend with --other-store.
	Keys bool `json:"keys,omitempty"`
	// Seen is true if mend was given other stores, but these cannot serve the regions without this
	// store.
	Seen bool `json:"other_stores_seen,omitempty"`
}

func (*OtherReplicas) Name() string       { return "other-replicas" }
func (*OtherReplicas) Severity() Severity { return Fatal }
func (p *OtherReplicas) Where() string    { return atStore(p.Store) }

// LostIdentity: the record with the ids of the store and its cluster is lost.
type LostIdentity struct {
	Dir        string   `json:"dir"`
	Candidates []uint64 `json:"possible_store_ids"` // stores with a peer in each region here
	Cluster    uint64   `json:"cluster_id,omitempty"`
}

func (*LostIdentity) Name() string       { return "lost-identity" }
func (*LostIdentity) Severity() Severity { return Fatal }
func (p *LostIdentity) Where() string    { return p.Dir }

// LostUndoFiles: the record of an earlier repair cannot be read.
type LostUndoFiles struct {
	Dir    string `json:"dir"`
	Repair string `json:"repair_id"`
}

func (*LostUndoFiles) Name() string       { return "lost-backup" }
func (*LostUndoFiles) Severity() Severity { return Warning }
func (p *LostUndoFiles) Where() string    { return p.Dir }

// LostVersions: versions of rows have no value any more, and mend deletes them.
type LostVersions struct {
	Store    uint64   `json:"store_id,omitempty"`
	Versions int64    `json:"versions"`
	Keys     []string `json:"keys"` // the first ones, by table and row
}

func (*LostVersions) Name() string       { return "lost-versions" }
func (*LostVersions) Severity() Severity { return Warning }
func (p *LostVersions) Where() string    { return atStore(p.Store) }

// LostWrites: the database lacks writes that the raft logs do not have any more.
type LostWrites struct {
	Store   uint64   `json:"store_id,omitempty"`
	Regions []uint64 `json:"regions"`
}

func (*LostWrites) Name() string       { return "lost-writes" }
func (*LostWrites) Severity() Severity { return Warning }
func (p *LostWrites) Where() string    { return atStore(p.Store) }

// LostRegions: region records are lost, and mend does not know their ranges.
type LostRegions struct {
	Store   uint64 `json:"store_id,omitempty"`
	Dir     string `json:"dir"`
	Regions int    `json:"regions"`
	First   uint64 `json:"first_region_id"`
	// Cluster is the id that the operator has given, if the store has lost its identity, too.
	Cluster uint64 `json:"cluster_id,omitempty"`
}

func (*LostRegions) Name() string       { return "lost-regions" }
func (*LostRegions) Severity() Severity { return Fatal }
func (p *LostRegions) Where() string    { return atStore(p.Store) }

// ApplyStops: the tool was to apply the log of a replica up to the index Limit, but cannot apply
// the entry at Index offline.
type ApplyStops struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Index  uint64 `json:"index"`
	Limit  uint64 `json:"limit"`
	Reason string `json:"reason"`
}

func (*ApplyStops) Name() string       { return "tail-stops" }
func (*ApplyStops) Severity() Severity { return Warning }
func (p *ApplyStops) Where() string    { return atRegion(p.Store, p.Region) }

// SkippedEntry: set-peers raises conf_ver, which turns an unapplied entry into a no-op. The data of
// the entry is lost.
type SkippedEntry struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Index  uint64 `json:"index"`
	Kind   string `json:"kind"`
}

func (*SkippedEntry) Name() string       { return "skipped-entry" }
func (*SkippedEntry) Severity() Severity { return Error }
func (p *SkippedEntry) Where() string    { return atRegion(p.Store, p.Region) }
