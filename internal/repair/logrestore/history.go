// Package logrestore gives a damaged store the records back that its raft logs still hold. The
// files of a raft store keep entries long after TiKV has applied and compacted them.
//
// # The rule
//
// An entry counts only if the files also have everything that happened to its keys afterwards: the
// later entries of its region, and of the regions that got the keys by a split or a merge. Then the
// last change of a record in the logs is the last one that TiKV applied. An entry before a hole
// never counts, because the hole may have deleted its row.
//
// CatchUp is for a database that has lost its newest writes, and Refill for one with gaps.
package logrestore

import (
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

const searching = "looking for compacted log entries"

// segment is a part of one region's log in which the region has one version, and so one range. All
// its entries can be read.
type segment struct {
	// region is the id of the region. first and last are indexes, both included. cutter.add raises
	// last; it is first-1 while the segment is empty.
	region, first, last uint64
	version             uint64 // 0: no entry has a command
	*regionLog
	// terms has each term of the entries, ascending.
	terms []termStart
	// refused are the write commands that TiKV did not execute, ascending.
	refused []uint64
	// step is the split or merge command at last, if the segment ends with one.
	step *raftstate.Admin
	// before and after are the neighbours in the same log; nil at a hole and at its ends.
	before, after *segment
}

// termStart is the first entry of a segment that has a term.
type termStart struct{ first, term uint64 }

// history has the segments of the logs in the files of a store. It reads the log of a region when
// its segments are first asked for, and all logs once it has read a few.
type history struct {
	*raftlog.Past
	s *scan.Store
	// logs caches the results of segments, and sources those of mergeSourceSegments, by region.
	logs, sources map[uint64][]*segment
	hasAll        bool // cutAll has begun
	// err is the first error of reading. The answers are incomplete from then on.
	err error
}

// Logs are the raft logs of a store. They are read when they are first needed.
type Logs struct {
	Store *scan.Store
	// cached is nil until the first call of history.
	cached *history
}

func (l *Logs) history() (h *history, err error) {
	if l.cached == nil {
		l.cached, err = readHistory(l.Store)
	}
	return l.cached, err
}

func readHistory(s *scan.Store) (*history, error) {
	past, err := raftlog.History(s.Raft)
	if errs.Unreadable(err) {
		past, err = &raftlog.Past{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &history{Past: past, s: s, logs: map[uint64][]*segment{},
		sources: map[uint64][]*segment{}}, nil
}

// segments returns the segments of a region, the oldest first.
func (h *history) segments(id uint64) []*segment {
	const fewLogs = 4 // one log alone can cost as many bytes as all together
	if _, known := h.logs[id]; !known && !h.hasAll && len(h.logs) >= fewLogs {
		h.cutAll()
	}
	h.cutLogs(id)
	return h.logs[id]
}

// cutAll reads the logs of all regions, also of those that are gone.
func (h *history) cutAll() {
	h.hasAll = true
	h.cutLogs(slices.Sorted(maps.Keys(h.Runs))...)
	h.cutSourceLogs(slices.Sorted(maps.Keys(h.Targets))...)
}

// cutLogs adds some regions to h.logs.
func (h *history) cutLogs(ids ...uint64) {
	var cutters []*cutter
	for _, id := range ids {
		if _, known := h.logs[id]; known {
			continue
		}
		h.logs[id] = nil
		for _, run := range h.Runs[id] {
			cutters = append(cutters, &cutter{region: id, source: &regionLog{own: run}})
		}
	}
	h.cut(cutters, h.logs)
}

// cut lets each cutter read its log, and adds the segments to those of its region.
func (h *history) cut(cutters []*cutter, to map[uint64][]*segment) {
	if h.err != nil || len(cutters) == 0 {
		return
	}
	var reads []logRead
	for _, c := range cutters {
		reads = append(reads, logRead{c.source, c.source.own.First, c.source.end(),
			func(e raftstate.Entry) error { c.add(e); return nil }})
	}
	const skipsDamage = true // it becomes a hole
	h.err = readTogether(h.s, reads, skipsDamage)
	for _, c := range cutters {
		to[c.region] = append(to[c.region], c.out...)
	}
}

// splitOf returns the segment whose step creates a region; nil if there is none.
func (h *history) splitOf(id uint64) *segment {
	return h.lastStep(h.Parents[id], func(a *raftstate.Admin) bool {
		return slices.ContainsFunc(a.Splits,
			func(n raftstate.Split) bool { return n.NewRegionID == id })
	})
}

// mergeOf returns the segment whose step merges a region in; nil if there is none.
func (h *history) mergeOf(id uint64) *segment {
	return h.lastStep(h.Targets[id],
		func(a *raftstate.Admin) bool { return a.Source != nil && a.Source.ID == id })
}

// lastStep returns the last segment, in the logs of some regions, whose step matches; nil if
// there is none.
func (h *history) lastStep(regions []uint64, matches func(*raftstate.Admin) bool) (last *segment) {
	for _, id := range regions {
		for _, g := range h.segments(id) {
			if g.step != nil && matches(g.step) {
				last = g
			}
		}
	}
	return last
}

// mergeSourceSegments returns the segments of the source of a merge, up to that merge; nil if the
// logs do not have it.
func (h *history) mergeSourceSegments(id uint64) []*segment {
	h.cutSourceLogs(id)
	return h.sources[id]
}

// cutSourceLogs adds some regions to h.sources.
func (h *history) cutSourceLogs(ids ...uint64) {
	var cutters []*cutter
	for _, id := range ids {
		if _, known := h.sources[id]; known {
			continue
		}
		h.sources[id] = nil
		if target := h.mergeOf(id); target != nil && h.err == nil {
			log, err := h.findSourceLog(id, target)
			h.err = errs.IgnoreUnreadable(err)
			if err == nil {
				cutters = append(cutters, &cutter{region: id, source: log})
			}
		}
	}
	h.cut(cutters, h.sources)
}

// findSourceLog returns the log of the region id, the source of a merge. target is the segment that
// ends with the CommitMerge.
func (h *history) findSourceLog(id uint64, target *segment) (*regionLog, error) {
	log := new(regionLog)
	if err := target.read(target.last, target.last+1, func(e raftstate.Entry) (err error) {
		_, log.carried, err = raftstate.MergeEntries(e)
		return err
	}); err != nil {
		return nil, err
	}
	last := target.step.Commit
	border := last + 1
	if len(log.carried) > 0 {
		border = log.carried[0].Index
	}
	log.carried = slices.DeleteFunc(log.carried,
		func(e raftstate.Entry) bool { return e.Index > last })
	log.own.First = border
	for _, run := range h.Runs[id] {
		if run.First < border && border-1 <= run.Last {
			log.own = run
		}
	}
	log.own.Last = min(border-1, last)
	return log, nil
}

// segmentAt returns the newest segment that has an entry; nil if there is none.
func segmentAt(list []*segment, index uint64) *segment {
	for _, g := range slices.Backward(list) {
		if g.first <= index && index <= g.last {
			return g
		}
	}
	return nil
}

// termAt returns the term of an entry of the segment.
func (g *segment) termAt(index uint64) (term uint64) {
	for _, t := range g.terms {
		if t.first <= index {
			term = t.term
		}
	}
	return term
}

// cutter cuts a log into segments. It has no descriptor of the region, and learns the epoch from
// the headers of the commands.
type cutter struct {
	region uint64
	source *regionLog
	// out has the segments so far. begin appends to it.
	out []*segment

	// open is the segment that the next entry may continue; nil at a hole.
	open *segment
	// next is the index after the last added entry, and term is the term of that entry.
	next, term uint64
	// log follows the epoch, and tells which commands TiKV has refused. add resets it after a hole.
	log      raftstate.Follower
	stepConf uint64 // conf_ver in the header of the last step
}

// begin opens an empty segment at index. before is the segment that it continues; nil after a hole.
func (c *cutter) begin(index uint64, before *segment, version uint64) {
	c.open = &segment{region: c.region, first: index, last: index - 1, version: version,
		regionLog: c.source, before: before}
	c.out = append(c.out, c.open)
	if before != nil {
		before.after = c.open
	}
}

// add adds the next entry. An entry that is not understood becomes a hole. One that raises the
// version ends its segment.
func (c *cutter) add(e raftstate.Entry) {
	cmd, err := raftstate.Decode(e)
	if err != nil || !cmd.Understood() {
		c.open = nil
		return
	}
	epoch, _ := cmd.Epoch()
	if !c.continues(e, epoch) {
		const unknownVersion = 0
		c.begin(e.Index, nil, unknownVersion)
		c.log, c.stepConf = raftstate.Follower{}, 0
	}
	g := c.open
	g.last, g.version = e.Index, max(g.version, epoch.Version)
	if len(g.terms) == 0 || e.Term != c.term {
		g.terms = append(g.terms, termStart{e.Index, e.Term})
	}
	c.next, c.term = e.Index+1, e.Term
	applied := c.log.Apply(cmd).Applied()
	switch {
	case !applied && cmd.Kind == raftstate.CommandWrite:
		g.refused = append(g.refused, e.Index)
	case c.log.Region.Epoch.Version > g.version:
		g.step, c.stepConf = cmd.Admin, epoch.ConfVer
		c.begin(c.next, g, c.log.Region.Epoch.Version)
	}
}

// continues tells whether e can follow the previous entry in the committed log. epoch is from the
// header of e, and is zero if e has no command.
//
// Consecutive indexes are not enough. A new leader overwrites uncommitted entries. If the file with
// the new entry is gone, the overwritten one shows in its place. So terms and epochs must fit, too.
func (c *cutter) continues(e raftstate.Entry, epoch raftstate.Epoch) bool {
	switch g := c.open; {
	case g == nil || e.Index != c.next || e.Term < c.term:
		return false
	case e.Term > c.term:
		return len(e.Data) == 0 // each leader begins with an empty entry
	// There are no two versions to compare.
	case g.version == 0 || epoch.Version == 0:
		return true
	case epoch.Version < g.version && g.before != nil:
		// e has a version from before the last split or merge. That is normal if e was proposed
		// before that step was applied. But then its epoch cannot be newer than that of the step. A
		// newer one shows that TiKV has refused the step.
		return epoch.ConfVer <= c.stepConf && epoch.Version <= g.before.version
	default:
		// A higher version shows a split or merge that these entries lack. TiKV may then have
		// refused writes that look valid here.
		return epoch.Version <= g.version
	}
}

// versionAfter returns the version of the region when it has applied an entry of the segment.
func (g *segment) versionAfter(index uint64) uint64 {
	if index == g.last && g.step != nil {
		return g.after.version
	}
	return g.version
}

// visitWrites returns a function for the entries of the segment. It calls fn with the requests of
// each write command that TiKV has executed.
func (g *segment) visitWrites(fn func([]raftstate.Request) error) func(raftstate.Entry) error {
	return func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		if err != nil {
			return err
		}
		_, refused := slices.BinarySearch(g.refused, e.Index)
		if refused || cmd.Kind != raftstate.CommandWrite {
			return nil
		}
		return fn(cmd.Requests)
	}
}

// errStop ends the walk through a log early. It is no failure.
var errStop = errors.New("stop")
