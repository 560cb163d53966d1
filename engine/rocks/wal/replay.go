package wal

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// NoSyncedSize marks a tracked WAL of which only the creation was recorded.
const NoSyncedSize = uint64(math.MaxUint64)

// noSequence is RocksDB's next_sequence before the first batch.
const noSequence = ikey.MaxSeq

// ReplayInput has the facts about the WALs that the MANIFEST of a RocksDB directory gives.
type ReplayInput struct {
	// Dir is the directory of the *.log files: the database directory or its wal-dir.
	Dir string
	// MinLog is the LogNumber of each column family. The family needs no records of WALs below it.
	// Records of a family that is not in the map are ignored. Ignored records still consume their
	// sequence.
	MinLog map[uint32]uint64
	// MinLogToKeep is MinLogNumberToKeep of the MANIFEST, 0 if it has none.
	MinLogToKeep uint64
	// LastSequence is LastSequence of the MANIFEST.
	LastSequence uint64
	// Tracked are the WALs that must exist: number to smallest size in bytes. A WAL with
	// NoSyncedSize may have any size and may be missing.
	Tracked map[uint64]uint64
	// Witness has evidence of untracked WALs that must exist, too. It may be nil.
	Witness *Witness
	// HasSST tells whether the column family has live SSTs that are not empty. Nil means that all
	// families have.
	HasSST func(cf uint32) bool
	// Salvage continues after damage, in the same WAL and in later ones. See Report.Refused.
	Salvage bool
	// End ends the replay at the place of a problem; nil: it goes on to the last record.
	End *Problem
	// ReadAhead is how many WALs are decoded while an earlier one is replayed. See DecoderMemory.
	ReadAhead int
}

// LogReport is the result of the replay for one WAL.
type LogReport struct {
	Number uint64
	Path   string
	Size   int64
	// Skipped: no column family needs this WAL, so it was not read.
	Skipped bool
	// Batches and Records count what was replayed. Emitted counts the records that a column family
	// needed.
	Batches, Records, Emitted uint64
	// FirstSeq and LastSeq are the first and the highest sequence of the replayed records, 0 if
	// there are none.
	FirstSeq, LastSeq uint64
	// Damage is in the order of offsets. Without Salvage, only the last element can be fatal:
	// that damage ended the replay of this WAL.
	Damage []*Damage
	// Repeat is the first batch with a sequence that is not above those before it. TiKV 7.5.7 and
	// 8.5.3 to 8.5.7 can write such a batch while they ingest files. RocksDB replays it.
	Repeat *Repeat
	// Cleared: a later WAL continues with exactly the next expected sequence, so no record is
	// missing.
	Cleared bool
	// Zeros is the length of the zeros at the end of the WAL, if nothing proves that they hide
	// records.
	Zeros int64
	// Dropped* count the content that was not replayed: the part from the damage on, or the entire
	// WAL if an earlier one is damaged. Bytes without records are the damaged ones.
	DroppedBytes                   int64
	DroppedBatches, DroppedRecords uint64

	next uint64 // the sequence that the replay expected at the end of this WAL
}

// Repeat is a batch whose sequence repeats or goes back.
type Repeat struct {
	Offset          int64
	Sequence, After uint64
}

// fatalDamage returns the damage that ended the replay of this WAL, or nil.
func (l *LogReport) fatalDamage() *Damage {
	if n := len(l.Damage); n > 0 && !l.Damage[n-1].Silent {
		return l.Damage[n-1]
	}
	return nil
}

// Report is the result of a replay.
type Report struct {
	// Logs by number.
	Logs []*LogReport
	// LastSequence = max(ReplayInput.LastSequence, every replayed sequence).
	LastSequence uint64
	// NextSequence is the sequence that the first batch of a new WAL must have to continue the
	// replayed ones. If no batch was replayed (see Batches), RocksDB expects no sequence, and a
	// damaged WAL cannot be continued.
	NextSequence uint64
	// Intact is the first sequence that may be missing after damage; 0: none is.
	Intact uint64
	// Batches and Emitted are sums over Logs.
	Batches, Emitted uint64
	// MaxLog is the highest WAL number in the directory, 0 without WALs.
	MaxLog uint64
	// TornTail: the last WAL with data ends in the middle of a record. That is normal after a
	// process was killed.
	TornTail bool
	// Problems are the reasons why a writer must refuse. A reader may continue: every record that
	// RocksDB would recover was emitted.
	Problems []*Problem

	// SkipsRecords: after a possible loss, the replay has gone on with a later sequence.
	SkipsRecords bool
}

// Err returns the first problem, or nil.
func (r *Report) Err() error {
	if len(r.Problems) == 0 {
		return nil
	}
	return r.Problems[0]
}

// TornPath returns the WAL with the torn end that TornTail reports, "" if there is none.
func (r *Report) TornPath() string {
	for i := len(r.Logs) - 1; i >= 0 && r.TornTail; i-- {
		if len(r.Logs[i].Damage) > 0 {
			return r.Logs[i].Path
		}
	}
	return ""
}

// Replay reads the WALs of a directory as DB::Open does in PointInTime mode, TiKV's default. It
// calls emit with every record that a column family still needs, in the order of the WALs. That is
// the order of sequences, unless LogReport.Repeat is set. The slices of a record are valid
// during the call only.
//
// Damage is no error but part of the Report. Errors are failed file operations (errs.ErrIO), two
// files for one WAL, and errors of emit.
//
// The rules (tikv/rocksdb 6.29.tikv and 8.10.tikv db/db_impl/db_impl_open.cc, RecoverLogFiles):
//   - WALs below max(MinLogToKeep, min over families of LogNumber) are not read, the others in the
//     order of numbers.
//   - Damage ends a WAL and raises a stop flag. While it is raised each further WAL is dropped,
//     unless a batch has exactly the next expected sequence: that lowers the flag. Before the first
//     batch there is no expected sequence.
//   - While the flag is down gaps in the sequence are legal: ingestion takes a sequence without a
//     record.
//   - A flag that is still raised at the end together with a family whose LogNumber is above the
//     damaged WAL, and which has SSTs, means that this family went on without the others: "SST file
//     is ahead of WALs".
func Replay(fs fsys.FS, in ReplayInput, emit func(rec Record) error) (*Report, error) {
	p := &replayer{fs: fs, input: in, emit: emit, report: &Report{}, nextSeq: noSequence}
	if err := p.listLogs(); err != nil {
		return nil, err
	}
	p.checkTracked()
	minLog := uint64(math.MaxUint64)
	for _, n := range in.MinLog {
		minLog = min(minLog, n)
	}
	if len(in.MinLog) == 0 {
		minLog = 0
	}
	minLog = max(minLog, in.MinLogToKeep)
	var size int64
	var decoders []*decoder
	for _, l := range p.report.Logs {
		switch {
		case l.Number < minLog:
			l.Skipped = true
		case in.End != nil && l.Number > in.End.Log:
			l.DroppedBytes = l.Size
		default:
			size += l.Size
			decoders = append(decoders, &decoder{fs: fs, log: l, minLog: in.MinLog})
		}
	}
	defer progress.Begin(fs, "replaying the write-ahead logs").Reads(size).End()
	defer func() {
		for _, d := range decoders {
			d.close()
		}
	}()
	// Replay one WAL at a time, while the next ReadAhead WALs are already being decoded.
	for ; len(decoders) > 0 && !p.halted; decoders = decoders[1:] {
		for _, d := range decoders[:min(in.ReadAhead+1, len(decoders))] {
			d.start()
		}
		if err := p.replayLog(decoders[0]); err != nil {
			return nil, err
		}
		decoders[0].close()
	}
	p.conclude(minLog)
	return p.report, nil
}

// replayer holds the state of one Replay.
type replayer struct {
	fs     fsys.FS
	input  ReplayInput
	emit   func(Record) error
	report *Report

	// nextSeq is RocksDB's next_sequence: the sequence after the last replayed batch, MaxSeq before
	// the first.
	nextSeq uint64
	// maxNextSeq is the highest end of any batch, 0 before the first.
	maxNextSeq uint64
	// stopped is RocksDB's stop flag. Damage raises it, and later WALs are then dropped. A batch
	// with exactly the next sequence lowers it.
	stopped    bool
	damagedLog *LogReport // the WAL that raised the flag last, or would have without Salvage
	damage     *Damage    // the damage in damagedLog that did it
	halted     bool       // a record that no version of RocksDB opens ended the replay
	missing    uint64     // the first tracked WAL that is missing; 0: none
	// afterLoss is set from a possible loss to the next replayed batch.
	afterLoss bool
	// openDamage is the damage since the last batch; only with Salvage.
	openDamage []*Damage
}

// listLogs adds the WALs of the directory to the report, by number.
func (p *replayer) listLogs() error {
	names, err := p.fs.List(p.input.Dir)
	if err != nil {
		return errs.IO("list", p.input.Dir, err)
	}
	seen := map[uint64]string{}
	for _, name := range names {
		n, ok := logNumber(name)
		if !ok {
			continue
		}
		path := p.fs.PathJoin(p.input.Dir, name)
		if other, twice := seen[n]; twice {
			return errs.Corruptf(path, 0, "second file for log number %d besides %s", n, other)
		}
		seen[n] = name
		st, err := p.fs.Stat(path)
		if err != nil {
			return errs.IO("stat", path, err)
		}
		p.report.Logs = append(p.report.Logs, &LogReport{Number: n, Path: path, Size: st.Size()})
		p.report.MaxLog = max(p.report.MaxLog, n)
	}
	sort.Slice(p.report.Logs, func(i, j int) bool {
		return p.report.Logs[i].Number < p.report.Logs[j].Number
	})
	return nil
}

// logNumber returns the number in the name of a WAL. Any count of digits is valid.
func logNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, ".log")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil
}

// checkTracked checks the tracked WALs as WalSet::CheckWals does.
func (p *replayer) checkTracked() {
	onDisk := map[uint64]*LogReport{}
	for _, l := range p.report.Logs {
		onDisk[l.Number] = l
	}
	for _, n := range slices.Sorted(maps.Keys(p.input.Tracked)) {
		size := p.input.Tracked[n]
		if size == NoSyncedSize {
			continue
		}
		switch l := onDisk[n]; {
		case l == nil:
			p.missing = cmp.Or(p.missing, n)
			p.addProblem(MissingWAL, n, p.fs.PathJoin(p.input.Dir, FileName(n)), 0, "the MANIFEST "+
				"records WAL %d with a synced size of %d, but the file is missing", n, size)
		case uint64(l.Size) < size:
			p.addProblem(ShortWAL, n, l.Path, l.Size,
				"WAL %d has size %d, but its synced size is %d", n, l.Size, size)
		}
	}
}

// replayLog replays one WAL.
func (p *replayer) replayLog(in *decoder) error {
	l := in.log
	if p.missing != 0 && p.missing < l.Number {
		p.markPossibleLoss()
	}
	for {
		e := in.next()
		off, err := e.off, e.err
		if err == io.EOF {
			l.Zeros, l.next = in.rd.Zeros(), p.nextSeq
			// Records may be missing if the WAL ends in zeros, or is shorter than the MANIFEST
			// says.
			synced := p.input.Tracked[l.Number]
			tooShort := synced != NoSyncedSize && synced > uint64(l.Size)
			if l.Zeros > 0 || tooShort {
				p.markPossibleLoss()
			}
			return nil
		}
		if end := p.input.End; end != nil && l.Number == end.Log && off >= end.Offset {
			l.DroppedBytes = l.Size - off
			return nil
		}
		// Only damage at which RocksDB ends the WAL reaches the code after this switch, as d.
		d, damaged := errors.AsType[*Damage](err)
		switch {
		case damaged && d.Silent: // RocksDB reads on
			l.Damage = append(l.Damage, d)
			p.markPossibleLoss()
			continue
		case damaged:
			l.Damage = append(l.Damage, d)
		case errors.Is(err, errs.ErrUnsupported):
			p.refuse(l, off, err)
			return nil
		case err != nil:
			return err
		default: // a readable record
			stop, err := p.replayBatch(in, e)
			if err != nil {
				return err
			}
			if p.halted {
				return nil
			}
			if !stop {
				continue
			}
			d = l.fatalDamage()
			if d == nil { // the batch is intact, but the stop flag of an earlier WAL drops this one
				l.DroppedBatches, l.DroppedRecords = 1, uint64(e.count)
				_, err = p.drain(in)
				l.DroppedBytes = l.Size - off
				return err
			}
		}
		p.markPossibleLoss()
		p.damagedLog, p.damage = l, d
		if p.input.Salvage {
			p.openDamage = append(p.openDamage, d)
			continue
		}
		// Drop the rest of this WAL, and raise the stop flag for the later ones.
		clean, err := p.drain(in)
		if err != nil {
			return err
		}
		onlyZerosFollow := clean && d.restZero
		d.AtTail = d.Torn() || onlyZerosFollow
		l.DroppedBytes = l.Size - d.Offset
		p.stopped = true
		return nil
	}
}

// markPossibleLoss sets Report.Intact to the next expected sequence, unless an earlier loss has set
// it.
func (p *replayer) markPossibleLoss() {
	p.afterLoss = true
	if p.report.Intact == 0 {
		p.report.Intact = 1
		if p.nextSeq != noSequence {
			p.report.Intact = p.nextSeq
		}
	}
}

// replayBatch replays one batch. If stop is true, this WAL ends here. If the batch itself is the
// reason, its damage is appended to l.Damage.
func (p *replayer) replayBatch(in *decoder, b *entry) (stop bool, err error) {
	l, off := in.log, b.off
	damage := func(kind DamageKind, reason string) {
		l.Damage = append(l.Damage, &Damage{Kind: kind, Path: l.Path, Offset: off,
			Bytes: int64(b.size), Reason: reason})
	}
	if b.size < batchHeader {
		damage(ShortRecord, "log record too small for a write batch")
		return true, nil
	}
	if b.seq > ikey.MaxSeq {
		damage(SequenceTooLarge, "sequence "+strconv.FormatUint(b.seq, 10)+
			" is above the largest sequence")
		return true, nil
	}
	if e := b.bad; e != nil {
		if errors.Is(e, errs.ErrUnsupported) {
			p.refuse(l, off, e)
			return true, nil
		}
		damage(BadBatch, e.Reason)
		return true, nil
	}
	// A batch with exactly the expected sequence shows that earlier damage has taken no record.
	if b.seq == p.nextSeq {
		p.clearStop()
	}
	p.countLost(b.seq)
	if p.stopped {
		return true, nil
	}
	if p.afterLoss && b.seq != p.nextSeq {
		p.report.SkipsRecords = true
	}
	p.afterLoss = false
	// Note the first batch of this WAL whose sequence goes back.
	if b.count > 0 && b.seq < p.maxNextSeq && l.Repeat == nil {
		l.Repeat = &Repeat{Offset: off, Sequence: b.seq, After: p.maxNextSeq - 1}
	}
	count := uint64(b.count)
	for rec := range in.neededRecords {
		if rec.Inverted() {
			damage(InvertedRange, "range deletion that ends before it begins")
			count, stop = rec.Key.Seq-b.seq, true // only the records before it count
			break
		}
		if err := p.emit(rec); err != nil {
			return false, err
		}
		l.Emitted++
	}
	p.nextSeq = b.seq + count
	p.maxNextSeq = max(p.maxNextSeq, p.nextSeq)
	if count > 0 {
		if l.Records == 0 {
			l.FirstSeq = b.seq
		}
		l.LastSeq = max(l.LastSeq, p.nextSeq-1)
	}
	l.Batches++
	l.Records += count
	return stop, nil
}

// clearStop clears the stop flag: this batch continues the WAL that raised the flag without a gap.
func (p *replayer) clearStop() {
	if p.stopped {
		for _, l := range p.report.Logs {
			if l.fatalDamage() != nil {
				l.Cleared = true
			}
		}
	}
	p.stopped = false
}

// refuse reports a record that no version of TiKV writes, and ends the entire replay. RocksDB fails
// at such a record in every mode.
func (p *replayer) refuse(l *LogReport, off int64, err error) {
	p.halted = true
	p.addProblem(Unsupported, l.Number, l.Path, off, "%v", reasonOf(err))
	l.DroppedBytes = l.Size - off
}

// drain counts the readable records in the rest of a WAL that is not replayed. clean tells that
// only zeros were left.
func (p *replayer) drain(in *decoder) (clean bool, err error) {
	for clean = true; ; clean = false {
		e := in.next()
		var d *Damage
		switch err := e.err; {
		case err == io.EOF:
			return clean, nil
		case errors.As(err, &d):
			continue
		case errors.Is(err, errs.ErrUnsupported):
			return false, nil
		case err != nil:
			return false, err
		}
		if e.size >= batchHeader {
			in.log.DroppedBatches++
			in.log.DroppedRecords += uint64(e.count)
		}
	}
}
