package report

// RegionStore names a peer.
type RegionStore struct {
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id"`
}
