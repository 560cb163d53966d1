package raftstate

// EpochSim predicts which unapplied entries TiKV will skip because of their region epoch. For
// example, a split at index 11 raises the version from 5 to 6. A write at index 12 that was
// proposed with version 5 is then a no-op.
//
// EpochSim wraps a Follower, which simulates the entries. Use a Follower directly to learn the
// other reasons for which TiKV refuses an entry.
type EpochSim struct {
	// Epoch is the region's epoch after the entries so far. The caller may change it between two
	// calls of Apply.
	Epoch    Epoch
	follower Follower
}

// newEpochSim starts from the region record s. Pass the zero value if there is no record.
func newEpochSim(s RegionLocalState) *EpochSim {
	const applied = 0 // EpochSim does not look for missing entries, so it needs no index
	return &EpochSim{Epoch: s.Region.Epoch, follower: *NewFollower(s, applied)}
}

// Apply simulates one entry, and updates m.Epoch. Call it in log order. If the entry is empty or
// has the wrong epoch, Apply returns a text that says why the entry is a no-op.
//
// It returns "" for all other entries, also for those that do not decode. Without a region record,
// the epoch is unknown, and only empty entries get a text.
func (m *EpochSim) Apply(e Entry) string {
	cmd, err := Decode(e)
	if err != nil {
		return ""
	}
	hasRecord := m.follower.exact
	if !hasRecord && cmd.Kind != CommandEmpty {
		return ""
	}
	m.follower.Region.Epoch = m.Epoch
	outcome := m.follower.Apply(cmd)
	m.Epoch = m.follower.Region.Epoch
	switch outcome.Refusal {
	case NotRefused, WrongConfVer, WrongVersion: // with NotRefused, only an empty entry has a text
		return outcome.NoOp()
	}
	return ""
}
