package problem

import "cmp"

// These problems say that a store may be from a TiKV that is newer than this tool. texts.txt has
// their messages.

// UnsupportedFormat: a version or a type is unknown to this tool, and nothing points to damage. Its
// checksum is right, or files or replicas agree on it. No repair may take it for damage.
type UnsupportedFormat struct {
	Store  uint64 `json:"store_id,omitempty"`
	Path   string `json:"path,omitempty"`
	Region uint64 `json:"region_id,omitempty"`
	Reason string `json:"reason"`
	// Uncompared: no other replica of the region was given, which might show that it is damage.
	Uncompared bool `json:"uncompared,omitempty"`
}

func (*UnsupportedFormat) Name() string       { return "unsupported-format" }
func (*UnsupportedFormat) Severity() Severity { return Fatal }
func (p *UnsupportedFormat) Where() string {
	if p.Region == 0 {
		return cmp.Or(p.Path, atStore(p.Store))
	}
	return atRegion(p.Store, p.Region)
}

// NewerRelease: the cluster has a release that the rules of this tool were not compared with.
type NewerRelease struct {
	Store   uint64 `json:"store_id,omitempty"`
	Source  string `json:"source"`  // what names the release: a file, PD, a node, a flag
	Release string `json:"release"` // "TiKV 9.9.9", "RocksDB 11.0.1"
	Known   string `json:"known"`   // the newest known release that is comparable
	// Patch: the tool knows earlier releases of this line.
	Patch bool `json:"patch,omitempty"`
	// OnlyReads: the command changes nothing.
	OnlyReads bool `json:"only_reads,omitempty"`
}

func (*NewerRelease) Name() string { return "newer-release" }
func (p *NewerRelease) Severity() Severity {
	if p.Patch || p.OnlyReads {
		return Warning
	}
	return Error
}
func (*NewerRelease) Where() string { return "" } // the message begins with Source
