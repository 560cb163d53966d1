package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// DroppedTails describes the incomplete ends of files, one sentence for each. They do not count as
// damage: a killed process leaves such ends, and the engines always drop them. But real damage at
// the end of a file looks the same.
//
// The list is empty if TiKV runs (AsOf is set), because it is still writing the files.
func (s *Store) DroppedTails() []string {
	out := []string{}
	if !s.AsOf.IsZero() {
		return out
	}
	for _, db := range s.Databases() {
		if db.State.TornTail {
			out = append(out, db.State.Path+" ends in the middle of a record, which is dropped")
		}
		if path := db.Log.TornPath(); path != "" {
			out = append(out, path+" ends in the middle of a record, which is dropped")
		}
		for _, l := range db.Log.Logs {
			if l.Zeros > 0 {
				out = append(out, fmt.Sprintf("the last %d bytes of %s are zeros: after a power "+
					"failure that is normal, and after ddrescue its last writes may be lost", l.Zeros,
					l.Path))
			}
		}
	}
	if s.Titan != nil && s.Titan.Manifest().Torn > 0 {
		out = append(out, s.Titan.Manifest().Path+
			" ends in the middle of a record, which is dropped")
	}
	if s.RaftReport != nil {
		for _, f := range s.RaftReport.Files {
			// Zeros are preallocated space.
			isDamage := f.IsCutShort() && (f.Lost || s.lacksDroppedLog)
			if (f.Tail == raftlog.TailOther || f.Behind > 0) && !isDamage {
				out = append(out, fmt.Sprintf("%s is readable up to offset %d of %d (%s); the "+
					"rest is dropped",
					f.Path, f.Valid, f.Size, f.Stop))
			}
		}
	}
	return out
}
