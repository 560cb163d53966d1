package raftlog

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// stateKey is the key of RaftLocalState within a region's group; tikv/tikv
// components/raft_log_engine/src/engine.rs (RAFT_LOG_STATE_KEY). Group 0 is the store itself, in
// raftstore-v2 only.
const stateKey = "\x52"

// Engine is a stopped raft-engine directory. It keeps 12 bytes per entry and opens files when
// entries are read. Several goroutines may read at the same time.
type Engine struct {
	fs fsys.FS
	// files are the live files, rewrite queue first. Open sets them, and blocks and groups.
	files []logFile
	// blocks says where the entries of each log batch are, in the order of the files.
	blocks []block
	// groups has the entry positions and the keys of each raft group, after both queues.
	groups memtables
	// onDamage is Options.OnDamage.
	onDamage func(error)

	// idle are the cursors that no reader uses. Each keeps the block that it decoded last: a
	// region's entries are asked for several times in a row.
	idle   []*blockCursor
	idleMu sync.Mutex
	kept   keptEntries

	// spill is raft-engine's second directory (spill-dir), or "".
	dir, spill string
	// mode is the recovery mode in force: requestedMode, or Salvage if Open had to tolerate damage.
	mode   Mode
	report *Report
	// appendFirst has the first index that each group holds in the append queue alone.
	appendFirst map[uint64]uint64
	// byQueue keeps the parts from the two queues separately, for each group with data in the
	// rewrite queue. An Open with Options.Before needs them to continue the replay.
	byQueue map[uint64]groupByQueue
	// requestedMode is Options.Mode, or its default.
	requestedMode Mode
	// isResumed is set if the replay began with the state of Options.Before.
	isResumed bool
	past      *historyBuilder // nil unless Options.History has kept it
}

// ReportDamage replaces Options.OnDamage.
func (e *Engine) ReportDamage(onDamage func(error)) { e.onDamage = onDamage }

// Tail is the kind of bytes after the last batch of a file.
type Tail string

// The tails. They say nothing about how TiKV was stopped: a stop by SIGTERM leaves them as well.
const (
	TailNone  Tail = "none"
	TailZero  Tail = "zero"  // preallocated space
	TailOther Tail = "other" // a recycled file's former content, or a torn write
)

// FileReport describes one live file.
type FileReport struct {
	Path    string `json:"path"`
	Queue   Queue  `json:"queue"`
	Seq     uint64 `json:"seq"`
	Version uint64 `json:"version"` // of the header; 0 when it does not decode
	Size    int64  `json:"size"`    // bytes
	// offset after the last good batch: what TiKV truncates the file to
	Valid   int64 `json:"valid"`
	Batches int   `json:"batches"`
	Tail    Tail  `json:"tail"`
	// Torn is set when the final batch was dropped because its entries block is broken: releases
	// before 7.4 accept it.
	Torn bool `json:"torn,omitempty"`
	// BadHeader is set when the header does not decode: TiKV empties such a file and goes on.
	BadHeader string `json:"bad_header,omitempty"`
	// Unsupported is set if Stop is a version or a type that a newer TiKV may have written.
	Unsupported bool `json:"unsupported,omitempty"`
	// Stop is why reading ended at Valid; empty at a clean end.
	Stop string `json:"stop,omitempty"`
	// Skipped is set if reading ended at Valid although newer files of the queue follow. The
	// batches after Valid are lost, but the newer files are read. This happens only with
	// TolerateAny.
	Skipped bool `json:"skipped,omitempty"`
	// Behind is the offset of an intact batch after the bytes at Valid that do not decode; 0 if
	// there is none.
	Behind int64 `json:"-"`
	// Lost is set if the last file of a queue shows that the bytes at Valid were synced.
	Lost bool `json:"-"`
}

// Report describes what Open found.
type Report struct {
	Dir      string       `json:"dir"`
	SpillDir string       `json:"spill_dir,omitempty"`
	Mode     Mode         `json:"recovery_mode"`
	Files    []FileReport `json:"files"`    // live files, rewrite queue first, by number
	Ignored  []string     `json:"ignored"`  // cut off by a gap in the numbers, as TiKV does
	Reserved []string     `json:"reserved"` // recycled or prefilled, no content
	Odd      []string     `json:"odd,omitempty"`
	Groups   int          `json:"groups"`
	Entries  uint64       `json:"entries"`
	// DroppedAtomic is the number of atomic groups of the rewrite queue that never ended.
	DroppedAtomic int `json:"dropped_atomic,omitempty"`
}

// Close implements Store. Files are open only while entries are read.
func (e *Engine) Close() error { return nil }

// Regions implements Store. Group 0, the store-level data of raftstore-v2, is not a region.
func (e *Engine) Regions() ([]uint64, error) {
	var ids []uint64
	for id, g := range e.groups {
		_, hasState := g.kv.get(stateKey)
		if id != 0 && (hasState || len(g.entries) > 0) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, nil
}

// Groups lists the ids of all groups, ascending: the regions, those that hold neither a state nor
// entries any more, and group 0.
func (e *Engine) Groups() []uint64 { return slices.Sorted(maps.Keys(e.groups)) }

// RaftState implements Store.
func (e *Engine) RaftState(region uint64) ([]byte, bool, error) {
	v, ok := e.Value(region, []byte(stateKey))
	return v, ok, nil
}

// Value returns the value of a key of a group; raftstore-v2 keeps more than the raft state there.
// The result must not be changed.
func (e *Engine) Value(group uint64, key []byte) ([]byte, bool) {
	g := e.groups[group]
	if g == nil {
		return nil, false
	}
	v, ok := g.kv.get(string(key))
	return v, ok
}

// Keys lists the keys of a group in byte order.
func (e *Engine) Keys(group uint64) [][]byte {
	g := e.groups[group]
	if g == nil {
		return nil
	}
	keys := make([][]byte, 0, len(g.kv))
	for _, x := range g.kv {
		keys = append(keys, []byte(x.key))
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

// Bounds implements Store.
func (e *Engine) Bounds(region uint64) (first, last uint64, ok bool, err error) {
	g := e.groups[region]
	if g == nil || len(g.entries) == 0 {
		return 0, 0, false, nil
	}
	return g.first, g.last(), true, nil
}

// AfterDamage tells whether an entry is known to be written after all batches that the append queue
// has lost. Then these batches had no later entry of the region. For example, if only file 7 is
// damaged, it is true for an entry in file 8, and false for one in file 6 or 7.
//
// It is false if the entry does not exist, or is in the rewrite queue, whose files do not show when
// it was written. It is also false if the file numbers have a hole (Report.Ignored).
func (e *Engine) AfterDamage(region, index uint64) bool {
	g := e.groups[region]
	if g == nil || index < g.first || index-g.first >= uint64(len(g.entries)) ||
		len(e.report.Ignored) > 0 {
		return false
	}
	position := g.entries[index-g.first]
	file := e.files[e.blocks[position.block].file]
	if file.queue != Append {
		return false
	}
	return !slices.ContainsFunc(e.report.Files, func(f FileReport) bool {
		return f.Queue == Append && f.Seq >= file.seq && (f.Skipped || f.IsCutShort())
	})
}

// Entries implements Store. The checksum of every block that is touched is verified, and that each
// entry has the index under which it is stored: TiKV panics where it has not.
func (e *Engine) Entries(region, from, to uint64, fn func(e raftstate.Entry) error) error {
	var fnErr error
	err := e.entriesOf(e.groups[region], region, from, to, func(entry raftstate.Entry) error {
		fnErr = fn(entry)
		return fnErr
	})
	if e.onDamage != nil && fnErr == nil && errs.Unreadable(err) {
		e.onDamage(err)
	}
	return err
}

func (e *Engine) entriesOf(g *group, region, from, to uint64,
	fn func(e raftstate.Entry) error) error {
	from, positions := g.within(from, to)
	if len(positions) == 0 {
		return nil
	}
	c := e.acquireCursor()
	defer c.close()
	for i, p := range positions {
		data, place, err := c.find(p)
		if err != nil {
			return withRegion(err, region)
		}
		entry, err := cutEntry(data, place, from+uint64(i))
		if err != nil {
			return withRegion(e.corruptError(p.block, err), region)
		}
		if err := fn(entry); err != nil {
			return err
		}
	}
	return nil
}

// isWithin tells whether the span lies inside the decoded block data.
func (s span) isWithin(data []byte) bool {
	return s != badSpan && uint64(s.off)+uint64(s.len) <= uint64(len(data))
}

// cutEntry takes an entry out of its decoded block.
func cutEntry(data []byte, s span, index uint64) (raftstate.Entry, error) {
	if !s.isWithin(data) {
		return raftstate.Entry{}, errors.New("the place of an entry is outside of its block")
	}
	entry, err := raftstate.ParseEntry(data[s.off : s.off+s.len : s.off+s.len])
	if err != nil {
		return entry, err
	}
	if entry.Index != index {
		return entry, errIndex(index, entry.Index)
	}
	return entry, nil
}
