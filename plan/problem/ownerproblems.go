package problem

// FileOwner: TiKV cannot open some files if it runs as the owner of the store.
type FileOwner struct {
	Store uint64   `json:"store_id,omitempty"`
	UID   int      `json:"uid"`
	Files []string `json:"files"` // the first ones
	Count int      `json:"count"`
	// Unsure: only the data directory has this owner. TiKV may run as root.
	Unsure bool `json:"unsure,omitempty"`
	// Command gives the files to the owner.
	Command string `json:"command"`
	// Start: the question is whether TiKV starts. A repair by root works nevertheless.
	Start bool `json:"-"`
}

// Name is part of Problem, as are Severity and Where.
func (*FileOwner) Name() string { return "file-owner" }
func (p *FileOwner) Severity() Severity {
	if p.Start && !p.Unsure {
		return Error
	}
	return Warning
}
func (p *FileOwner) Where() string { return atStore(p.Store) }
