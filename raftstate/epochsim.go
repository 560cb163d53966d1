package raftstate

// EpochSim follows the region epoch through the unapplied entries. A Follower also tells the other
// reasons why TiKV refuses an entry.
type EpochSim struct {
	// Epoch is that after the last entry. The caller may change it between two calls of Apply.
	Epoch Epoch
	f     Follower
}

// NewEpochSim begins with a region record.
func NewEpochSim(s RegionLocalState) *EpochSim {
	return &EpochSim{Epoch: s.Region.Epoch, f: *NewFollower(s, 0)}
}

// Apply takes the next unapplied entry. It returns the reason if the entry is a no-op because it is
// empty or has another epoch, or "". Without a region record, it knows only the empty entries.
func (m *EpochSim) Apply(e Entry) string {
	c, err := Decode(e)
	if err != nil {
		return ""
	}
	hasRecord := m.f.exact
	if !hasRecord && c.Kind != CommandEmpty {
		return ""
	}
	m.f.Region.Epoch = m.Epoch
	o := m.f.Apply(c)
	m.Epoch = m.f.Region.Epoch
	switch o.Refusal {
	case NotRefused, WrongConfVer, WrongVersion: // an empty entry is NotRefused
		return o.NoOp()
	}
	return ""
}
