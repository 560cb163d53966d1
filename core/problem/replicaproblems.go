package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The examination finds these problems when it compares the replicas of a region. texts.txt has
// their messages.

// Replicas says how the replicas of a region differ at the same log index.
type Replicas struct {
	Region uint64   `json:"region_id"`
	Stores []uint64 `json:"store_ids"`
	// Record says how the region records differ; "": they are equal.
	Record string         `json:"region_record,omitempty"`
	Keys   int64          `json:"keys_that_differ"`
	Rows   []DifferentRow `json:"rows,omitempty"` // the first ones
	Dirs   []string       `json:"dirs"`           // of all stores that were given
}

// Where is part of Problem.
func (r Replicas) Where() string { return atRegion(noStore, r.Region) }

// How lists the differences.
func (r Replicas) How() string {
	var all []string
	if r.Record != "" {
		all = append(all, r.Record)
	}
	for _, row := range r.Rows {
		var copies []string
		for _, c := range row.Copies {
			copies = append(copies, c.String())
		}
		all = append(all, row.Name+": "+strings.Join(copies, ", but "))
	}
	if more := r.Keys - int64(len(r.Rows)); more > 0 && len(r.Rows) > 0 {
		all = append(all, humanize.Plural(more, "more key differs", "more keys differ"))
	} else if more > 0 {
		all = append(all, humanize.Plural(more, "key differs", "keys differ"))
	}
	return strings.Join(all, "; ")
}

// DifferentRow is a key with its newest record that differs.
type DifferentRow struct {
	Key    string    `json:"key"` // user key, upper-case hex
	Name   string    `json:"name"`
	Copies []RowCopy `json:"copies"`
}

// RowCopy is what some replicas have of a record.
type RowCopy struct {
	Stores []uint64 `json:"store_ids"`
	Type   string   `json:"type,omitempty"` // of the version, "lock" or "value"; "": nothing
	TS     mvcc.TS  `json:"ts,omitempty"`
	Value  string   `json:"value,omitempty"` // the part that differs
	// ExpireUnix is when a raw pair expires, in seconds since 1970; 0: never.
	ExpireUnix uint64 `json:"expire_unix_seconds,omitempty"`
}

func (c RowCopy) String() string {
	s := c.Type
	s = cmp.Or(s, "nothing")
	if c.Value != "" {
		s += " " + c.Value
	}
	if c.ExpireUnix != 0 {
		s += " until " + time.Unix(int64(c.ExpireUnix), 0).UTC().Format(time.RFC3339)
	}
	if c.TS != 0 {
		s += " at " + c.TS.RFC3339()
	}
	return fmt.Sprintf("%s on %s", s, humanize.Stores(c.Stores))
}

// OddReplica: some replicas of a region contradict the majority.
type OddReplica struct {
	Replicas
	Odd []uint64 `json:"odd_store_ids"`
	// Replaced: the repair deletes them, and PD makes new ones.
	Replaced bool `json:"replaced,omitempty"`
	// Winner is the store that the operator has chosen in place of the majority; 0: none.
	Winner uint64 `json:"winner_store_id,omitempty"`
	// Alone counts the keys with a committed version that only the odd replicas have.
	Alone int64 `json:"keys_only_there,omitempty"`
}

func (*OddReplica) Name() string { return "odd-replica" }
func (p *OddReplica) Severity() Severity {
	if p.Replaced {
		return Warning
	}
	return Error
}

// Others returns the stores that are right.
func (p *OddReplica) Others() []uint64 {
	return slices.DeleteFunc(slices.Clone(p.Stores),
		func(id uint64) bool { return slices.Contains(p.Odd, id) })
}

// NoMajority: the replicas of a region differ, and nothing shows which one is right.
type NoMajority struct {
	Replicas
	// Rivals: they do not have the same raft log.
	Rivals bool `json:"different_logs,omitempty"`
	// Entry is the unapplied log entry that differs; 0: the records do.
	Entry uint64 `json:"log_index,omitempty"`
	// Kept is the store whose replica a plan keeps if the operator accepts the problem; 0: no plan.
	Kept uint64 `json:"kept_store_id,omitempty"`
}

func (*NoMajority) Name() string       { return "no-majority" }
func (*NoMajority) Severity() Severity { return Error }

// PartialRewind: some stores were rewound, and others still have the later versions.
type PartialRewind struct {
	T       mvcc.TS  `json:"to_ts"`
	Stores  []uint64 `json:"store_ids"` // that are rewound
	Others  []uint64 `json:"other_store_ids"`
	Rewound []string `json:"rewound_dirs"`
	Dirs    []string `json:"dirs"` // of all stores that were given
}

func (*PartialRewind) Name() string       { return "partial-rewind" }
func (*PartialRewind) Severity() Severity { return Error }
func (p *PartialRewind) Where() string    { return humanize.Stores(p.Stores) }
