package raftstate

import "fmt"

// Follower follows a region through the entries of its log, and tells for each entry whether TiKV
// applies it. It changes only the region's descriptor, not the data.
//
// Without a region record, and after a missing entry, it knows only what the later entries show.
// Each header has an epoch that the region has had. It then refuses a command only if a newer epoch
// or the begin or end of a flashback has come before. The zero value begins in this state.
type Follower struct {
	// Region and State are those after the last entry. If Exact returns false, only Region.Epoch
	// has a meaning: the region has at least this epoch.
	Region Region
	State  PeerState
	// TrustHeaders is for a region record that damage may have made older than the log. A header
	// with a newer epoch than the record then counts as the sign of a missing entry.
	TrustHeaders bool

	next                  uint64 // index
	exact, knowsFlashback bool
}

// NewFollower begins with the record of a region that has applied the entry at this index.
func NewFollower(s RegionLocalState, applied uint64) *Follower {
	known := s.Region.Initialized()
	return &Follower{Region: s.Region, State: s.State, next: applied + 1, exact: known,
		knowsFlashback: known}
}

// Outcome is a command, and what TiKV does with it.
type Outcome struct {
	Command
	Refusal Refusal
	// Children are the regions that a split creates, if the Follower is exact.
	Children []Region

	region Epoch // before the command
}

// Applied tells whether TiKV executes the command.
func (o Outcome) Applied() bool { return o.Refusal == NotRefused }

// NoOp returns why the entry has no effect; "" if TiKV executes a command.
func (o Outcome) NoOp() string {
	const other = "its %s %d is not the region's %d"
	switch {
	case o.Kind == CommandEmpty:
		return "empty entry of a new leader"
	case o.Refusal == WrongConfVer:
		return fmt.Sprintf(other, "conf_ver", o.Header.Epoch.ConfVer, o.region.ConfVer)
	case o.Refusal == WrongVersion:
		return fmt.Sprintf(other, "version", o.Header.Epoch.Version, o.region.Version)
	}
	return o.Refusal.String()
}

// Exact tells whether the Follower has had a region record and all entries since.
func (f *Follower) Exact() bool { return f.exact }

// Miss takes the place of entries that cannot be read.
func (f *Follower) Miss() { f.exact, f.knowsFlashback = false, false }

// Next takes the next entry that can be read. The error is that of Decode; such an entry counts as
// missing.
func (f *Follower) Next(e Entry) (Outcome, error) {
	c, err := Decode(e)
	if err != nil || e.Index > f.next {
		f.Miss()
	}
	if f.next = e.Index + 1; err != nil {
		return Outcome{}, err
	}
	return f.Apply(c), nil
}

// Apply is Next for a command that is decoded already. The caller must call Miss at a hole.
func (f *Follower) Apply(c Command) Outcome {
	now, h := &f.Region.Epoch, c.Header.Epoch
	if f.TrustHeaders && (h.ConfVer > now.ConfVer || h.Version > now.Version) {
		f.Miss()
	}
	if !f.exact {
		*now = Epoch{ConfVer: max(now.ConfVer, h.ConfVer), Version: max(now.Version, h.Version)}
	}
	o := Outcome{Command: c, Refusal: f.Region.refuses(c, f.knowsFlashback, f.exact), region: *now}
	switch a := c.Admin; {
	case !o.Applied() || a == nil && c.Kind != CommandConfChange:
	case !f.exact && (a == nil || a.Type == AdminChangePeerV2 && len(a.Changes) == 0):
		now.ConfVer++ // at least one peer leaves the joint state
	case !f.exact && len(a.Splits) > 0:
		now.Version += uint64(len(a.Splits))
	default:
		f.Region, f.State, o.Children = f.Region.After(f.State, a)
		f.knowsFlashback = f.knowsFlashback || a.switchesFlashback()
	}
	return o
}
