package problem

// Brief shortens the text j.What for a screen. If the reason comes from the parser of a damaged
// file, such as a wrong checksum, Brief has the consequence for the operator in its place.
func (j Record) Brief() string {
	const partlyUnreadable = "the file is damaged, and not all of it can be read"
	if p, ok := Decode[WALDamage](j); ok && p.Undecodable {
		return "the write-ahead log is damaged or incomplete: the store may be missing recent " +
			"writes"
	}
	if p, ok := Decode[UnreadableKeys](j); ok && p.Undecodable {
		p.Reason = "the file is damaged"
		return j.Lead + What(&p)
	}
	if p, ok := Decode[RaftLogDamage](j); ok && p.Undecodable {
		p.Reason = "regions of this store may be missing log entries"
		return j.Lead + What(&p)
	}
	if p, ok := Decode[DamagedFile](j); ok && p.Undecodable {
		p.Reason = partlyUnreadable
		return j.Lead + What(&p)
	}
	if p, ok := Decode[UnreadablePart](j); ok && p.Undecodable {
		p.Reason = partlyUnreadable
		return j.Lead + What(&p)
	}
	return j.What
}
