package replicastate

// UnknownRecords counts the lock or write records of one replica that have one unknown type.
type UnknownRecords struct {
	Region uint64 `json:"region_id,omitempty"` // 0: they are outside of all regions
	CF     string `json:"cf"`
	Type   byte   `json:"type"` // a letter
	Count  uint64 `json:"count"`
}
