package raftlog

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// AdminEntry is an admin command in the unapplied entries.
type AdminEntry struct {
	Index     uint64              `json:"index"`
	Term      uint64              `json:"term"`
	Type      raftstate.AdminType `json:"cmd_type"`
	Committed bool                `json:"committed"`
	Epoch     raftstate.Epoch     `json:"region_epoch"`
	Admin     *raftstate.Admin    `json:"admin,omitempty"`
}

// BadEntry is an unapplied entry that does not decode. TiKV panics when it applies the entry.
type BadEntry struct {
	Index  uint64 `json:"index"`
	Reason string `json:"reason"`
}

// PartSummary counts the commands in one part of the unapplied entries.
type PartSummary struct {
	Entries    int             `json:"entries"`
	Empty      int             `json:"empty"`
	Writes     int             `json:"writes"`
	Admin      int             `json:"admin"`
	ConfChange int             `json:"conf_changes"`
	Other      int             `json:"other"`
	Puts       map[string]int  `json:"puts"`    // by column family
	Deletes    map[string]int  `json:"deletes"` // by column family
	RangeDels  int             `json:"delete_ranges"`
	Ingests    int             `json:"ingests"`
	SSTs       []raftstate.SST `json:"ssts,omitempty"`
	// WriteCommits is the number of puts into the write CF. The bounds are those of
	// raftstate.WriteSum.
	WriteCommits int     `json:"write_commits"`
	MinCommitTS  mvcc.TS `json:"min_commit_ts"`
	MaxCommitTS  mvcc.TS `json:"max_commit_ts"`
}

// UnappliedSummary describes the unapplied entries (applied, last] of a region. An entry is
// committed if its index is at most the committed index that the caller knows.
type UnappliedSummary struct {
	Region    uint64 `json:"region_id"`
	Applied   uint64 `json:"applied"`
	Committed uint64 `json:"committed"`
	Last      uint64 `json:"last"`

	CommittedPart   PartSummary `json:"committed_part"`
	UncommittedPart PartSummary `json:"uncommitted_part"`

	AdminEntries []AdminEntry `json:"admin_entries,omitempty"` // conf changes included
	// MaxEpoch holds the largest conf_ver and the largest version of any header; they may come from
	// different entries.
	MaxEpoch raftstate.Epoch `json:"max_epoch"`
	// Missing lists the indexes of (applied, last] that the store does not hold, as closed ranges.
	Missing [][2]uint64 `json:"missing,omitempty"`
	Bad     []BadEntry  `json:"bad,omitempty"`
	// Unknown is set when a command has a type or fields that this tool does not know.
	Unknown bool `json:"unknown_fields,omitempty"`
}

// SummarizeUnapplied walks the entries in (applied, last] of region. Entries that do not decode are
// part of the result; the error is one of reading the store.
func SummarizeUnapplied(s Store, region, applied, committed, last uint64) (UnappliedSummary,
	error) {
	t := UnappliedSummary{Region: region, Applied: applied, Committed: committed, Last: last}
	if applied >= last || last == ^uint64(0) {
		return t, nil
	}
	next := applied + 1
	err := s.Entries(region, next, last+1, func(e raftstate.Entry) error {
		if e.Index > next {
			t.Missing = append(t.Missing, [2]uint64{next, e.Index - 1})
		}
		next = e.Index + 1
		t.add(e)
		return nil
	})
	if err != nil {
		return t, err
	}
	if next <= last {
		t.Missing = append(t.Missing, [2]uint64{next, last})
	}
	return t, nil
}

func (t *UnappliedSummary) add(e raftstate.Entry) {
	p := &t.UncommittedPart
	if e.Index <= t.Committed {
		p = &t.CommittedPart
	}
	p.Entries++
	c, err := raftstate.Decode(e)
	if err != nil {
		t.Bad = append(t.Bad, BadEntry{e.Index, err.Error()})
		return
	}
	f := raftstate.Facts{MaxEpoch: t.MaxEpoch}
	f.Add(&c)
	t.MaxEpoch = f.MaxEpoch
	t.Unknown = t.Unknown || !c.Understood()
	switch c.Kind {
	case raftstate.CommandEmpty:
		p.Empty++
	case raftstate.CommandWrite:
		p.Writes++
		p.addWrites(&c, f.Writes)
	case raftstate.CommandAdmin:
		p.Admin++
	case raftstate.CommandConfChange:
		p.ConfChange++
	default:
		p.Other++
	}
	if c.Admin != nil {
		t.AdminEntries = append(t.AdminEntries,
			AdminEntry{Index: e.Index, Term: e.Term, Type: c.Admin.Type,
				Committed: e.Index <= t.Committed, Epoch: c.Header.Epoch, Admin: c.Admin})
	}
}

func (p *PartSummary) addWrites(c *raftstate.Command, w raftstate.WriteSum) {
	count := func(to *map[string]int, cf string) {
		if *to == nil {
			*to = map[string]int{}
		}
		(*to)[cf]++
	}
	for _, r := range c.Requests {
		switch r.Op {
		case raftstate.OpPut:
			count(&p.Puts, r.CF)
		case raftstate.OpDelete:
			count(&p.Deletes, r.CF)
		case raftstate.OpIngest:
			if r.SST != nil {
				p.SSTs = append(p.SSTs, *r.SST)
			}
		case raftstate.OpOther:
			p.Other++
		}
	}
	p.RangeDels += int(w.DeleteRanges)
	p.Ingests += int(w.Ingests)
	p.WriteCommits = p.Puts["write"]
	if w.MaxCommitTS != 0 {
		mvcc.Widen(&p.MinCommitTS, &p.MaxCommitTS, w.MinCommitTS)
		mvcc.Widen(&p.MinCommitTS, &p.MaxCommitTS, w.MaxCommitTS)
	}
}
