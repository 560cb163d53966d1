package raftstate

import "fmt"

// Follower tells for each entry of a region's log whether TiKV would execute its command. A
// committed entry can still have no effect: TiKV refuses a write that was proposed before a split
// and is applied after it, because its header has the old epoch. So Follower tracks the region's
// descriptor from entry to entry. It touches no data.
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
	// proven is an epoch that the region has certainly reached. It follows Region.Epoch while exact
	// is true. After that, only headers raise it, and Region.Epoch is a guess that may be higher.
	proven Epoch
}

// NewFollower begins with the record of a region that has applied the entry at this index.
func NewFollower(s RegionLocalState, applied uint64) *Follower {
	known := s.Region.Initialized()
	return &Follower{Region: s.Region, State: s.State, next: applied + 1, exact: known,
		knowsFlashback: known, proven: s.Region.Epoch}
}

// Outcome is a command, and what TiKV does with it.
type Outcome struct {
	Command
	Refusal Refusal
	// Children are the regions that a split creates; nil after a missing entry.
	Children []Region

	epochBefore Epoch // before the command
}

// Applied tells whether TiKV executes the command.
func (o Outcome) Applied() bool { return o.Refusal == NotRefused }

// Changes tells whether the command changes the region's descriptor or state.
func (o Outcome) Changes() bool {
	if o.Admin == nil {
		// A conf change without an admin command is one that raft proposes to leave a joint state.
		return o.Kind == CommandConfChange
	}
	// Exactly the admin commands that check the epoch change the region.
	return o.Applied() && o.Admin.Type.Checks() != EpochCheck{}
}

// NoOp returns why the entry has no effect; "" if TiKV executes a command.
func (o Outcome) NoOp() string {
	const other = "its %s %d is not the region's %d"
	switch {
	case o.Kind == CommandEmpty:
		return "empty entry of a new leader"
	case o.Refusal == WrongConfVer:
		return fmt.Sprintf(other, "conf_ver", o.Header.Epoch.ConfVer, o.epochBefore.ConfVer)
	case o.Refusal == WrongVersion:
		return fmt.Sprintf(other, "version", o.Header.Epoch.Version, o.epochBefore.Version)
	}
	return o.Refusal.String()
}

// Miss tells the Follower that the next entries cannot be read. From then on, it does not know the
// range and the peers of the region.
func (f *Follower) Miss() {
	if f.exact {
		f.proven = f.Region.Epoch
	}
	f.exact, f.knowsFlashback = false, false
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
	epoch, header := &f.Region.Epoch, c.Header.Epoch
	if f.exact {
		f.proven = *epoch
	}
	// If a missing entry has changed the region, TiKV may have refused a command that counted as
	// applied. So the guessed version returns to the highest proven one.
	if f.showsMissedChange(&c) {
		f.Miss()
		f.proven.ConfVer = max(f.proven.ConfVer, header.ConfVer)
		f.proven.Version = max(f.proven.Version, header.Version)
		*epoch = Epoch{ConfVer: max(epoch.ConfVer, header.ConfVer), Version: f.proven.Version}
	}
	refusal := f.Region.refuses(c, f.knowsFlashback, f.exact)
	o := Outcome{Command: c, Refusal: refusal, epochBefore: *epoch}
	// Unless f is exact, the peers and the range are unknown. The end of a joint state and a split
	// need them, so they only raise the epoch.
	switch a := c.Admin; {
	case !o.Changes():
	case !f.exact && leavesJointState(a):
		epoch.ConfVer++ // at least one peer leaves the joint state
	case !f.exact && len(a.Splits) > 0:
		epoch.Version += uint64(len(a.Splits))
	default:
		f.Region, f.State, o.Children = f.Region.After(f.State, a)
		f.knowsFlashback = f.knowsFlashback || a.switchesFlashback()
	}
	return o
}

// showsMissedChange tells whether a command shows that a missing entry may have changed the region:
// by a newer epoch in its header, or by an unexpected flashback.
func (f *Follower) showsMissedChange(c *Command) bool {
	header := c.Header.Epoch
	newer := header.ConfVer > f.proven.ConfVer || header.Version > f.proven.Version
	if f.exact {
		return newer && f.TrustHeaders
	}
	aboutFlashback := c.OfFlashback() || c.Admin.switchesFlashback()
	unexpectedFlashback := aboutFlashback && !f.knowsFlashback
	return newer || unexpectedFlashback
}

// leavesJointState tells whether a command that changes the region ends a joint state.
func leavesJointState(a *Admin) bool {
	if a == nil {
		return true // raft has proposed the change by itself
	}
	return a.Type == AdminChangePeerV2 && len(a.Changes) == 0
}
