package problem

import "github.com/tikv-repair/tikv-repair/core/humanize"

// SpaceLimit is a setting that keeps a part of a disk free.
type SpaceLimit string

// Below ReserveSpace, TiKV refuses writes. Above LowSpaceRatio, PD adds no replica.
const (
	ReserveSpace  SpaceLimit = "storage.reserve-space"
	LowSpaceRatio SpaceLimit = "low-space-ratio"
)

// LowSpace: the stores of one file system lack the room for a repair, and for the replicas that
// TiKV copies after it.
type LowSpace struct {
	Stores []uint64 `json:"store_ids"`
	// Written is the size of the new files, and Copied that of the new replicas.
	Written uint64 `json:"bytes_written"`
	Copied  uint64 `json:"bytes_copied"`
	// Pinned is the size of the old files that the undo files hold. They are not part of Free.
	Pinned uint64 `json:"bytes_pinned"`
	Free   uint64 `json:"bytes_free"`
	// Floor must stay free because of Limit.
	Floor uint64     `json:"bytes_reserved"`
	Limit SpaceLimit `json:"reserved_by,omitempty"`
	// Capacity is set if raftstore.capacity is too small, and not the file system.
	Capacity uint64 `json:"capacity,omitempty"`
}

func (*LowSpace) Name() string       { return "low-space" }
func (*LowSpace) Severity() Severity { return Warning }
func (p *LowSpace) Where() string    { return humanize.Stores(p.Stores) }

// Missing returns how many more bytes must be free.
func (p *LowSpace) Missing() uint64 {
	need := p.Written + p.Copied + p.Floor
	return need - min(need, p.Free)
}

// DiscardHelps tells whether the space suffices without the undo files.
func (p *LowSpace) DiscardHelps() bool { return p.Written <= p.Free && p.Pinned >= p.Missing() }

// DiskFull: the server of the data directory Dir writes to Path, whose file system has less than
// Needed free. The server would exit at its start, or soon after it.
type DiskFull struct {
	Dir    string `json:"dir"`
	Path   string `json:"path"`
	Free   uint64 `json:"bytes_free"`
	Needed uint64 `json:"bytes_needed"`
}

func (*DiskFull) Name() string       { return "disk-full" }
func (*DiskFull) Severity() Severity { return Error }
func (p *DiskFull) Where() string    { return p.Path }
