package raftlog

import (
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// engineEdit implements Edit for raft-engine. raft-engine replays its log files in order when it
// starts. So the edit writes all changes into one new file at the end of the append queue.
//
// The last old file may end with a tail: bytes that do not decode, as after a crash. Only the last
// file may have a tail, so the edit truncates that file first. With N as the last old file:
//
//	… | N [batches][tail]          before
//	… | N [batches]                truncated, as raft-engine would do at its next start
//	… | N [batches] | N+1 [ours]   new file renamed into place: all changes take effect at once
//
// If file N has no readable header, it holds nothing, and the new file replaces it. raft-engine
// would refuse such a file if another one followed.
type engineEdit struct {
	e *Engine
	b *Batch
	// regions is the number of regions that b changes. Their outcomes take more memory than b, so
	// each verification computes them again.
	regions int

	// choosePaths sets the fields from here to cutBytes. version and seq are the format version and
	// the number of the new file.
	version, seq uint64
	final        string // path of the new file
	like         string // file whose owner and mode it gets
	next         string // the file that an engine would begin after it
	replace      bool   // final exists without a readable header, and is replaced
	cut          string // last file with a tail; "" when there is none
	cutTo        int64  // its length after the cut
	cutBytes     int64  // length of its tail

	size int64 // of the new file; planEngine measures it with a dry write
}

// maxSeq bounds file numbers: a name has sixteen digits.
const maxSeq = 1e16 - 2

// planEngine is PlanEdit for raft-engine.
func planEngine(e *Engine, b *Batch, out []*outcome) (Edit, error) {
	p := &engineEdit{e: e, b: b, regions: len(out)}
	if b.Empty() {
		return p, nil
	}
	if err := p.choosePaths(); err != nil {
		return nil, err
	}
	if err := p.checkAllowed(out); err != nil {
		return nil, err
	}
	var err error
	p.size, _, err = WriteLog(io.Discard, p.version, p.seq, b)
	return p, err
}

// choosePaths chooses the name of the new file, and the file to truncate.
func (p *engineEdit) choosePaths() error {
	e := p.e
	// Find the last append file. The new file takes the format version of the existing files.
	var last *FileReport
	for i := range e.report.Files {
		f := &e.report.Files[i]
		if f.Skipped {
			return skippedBatchesError(f)
		}
		p.like = f.Path
		if f.Version != 0 {
			p.version = f.Version // the last append file with a header comes last
		}
		if f.Queue == Append {
			last = f
		}
	}
	if p.version == 0 {
		// No file has a readable header. Use version 1, which every release reads. raft-engine,
		// too, makes such a file anew as version 1.
		p.version = 1
	}
	name := func(seq uint64) string { return e.fs.PathJoin(e.dir, FileName(Append, seq)) }
	switch {
	case last == nil:
		p.seq = 1
		p.final = name(1)
	case last.BadHeader != "":
		// TiKV would empty a last file with a bad header, so the new file takes its place.
		p.seq, p.final, p.replace = last.Seq, last.Path, true
	default:
		// The new file follows the last one. Only the last file of a queue may have bytes after its
		// last good batch, so the old file is truncated there.
		p.seq, p.final = last.Seq+1, name(last.Seq+1)
		if p.cutBytes = last.Size - last.Valid; p.cutBytes > 0 {
			p.cut, p.cutTo = last.Path, last.Valid
		}
	}
	if p.seq > maxSeq {
		return errs.Unsupportedf(p.final, "file number %d leaves no room for the names that follow",
			p.seq)
	}
	p.next = name(p.seq + 1)
	free := []string{p.next}
	if !p.replace {
		free = append(free, p.final)
	}
	for _, f := range free {
		if there, err := fsys.Exists(e.fs, f); err != nil {
			return err
		} else if there {
			return errs.Unsupportedf(f,
				"there is already a file with the name of a future log file")
		}
	}
	return nil
}

// skippedBatchesError returns the error for an edit after a corruption in the middle of the log.
// The content of the lost batches is unknown: perhaps a vote of this replica, or the deletion of a
// log. A new state on top would make a guess permanent. Also, a server could then open the
// directory only with a setting that may change before it starts.
func skippedBatchesError(f *FileReport) error {
	return &errs.Error{Class: errs.ErrCorrupt, Op: "plan raft edit", Path: f.Path, Offset: f.Valid,
		Reason: fmt.Sprintf("%s; %d bytes are skipped there because %s is %q, and newer files "+
			"follow: raft states may be older than what the replicas have promised, so nothing "+
			"is written to this raft store",
			f.Stop, f.Size-f.Valid, ModeSetting, TolerateAny),
		Advice: hint.Words("restore the file from a copy; without one, let the other replicas " +
			"serve and add this store again")}
}

// checkAllowed returns an error if this store does not allow the change.
func (p *engineEdit) checkAllowed(outcomes []*outcome) error {
	cleaned := map[uint64]bool{}
	for op := range p.b.all() {
		switch op.kind {
		case opClean:
			cleaned[op.region] = true
		case opEntries:
			// first is the region's first index in the append queue. TiKV 6.1.0 may read files of
			// version 1, and panics if it replays an entry below that index.
			first, have := p.e.appendFirst[op.region]
			if p.version == 1 && have && op.entries[0].Index < first && !cleaned[op.region] {
				return &errs.Error{Class: errs.ErrUnsupported, Op: "plan raft edit", Path: p.final,
					Region: op.region,
					Reason: fmt.Sprintf("entry %d lies below the first one of the append files, "+
						"%d: TiKV 6.1.0 does not start on such a file", op.entries[0].Index, first),
					Advice: hint.Words("clean the region and write its entire log again")}
			}
		}
	}
	// A Clean of raft-engine deletes the entries of a region, and all its key-value pairs. The
	// batch must put each pair again, except for the raft state.
	for _, o := range outcomes {
		if !o.cleaned {
			continue
		}
		for _, k := range p.e.Keys(o.region) {
			if _, again := o.put.get(string(k)); !again && string(k) != stateKey {
				return &errs.Error{Class: errs.ErrUnsupported, Op: "plan raft edit", Path: p.final,
					Region: o.region,
					Reason: fmt.Sprintf("the region has the key %X besides its raft state: "+
						"cleaning it would lose what raftstore-v2 keeps there", k)}
			}
		}
	}
	return nil
}

func (p *engineEdit) Empty() bool { return p.b.Empty() }

func (p *engineEdit) Dirs() []string {
	if p.Empty() {
		return nil
	}
	return []string{p.e.fs.PathDir(p.final)}
}

func (p *engineEdit) Bytes() int64 { return p.size + p.cutBytes }

func (p *engineEdit) Summary() EditCounts {
	return EditCounts{File: p.final, Regions: p.regions, Entries: len(p.b.entries), Cut: p.cut,
		CutBytes: p.cutBytes, Replaced: p.replace}
}

func (p *engineEdit) Stage(sink Sink) (err error) {
	if p.Empty() {
		return nil
	}
	if p.cut != "" {
		if err := sink.Cut(p.cut, p.cutTo); err != nil {
			return err
		}
	}
	if p.replace {
		if err := sink.Save(p.final); err != nil {
			return err
		}
	}
	return stageLog(sink, p.final, p.like, p.next, func(w io.Writer) error {
		_, _, err := WriteLog(w, p.version, p.seq, p.b)
		return err
	})
}

// stageLog writes a new log file. next is the file that an engine would begin after it.
func stageLog(sink Sink, final, like, next string, write func(io.Writer) error) error {
	f, err := sink.Create(final)
	if err != nil {
		return err
	}
	if err := fsys.Finish(f, write(f)); err != nil {
		return errs.IO("write", final, err)
	}
	if err := sink.Add(final, like); err != nil {
		return err
	}
	return sink.Log(final, next)
}

func (p *engineEdit) Staged(suffix string) (Store, error) {
	o := overlay{FS: p.e.fs}
	if !p.Empty() {
		o.staged = map[string]string{p.final: p.final + suffix}
		o.size = map[string]int64{}
		if p.cut != "" {
			o.size[p.cut] = p.cutTo
		}
	}
	return p.openAndVerify(o)
}

func (p *engineEdit) Published() (Store, error) { return p.openAndVerify(p.e.fs) }

// openAndVerify reads the new file, and compares the result with what was there before and with the
// batch.
func (p *engineEdit) openAndVerify(fs fsys.FS) (Store, error) {
	after, rep, err := Open(fs, p.e.dir, Options{SpillDir: p.e.spill, Mode: p.e.requestedMode,
		Salvage: p.e.mode == Salvage, Before: p.e})
	if err != nil {
		return nil, err
	}
	if p.Empty() {
		return after, nil
	}
	i := slices.IndexFunc(rep.Files, func(f FileReport) bool {
		return f.Queue == Append && f.Seq == p.seq
	})
	if i < 0 {
		return nil, readBackError(noRegion, "the new file %s is not among the live ones", p.final)
	}
	if f := rep.Files[i]; f.Stop != "" || f.Size != p.size || f.Path != p.final {
		return nil,
			readBackError(noRegion, "%s: %d bytes of %d, %s", f.Path, f.Size, p.size, f.Stop)
	}
	outcomes, err := p.b.outcomes(p.e)
	if err != nil {
		return nil, err
	}
	if err := p.verifyKeptEntries(after, outcomes); err != nil {
		return nil, err
	}
	return after, verify(p.e, after, outcomes)
}

// verifyKeptEntries verifies that every kept entry is still read from the same place.
func (p *engineEdit) verifyKeptEntries(after *Engine, outcomes []*outcome) error {
	before := p.e
	if n := len(before.blocks); n > len(after.blocks) ||
		!slices.Equal(before.blocks, after.blocks[:n]) {
		return readBackError(noRegion, "the batches of the old files are not the same")
	}
	keep := map[uint64]uint64{}
	for _, o := range outcomes {
		keep[o.region] = o.keepBelow
	}
	for id, oldLog := range before.groups {
		// The first n entries are kept: all of them, unless the edit changes this region.
		n := len(oldLog.entries)
		if below, ok := keep[id]; ok {
			n = int(max(below, oldLog.first) - oldLog.first)
		}
		if n == 0 {
			continue
		}
		newLog := after.groups[id]
		if newLog == nil || newLog.first != oldLog.first || len(newLog.entries) < n ||
			!slices.Equal(oldLog.entries[:n], newLog.entries[:n]) {
			return readBackError(id, "the old entries from %d on are not the same", oldLog.first)
		}
	}
	return nil
}
