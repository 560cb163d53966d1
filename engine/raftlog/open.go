package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Options of Open.
type Options struct {
	// SpillDir is the configured second directory, or empty.
	SpillDir string
	// Mode is the recovery mode; empty means TolerateTail.
	Mode Mode
	// Salvage makes Open continue where TiKV would refuse to open. Open then switches to the mode
	// Salvage, which skips the damage.
	Salvage bool
	// History is how many bytes the positions of compacted entries may take. If they fit, the
	// function History reads no file again.
	History int64
	// Keep is how many bytes the copies of entries may take. See the function Keep.
	Keep int64
	// Threads is how many goroutines may work on the files; 0 means 1. Only one of them reads.
	Threads int
	// Before is an earlier view of the same directories, or nil. If files were only added since,
	// Open reads only those.
	Before *Engine
	// OnDamage gets the error of each live entry that cannot be read after Open. It may be nil.
	// Several goroutines may call it.
	OnDamage func(error)
}

// Open reads a raft-engine directory as TiKV does: the rewrite queue, then the append queue over
// it. Errors: class ErrCorrupt where TiKV would refuse to open, ErrUnsupported for files that are
// encrypted or of a newer format, ErrNotStore when there is no log file, ErrIO.
func Open(fs fsys.FS, dir string, o Options) (*Engine, *Report, error) {
	mode := cmp.Or(o.Mode, TolerateTail)
	r := &recovery{salvage: o.Salvage, threads: o.Threads, rewritten: memtables{},
		appended: memtables{},
		Engine:   &Engine{fs: fs, dir: dir, spill: o.SpillDir, mode: mode, requestedMode: mode}}
	r.kept.most = o.Keep
	l, err := r.listFiles()
	if err != nil {
		return nil, nil, err
	}
	r.report = &Report{Dir: dir, SpillDir: o.SpillDir, Ignored: l.ignored, Reserved: l.reserved,
		Odd: l.odd}
	r.listed = append(l.queues[Rewrite], l.queues[Append]...)
	// If possible, take over the state of o.Before. r.files then lists the files that are replayed
	// already. Otherwise r.files is empty, and all files are replayed.
	if resumed, err := r.resume(o.Before, r.listed); err != nil {
		return nil, nil, err
	} else if !resumed && o.History > 0 {
		r.past = newHistoryBuilder(r.Engine, o.History)
	}
	if err := r.replay(r.listed[len(r.files):]); err != nil {
		return nil, nil, err
	}
	r.joinQueues()
	r.onDamage = o.OnDamage
	return r.Engine, r.report, nil
}

// recovery is an Engine whose files are being read.
type recovery struct {
	*Engine
	// salvage and threads are copied from Options.
	salvage bool
	threads int
	// listed are all files to replay. versions counts them by unknown version, once that is needed.
	listed   []logFile
	versions map[unknownVersion]int
	// rewritten and appended are the results of replaying each queue so far. joinQueues combines
	// them into Engine.groups.
	rewritten, appended memtables
}

// salvageIfAllowed is called where TiKV would refuse to open. It switches to the mode Salvage if
// the options allow that. The recovery may go on only in that mode.
func (r *recovery) salvageIfAllowed() {
	if r.salvage {
		r.mode = Salvage
	}
}

// listFiles lists the files, and refuses directories that are not those of a readable raft-engine.
func (r *recovery) listFiles() (listing, error) {
	dirs := []string{r.dir}
	if r.spill != "" {
		dirs = append(dirs, r.spill)
	}
	l, err := scanDirs(r.fs, dirs...)
	if errors.Is(err, os.ErrNotExist) {
		r.salvageIfAllowed()
		if r.mode == Salvage {
			return l, nil
		}
	}
	if err != nil {
		return l, err
	}
	empty := len(l.queues[Append])+len(l.queues[Rewrite]) == 0
	if empty {
		r.salvageIfAllowed()
	}
	if r.mode == Salvage {
		return l, nil
	}
	if empty {
		return l, &errs.Error{Class: errs.ErrNotStore, Op: "open raft-engine", Path: r.dir,
			Reason: "it holds no .raftlog and no .rewrite file"}
	}
	return l, refuseEncrypted(r.fs, &l)
}

// refuseEncrypted returns an error if the files look encrypted: each begins with bytes that are
// neither raft-engine's magic nor zeros. One file with the magic, with zeros, or too short to tell
// is enough to pass.
//
// An encrypted store looks like that if its file dictionary is lost. The test must come before the
// replay, because the default recovery mode takes a last file with a bad header for empty.
func refuseEncrypted(fs fsys.FS, l *listing) error {
	badFile := ""
	for q := range l.queues {
		for i := range l.queues[q] {
			lf := &l.queues[q][i]
			if lf.size < int64(len(magic)) {
				return nil
			}
			head, err := readHead(fs, lf, len(magic))
			if err != nil {
				return err
			}
			if string(head) == magic || len(bytes.Trim(head, "\x00")) == 0 {
				return nil
			}
			badFile = lf.path
		}
	}
	if badFile == "" {
		return nil
	}
	err := errs.Unsupportedf(badFile, "no file has raft-engine's header: they are encrypted at "+
		"rest, and file.dict is lost")
	err.Advice = hint.Words("restore file.dict from a copy")
	return err
}

// readHead returns the first n bytes of a file, or all of a shorter one.
func readHead(fs fsys.FS, lf *logFile, n int) ([]byte, error) {
	f, err := fs.Open(lf.path)
	if err != nil {
		return nil, errs.IO("open", lf.path, err)
	}
	defer f.Close()
	head := make([]byte, min(int64(n), lf.size))
	return head, fsys.ReadFullAt(f, lf.path, head, 0)
}

// isUnsupported tells whether a scan has stopped at bytes of a newer TiKV, and not at damage.
//
// No checksum covers the version in a header. So it counts only if it is a small number, and two
// files agree on it, or all. After an upgrade, the older files still have the old version.
func (r *recovery) isUnsupported(stop error) (bool, error) {
	const highestPlausible = 16
	version, isVersion := stop.(unknownVersion)
	if !isVersion || version == 0 || version > highestPlausible {
		_, isType := stop.(unknownType)
		return isType, nil
	}
	if r.versions == nil {
		r.versions = map[unknownVersion]int{}
		for i := range r.listed {
			head, err := readHead(r.fs, &r.listed[i], headerLenV2)
			if err != nil {
				return false, err
			}
			_, err = DecodeHeader(head)
			if v, ok := err.(unknownVersion); ok {
				r.versions[v]++
			}
		}
	}
	return r.versions[version] >= min(2, len(r.listed)), nil
}

// replay reads files in order, those of the rewrite queue first.
func (r *recovery) replay(files []logFile) error {
	if len(files) == 0 {
		return nil
	}
	size := int64(0)
	for _, lf := range files {
		size += lf.size
	}
	defer progress.Begin(r.fs, "reading raft-engine").Reads(size).End()
	pending := atomicGroups{}
	for i, lf := range files {
		last := i == len(files)-1 || files[i+1].queue != lf.queue
		if err := r.replayFile(lf, last, pending); err != nil {
			return err
		}
	}
	r.report.DroppedAtomic += len(pending)
	return nil
}

// replayFile reads one file. The mode says whether it may end badly. last is true if no newer file
// of its queue follows.
func (r *recovery) replayFile(lf logFile, last bool, pending atomicGroups) error {
	r.files = append(r.files, lf)
	// scanFile decodes the batches, and work applies them to the memtables. With several threads,
	// it does so in the background. r.past, if set, also indexes the compacted entries for History.
	// It is dropped if it outgrows Options.History.
	work := &rounds{threads: r.threads, past: r.past}
	work.replay = func(b *batch, block uint32) (err error) {
		if lf.queue == Rewrite {
			err = r.applyRewrite(b, block, pending)
		} else {
			err = r.applyAppend(b, block)
		}
		if err != nil {
			return replayError(lf.path, b.off, err)
		}
		return nil
	}
	scanned, err := scanFile(r.fs, &lf, r.past != nil,
		func(b *batch) error { return work.add(b, r.addBlock(b)) })
	// Wait for the replay even if the scan has failed.
	if replayErr := work.finish(); replayErr != nil {
		return replayErr
	}
	if err != nil {
		return err
	}
	if r.past.isFull() {
		r.past = nil
	}
	report := FileReport{Path: lf.path, Queue: lf.queue, Seq: lf.seq,
		Version: scanned.header.Version, Size: lf.size, Valid: scanned.valid,
		Batches: scanned.batches, Torn: scanned.tornEnd > 0, Tail: TailNone}
	lf.version, lf.lastBatch = scanned.header.Version, scanned.lastBatch
	r.files[len(r.files)-1] = lf
	if scanned.badHead != nil {
		report.BadHeader, scanned.bad = scanned.badHead.Error(), scanned.badHead
	}
	// bad is the reason why the scan has stopped early, at the offset scanned.valid. Go on if the
	// recovery mode or a salvage allows that.
	if scanned.bad != nil {
		if report.Unsupported, err = r.isUnsupported(scanned.bad); err != nil {
			return err
		}
		refusal := r.mode.checkTolerated(&lf, last, scanned.valid, scanned.bad)
		if report.Unsupported {
			refusal = errs.UnknownTypef(lf.path, scanned.valid, "%v", scanned.bad)
		}
		if refusal != nil {
			r.salvageIfAllowed()
			if r.mode != Salvage {
				return refusal
			}
		}
		report.Stop, report.Skipped = scanned.bad.Error(), !last
		if last {
			if err := r.examineEnd(&lf, &scanned, &report); err != nil {
				return err
			}
		}
	}
	if report.Tail, err = r.classifyTail(&lf, scanned.valid); err != nil {
		return err
	}
	r.report.Files = append(r.report.Files, report)
	return nil
}

// replayError returns the error for a batch that does not fit the earlier ones, such as entry 20
// after entry 10. TiKV usually panics there. With several recovery threads it may not: each thread
// replays a part of the files, and a later Clean or Compact can hide the hole.
func replayError(path string, off int64, cause error) error {
	return errs.Corruptf(path, off, "%v: batches before it are lost; TiKV panics here too, or, with "+
		"several raft-engine.recovery-threads, may start without noticing", cause)
}

// classifyTail tells from the first 64 KiB after off whether the rest of a file is zeros.
func (e *Engine) classifyTail(lf *logFile, off int64) (Tail, error) {
	if off >= lf.size {
		return TailNone, nil
	}
	f, err := e.fs.Open(lf.path)
	if err != nil {
		return "", errs.IO("open", lf.path, err)
	}
	defer f.Close()
	b := make([]byte, min(lf.size-off, 64<<10))
	if err := fsys.ReadFullAt(f, lf.path, b, off); err != nil {
		return "", err
	}
	// Zeros that follow data in one block of an encrypted file look like noise.
	const cipherBlock = 16
	noise := (cipherBlock - off%cipherBlock) % cipherBlock // the rest of that block
	if noise < int64(len(b)) {
		b = b[noise:]
	}
	if len(bytes.TrimLeft(b, "\x00")) == 0 {
		return TailZero, nil
	}
	return TailOther, nil
}

// addBlock registers the entries block of b, and returns its index in e.blocks. If no item of b has
// entries, it registers nothing, and the result has no meaning.
func (e *Engine) addBlock(b *batch) uint32 {
	for i := range b.items {
		if len(b.items[i].spans) > 0 {
			e.blocks = append(e.blocks, b.blockRef(uint32(len(e.files)-1)))
			break
		}
	}
	return uint32(len(e.blocks) - 1)
}

// applyRewrite replays a batch of the rewrite queue. The batches of an atomic group wait in pending
// until the group's last batch arrives.
func (r *recovery) applyRewrite(b *batch, blk uint32, pending atomicGroups) error {
	// A batch of an atomic group has a marker item with the key atomicKey. It gives the id of the
	// group, and says whether the batch is its beginning, middle or end.
	id, position, inAtomicGroup := marker(b.items)
	if !inAtomicGroup {
		return r.applyItems(b.items, blk)
	}
	if position > markEnd {
		return fmt.Errorf("atomic group %d has a mark of %d: raft-engine panics", id, position)
	}
	ready := pending.accept(id, position, pendingBatch{section: bytes.Clone(b.section), block: blk})
	for _, p := range ready {
		items, err := decodeItems(nil, p.section)
		if err != nil {
			return err
		}
		if err := r.applyItems(items, p.block); err != nil {
			return err
		}
		for i := range items {
			if !bytes.Equal(items[i].key, atomicKey) {
				// As in raft-engine, the item's raft group now exists, even if it is empty.
				r.rewritten.getOrCreate(items[i].group)
			}
		}
	}
	return nil
}

// applyItems replays items of the rewrite queue. Holes in a log are allowed there, because
// the record of the compaction that explains a hole may be purged.
func (r *recovery) applyItems(items []item, blk uint32) error {
	for i := range items {
		if err := r.rewritten.apply(&items[i], blk, allowHoles); err != nil {
			return err
		}
	}
	return nil
}

// applyAppend replays a batch of the append queue. Here a hole in a log means lost batches, so the
// first attempt allows none. A salvage tries again and allows it: the log then begins after
// the hole.
//
// A deletion also applies to the rewrite queue, which is already replayed and may have the deleted
// records.
func (r *recovery) applyAppend(b *batch, blk uint32) error {
	for i := range b.items {
		it := &b.items[i]
		err := r.appended.apply(it, blk, refuseHoles)
		if err != nil {
			r.salvageIfAllowed()
			if r.mode == Salvage {
				err = r.appended.apply(it, blk, allowHoles)
			}
		}
		if err != nil {
			return err
		}
		r.rewritten.applyDeletion(it)
	}
	return nil
}

// joinQueues ends the recovery, and sets r.groups. For each raft group, it puts the newer records
// of the append queue on top of those of the rewrite queue. r.byQueue keeps the two parts
// separately, so that an Open with Options.Before can continue the replay.
func (r *recovery) joinQueues() {
	r.groups, r.byQueue, r.appendFirst = r.appended, map[uint64]groupByQueue{}, map[uint64]uint64{}
	for id, g := range r.appended {
		if len(g.entries) > 0 {
			r.appendFirst[id] = g.first
		}
	}
	for id, old := range r.rewritten {
		if len(old.entries)+len(old.kv) == 0 {
			r.groups.getOrCreate(id)
			continue
		}
		q := groupByQueue{old, r.appended[id]}
		r.byQueue[id], r.groups[id] = q, q.join()
	}
	r.report.Mode, r.report.Groups = r.mode, len(r.groups)
	for _, g := range r.groups {
		r.report.Entries += uint64(len(g.entries))
	}
}
