package problem

import (
	"cmp"
	"encoding/json"
	"regexp"
	"strings"
)

// parserJargon finds a reason that comes from the parser of a file. Other reasons are written for
// the operator, or come from the operating system.
var parserJargon = regexp.MustCompile(`(?i)^wal-[a-z-]+: |checksum|\bcrc|offset|\bblock\b|footer|` +
	`magic|pebble|decod|corrupt|varint|compress|\bEOF\b`)

// Brief returns What for a screen. If the reason comes from the parser of a damaged file, such as a
// wrong checksum, Brief replaces it by the consequence for the operator.
func (j JSON) Brief() string {
	var d struct {
		Reason  string `json:"reason"`
		Unknown bool   `json:"unknown_records"`
	}
	if json.Unmarshal(j.Details, &d) != nil || !parserJargon.MatchString(d.Reason) {
		return j.What
	}
	cost := ""
	switch j.Name {
	case (*WALDamage)(nil).Name():
		if _, rest, ok := strings.Cut(j.What, d.Reason); ok && d.Unknown {
			return "the write-ahead log has records that TiKV never writes: the writes after " +
				"them cannot be read" + rest
		} else if ok {
			return "the write-ahead log is damaged or incomplete: the store may lack recent " +
				"writes" + rest
		}
	case (*UnreadableKeys)(nil).Name():
		cost = "the file is damaged"
	case (*RaftLogDamage)(nil).Name():
		cost = "regions of this store may lack log entries"
	case (*DamagedFile)(nil).Name(), (*UnreadablePart)(nil).Name():
		cost = "the file is damaged, and not all of it can be read"
	}
	return strings.Replace(j.What, d.Reason, cmp.Or(cost, d.Reason), 1)
}
