package problem

// These problems come up when a command applies log entries to one replica offline. The source is
// another replica whose log supplies entries. texts.txt has their messages.

// NeedsSnapshot: the log of the other replica begins after the end of this replica's log, so its
// entries cannot be appended.
type NeedsSnapshot struct {
	Store     uint64 `json:"store_id"`
	Region    uint64 `json:"region_id"`
	Source    string `json:"source"`
	First     uint64 `json:"first_index"` // of the source
	Applied   uint64 `json:"applied_index"`
	Last      uint64 `json:"last_index"`
	Committed uint64 `json:"committed_index"` // by the source
}

func (*NeedsSnapshot) Name() string       { return "needs-snapshot" }
func (*NeedsSnapshot) Severity() Severity { return Warning }
func (p *NeedsSnapshot) Where() string    { return atRegion(p.Store, p.Region) }

// LogConflict: two replicas hold different entries at an index that both have as committed.
type LogConflict struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Source string `json:"source"`
	Index  uint64 `json:"index"`
}

func (*LogConflict) Name() string       { return "log-conflict" }
func (*LogConflict) Severity() Severity { return Error }
func (p *LogConflict) Where() string    { return atRegion(p.Store, p.Region) }

// NotCommitted: --to-index is above the largest index that a given log knows to be committed.
type NotCommitted struct {
	Store     uint64 `json:"store_id"`
	Region    uint64 `json:"region_id"`
	Committed uint64 `json:"committed_index"`
	To        uint64 `json:"to_index"`
}

func (*NotCommitted) Name() string       { return "not-committed" }
func (*NotCommitted) Severity() Severity { return Error }
func (p *NotCommitted) Where() string    { return atRegion(p.Store, p.Region) }

// From is the first entry that is not known to be committed.
func (p *NotCommitted) From() uint64 { return p.Committed + 1 }
