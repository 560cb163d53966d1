package report

// Lag is the sign of a lagging replica that has set the consistent T.
type Lag struct {
	Sign  LagSign `json:"sign"`
	Store uint64  `json:"store_id,omitempty"`
	// In names the tables of the replica that shows the sign. It is empty if an entire store shows
	// it.
	In Tables `json:"in,omitzero"`
	// PartialCount counts the transactions that are proven to be partial without a rewind.
	PartialCount int `json:"torn_without_rewind"`
}

// LagSign is how a replica, or a store, shows that it may lack writes.
type LagSign string

// The signs.
const (
	// SignStoreEnds: the store ends amid steady writes, or earlier than the other stores.
	SignStoreEnds LagSign = "store-ends"
	// SignFallsQuiet: a busy replica gets no more writes, while its store goes on.
	SignFallsQuiet LagSign = "writes-stop"
	// SignCommonStop: many busy replicas of a store get no more writes from the same moment on.
	SignCommonStop LagSign = "common-stop"
	// SignLacks: a raft log or another replica shows writes that the replica lacks.
	SignLacks LagSign = "lacks-writes"
	// SignLocked: the replica has locks of a transaction that commits after the replica's last
	// write.
	SignLocked LagSign = "locks-at-end"
)
