package scan

// SSTBytes returns the size of the SSTs of a column family.
func (s *Store) SSTBytes(cf string) (n int64) {
	for _, f := range s.DB.CF(cf).Files() {
		n += int64(f.Size)
	}
	return n
}

// DataBytes returns the size of all SSTs and blob files of the key-value database.
func (s *Store) DataBytes() (n int64) {
	for _, cf := range s.DB.Names() {
		n += s.SSTBytes(cf)
	}
	if s.Titan != nil {
		for _, f := range s.Titan.Manifest().Files {
			n += int64(f.Size)
		}
	}
	return n
}

// LogBytes returns the size of the records that are only in the write-ahead logs.
func (s *Store) LogBytes() (n int64) {
	for _, cf := range s.DB.Names() {
		n += s.DB.CF(cf).Log().Bytes()
	}
	return n
}
