package report

// RawForm is the form of a cluster's RawKV data.
type RawForm uint8

const (
	NoRawData    RawForm = iota
	RawPairs             // API V1, with or without TTL
	RawVersioned         // API V2
	RawStray             // API V1, beside transactional data
)

// Join returns the form of a cluster whose stores report the forms f and other. Any form wins over
// NoRawData, because an empty store shows no raw data. RawPairs and RawVersioned win over RawStray.
// Otherwise the higher value wins.
func (f RawForm) Join(other RawForm) RawForm {
	if min(f, other) != NoRawData && max(f, other) == RawStray {
		return min(f, other)
	}
	return max(f, other)
}

// Unversioned tells whether the raw data are those of API V1.
func (f RawForm) Unversioned() bool { return f == RawPairs || f == RawStray }
