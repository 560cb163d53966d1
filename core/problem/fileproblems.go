package problem

// These problems are about data that a store lacks, and that another file still has. texts.txt has
// their messages.

// FoundFile: a file of the store is missing or damaged, and another file has its content.
type FoundFile struct {
	Store  uint64   `json:"store_id,omitempty"`
	Dir    string   `json:"dir"`
	Path   string   `json:"path"` // where the file belongs
	Kind   string   `json:"kind"`
	From   string   `json:"found_at"`
	LookIn []string `json:"look_in,omitempty"` // the folders that the operator has named
}

func (*FoundFile) Name() string       { return "found-file" }
func (*FoundFile) Severity() Severity { return Error }
func (p *FoundFile) Where() string    { return p.Path }

// UnlistedSST: an SST that the MANIFEST does not name has records that the store lacks, and that
// TiKV has not deleted.
type UnlistedSST struct {
	Store uint64 `json:"store_id,omitempty"`
	Dir   string `json:"dir"`
	Path  string `json:"path"`
	CF    string `json:"cf"`
	// Keys counts the keys with such records. Tables has the counts of the first few SQL tables,
	// and Others counts the rest.
	Keys   uint64      `json:"keys"`
	Tables []TableKeys `json:"tables,omitempty"`
	Others uint64      `json:"other_keys,omitempty"`
}

// TableKeys counts rows and index entries of a table.
type TableKeys struct {
	ID   int64  `json:"table_id"`
	Keys uint64 `json:"keys"`
}

func (*UnlistedSST) Name() string       { return "unlisted-sst" }
func (*UnlistedSST) Severity() Severity { return Error }
func (p *UnlistedSST) Where() string    { return joinPlace(p.Path, inCF(p.CF)) }

// restores tells whether a problem is about data that mend and recover bring back completely.
func restores(name string) bool {
	return name == (*FoundFile)(nil).Name() || name == (*UnlistedSST)(nil).Name()
}
