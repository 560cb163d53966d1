package problem

import (
	"encoding/json"
	"strings"
)

// Brief shortens the text j.What for a screen. If the reason comes from the parser of a damaged
// file, such as a wrong checksum, Brief replaces it by the consequence for the operator.
func (j Record) Brief() string {
	var d struct {
		Reason      string `json:"reason"`
		Undecodable bool   `json:"undecodable"`
		Unknown     bool   `json:"unknown_records"`
	}
	if err := json.Unmarshal(j.Details, &d); err != nil {
		return j.What
	}
	before, after, found := strings.Cut(j.What, d.Reason)
	if !found || !d.Undecodable && !d.Unknown {
		return j.What
	}
	switch j.Name {
	case (*WALDamage)(nil).Name(): // the words before the reason are replaced, too
		if d.Unknown {
			return "the write-ahead log has records that TiKV never writes: the writes after " +
				"them cannot be read" + after
		}
		return "the write-ahead log is damaged or incomplete: " +
			"the store may be missing recent writes" + after
	case (*UnreadableKeys)(nil).Name():
		return before + "the file is damaged" + after
	case (*RaftLogDamage)(nil).Name():
		return before + "regions of this store may be missing log entries" + after
	case (*DamagedFile)(nil).Name(), (*UnreadablePart)(nil).Name():
		return before + "the file is damaged, and not all of it can be read" + after
	}
	return j.What
}
