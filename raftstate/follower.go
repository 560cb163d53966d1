package raftstate

// Follower tells for each entry of a region's log whether TiKV would execute its command. A
// committed entry can still have no effect: TiKV refuses a write that was proposed before a split
// and is applied after it, because its header has the old epoch. So Follower tracks the region's
// descriptor from entry to entry. It touches no data, and is unrelated to the raft role.
//
// Follower is exact if it began with a region record and has seen every entry since. Otherwise it
// must guess the epoch; the zero value begins in that state. Each header proves that the region has
// reached the header's epoch. Follower assumes that an admin command with a fitting epoch succeeds,
// until a later header contradicts that.
//
// For example, a split into two regions has version 7 in its header. Version 7 is then proven, and
// version 8 is the guess for the following entries.
type Follower struct {
	// Region and State are those after the last entry. Without a region record or after a missing
	// entry, only Region.Epoch has a meaning.
	Region Region
	State  PeerState
	// TrustHeaders is for a region record that damage may have made older than the log. A header
	// with a newer epoch than the record then counts as the sign of a missing entry.
	TrustHeaders bool

	// next is the index that Next expects. A higher index shows that entries are missing.
	next uint64
	// exact is true while all of Region is known: from a region record until the first Miss.
	// knowsFlashback is true while the flashback state is known. Miss clears both. An applied
	// PrepareFlashback or FinishFlashback sets knowsFlashback again.
	exact, knowsFlashback bool
	// proven is an epoch that the region has certainly reached: the last exact one, raised by later
	// headers. It is used once exact is false, when Region.Epoch is a guess that may be higher.
	proven Epoch
}

// NewFollower begins with the record of a region that has applied the entry at this index.
func NewFollower(s RegionLocalState, applied uint64) *Follower {
	known := s.Region.Initialized()
	return &Follower{Region: s.Region, State: s.State, next: applied + 1, exact: known,
		knowsFlashback: known, proven: s.Region.Epoch}
}

// Next takes the next entry that can be read. The error is that of Decode; such an entry counts as
// missing.
func (f *Follower) Next(e Entry) (Outcome, error) {
	c, err := Decode(e)
	if err != nil || e.Index > f.next {
		f.Miss()
	}
	f.next = e.Index + 1
	if err != nil {
		return Outcome{}, err
	}
	return f.Apply(c), nil
}

// Apply is Next for a command that is decoded already. The caller must call Miss at a hole.
func (f *Follower) Apply(c Command) Outcome {
	if f.needsNewGuess(&c) {
		f.Miss()
		f.guessEpochFrom(c.Header.Epoch)
	}
	refusal := f.Region.refuses(c, f.knowsFlashback, f.exact)
	outcome := Outcome{Command: c, Refusal: refusal, epochBefore: f.Region.Epoch}
	switch {
	case !outcome.Changes():
	case c.Understood():
		outcome.Children = f.changeRegion(c.Admin)
	default:
		f.Miss() // only later headers can tell what the command has done
	}
	return outcome
}

// Miss tells the Follower that the next entries cannot be read. From then on, it does not know the
// range and the peers of the region.
func (f *Follower) Miss() {
	if f.exact {
		f.proven = f.Region.Epoch
	}
	f.exact, f.knowsFlashback = false, false
}

// needsNewGuess tells whether a command shows more than the Follower knows for certain: a newer
// epoch, or an unexpected flashback. A missing entry may be the cause.
func (f *Follower) needsNewGuess(c *Command) bool {
	if f.exact {
		return f.TrustHeaders && c.Header.Epoch.exceeds(f.Region.Epoch)
	}
	aboutFlashback := c.OfFlashback() || c.Admin.switchesFlashback()
	unexpectedFlashback := aboutFlashback && !f.knowsFlashback
	return c.Header.Epoch.exceeds(f.proven) || unexpectedFlashback
}

// exceeds tells whether either counter of e is higher than that of other.
func (e Epoch) exceeds(other Epoch) bool {
	return e.ConfVer > other.ConfVer || e.Version > other.Version
}

// guessEpochFrom confirms or corrects the guessed epoch with the epoch of a command's header.
func (f *Follower) guessEpochFrom(header Epoch) {
	f.proven.ConfVer = max(f.proven.ConfVer, header.ConfVer)
	f.proven.Version = max(f.proven.Version, header.Version)
	f.Region.Epoch.ConfVer = max(f.Region.Epoch.ConfVer, header.ConfVer)

	// The version decides whether TiKV executes a write, and its guess may be too high. For
	// example, a split has raised the guess from 7 to 8. But a missing entry had changed the peers,
	// so TiKV refused the split. A header with the new conf_ver and version 7 now lowers the guess
	// to 7.
	f.Region.Epoch.Version = f.proven.Version
}

// changeRegion executes an admin command, and returns the regions that it splits off.
func (f *Follower) changeRegion(admin *Admin) (children []Region) {
	// Unless f is exact, the peers and the range are unknown. The end of a joint state and a split
	// need them, so they only raise the epoch.
	switch {
	case !f.exact && leavesJointState(admin):
		f.Region.Epoch.ConfVer++ // at least one peer leaves the joint state
	case !f.exact && len(admin.Splits) > 0:
		f.Region.Epoch.Version += uint64(len(admin.Splits))
	default:
		f.Region, f.State, children = f.Region.After(f.State, admin)
		f.knowsFlashback = f.knowsFlashback || admin.switchesFlashback()
	}
	return children
}

// leavesJointState tells whether a command that changes the region ends a joint state.
func leavesJointState(a *Admin) bool {
	if a == nil {
		return true // raft has proposed the change by itself
	}
	return a.Type == AdminChangePeerV2 && len(a.Changes) == 0
}
