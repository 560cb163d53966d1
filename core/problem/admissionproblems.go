package problem

import "github.com/tikv-repair/tikv-repair/mvcc"

// With these problems, PD refuses a sound store, or the heartbeats of its regions.

// PDRecovering: PD has the marker of BR's restore of volume snapshots.
type PDRecovering struct {
	// Dirs are the stores that have yet to start under the marker, and have their old cluster id.
	Dirs []string `json:"dirs,omitempty"`
}

func (*PDRecovering) Name() string       { return "pd-recovering" }
func (*PDRecovering) Severity() Severity { return Error }
func (*PDRecovering) Where() string      { return "PD" }

// RemovedStore: PD has a given store as a tombstone, or will make one of it.
type RemovedStore struct {
	Store uint64 `json:"store_id"`
	Dir   string `json:"dir"`
	// Needed counts its replicas that still belong to their regions. If it is 0, the cluster has
	// gone on without the store.
	Needed int `json:"needed_replicas"`
	// Offline: it is no tombstone yet.
	Offline bool `json:"offline,omitempty"`
}

func (*RemovedStore) Name() string    { return "removed-store" }
func (p *RemovedStore) Where() string { return atStore(p.Store) + ", " + p.Dir }
func (p *RemovedStore) Severity() Severity {
	if p.Needed == 0 {
		return Warning
	}
	return Error
}

// AddressTaken: PD knows the store Holder at the Address with which another store would start.
type AddressTaken struct {
	Store   uint64 `json:"store_id"`
	Dir     string `json:"dir"`
	Address string `json:"address"`
	// OldAddress is that of Store in PD; "": PD does not know it.
	OldAddress string `json:"old_address,omitempty"`
	Holder     uint64 `json:"holder_store_id"`
}

func (*AddressTaken) Name() string       { return "address-taken" }
func (*AddressTaken) Severity() Severity { return Error }
func (p *AddressTaken) Where() string    { return atStore(p.Store) + ", " + p.Dir }

// StoreLabels: the labels of a store are not PD's location-labels, and strictly-match-label is on.
type StoreLabels struct {
	Store   uint64   `json:"store_id"`
	Dir     string   `json:"dir"`
	Missing []string `json:"missing_labels,omitempty"`
	Unknown []string `json:"unknown_labels,omitempty"`
}

func (*StoreLabels) Name() string       { return "store-labels" }
func (*StoreLabels) Severity() Severity { return Error }
func (p *StoreLabels) Where() string    { return atStore(p.Store) + ", " + p.Dir }

// StoresBehindPD: PD knows epochs of regions that no store reaches.
type StoresBehindPD struct {
	Regions int    `json:"regions"`
	First   uint64 `json:"first_region_id"`
	// SafePoint is set instead of these two if only PD's GC safe point shows the age of the disks.
	SafePoint mvcc.TS `json:"safe_point,omitempty"`
	// The commits after Newest, the last one of the stores, are missing, and so may be those that
	// were not yet acknowledged then. They may reach up to Until, the last timestamp of PD. Each
	// is 0 if it is unknown.
	Newest mvcc.TS `json:"newest_commit_ts,omitempty"`
	Until  mvcc.TS `json:"pd_ts,omitempty"`
}

func (*StoresBehindPD) Name() string       { return "stores-behind-pd" }
func (*StoresBehindPD) Severity() Severity { return Error }
func (*StoresBehindPD) Where() string      { return "all stores" }
