package problem

// FileOwner is the problem of files that TiKV's user may not open. For example, a tool that ran as
// root has left a file that only root can read. TiKV is assumed to run as UID, the owner of the
// store.
type FileOwner struct {
	Store uint64   `json:"store_id,omitempty"`
	UID   int      `json:"uid"`
	Files []string `json:"files"` // the first few of Count files
	Count int      `json:"count"`
	// Unsure is set if UID owns only the data directory, and root owns the database in it. TiKV may
	// then run as root, and open the files after all.
	Unsure bool `json:"unsure,omitempty"`
	// Command is the shell command that fixes the files: chown, and chmod if needed.
	Command string `json:"command"`
	// Start is set by check, which tests whether TiKV would start. Only then can the problem be an
	// error. For a repair it is a warning, because root can repair the store anyway.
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
