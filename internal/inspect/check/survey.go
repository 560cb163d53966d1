package check

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A "survey" is the pass over all rows that a repair makes. It runs the checks of Check, but prints
// no problems. Its results have two strengths. A "gap" is a record that is known to be unusable or
// missing. A "doubt" is a row that the pass cannot confirm, and that the repair must read again.
// The row of each gap is also a doubt.

// Survey is what one pass over the data of a store shows to a repair: the errors that Check would
// find in records with good checksums.
type Survey struct {
	// Good are the SSTs of which all blocks were read, and are good.
	Good map[uint64]bool
	// Mislabelled are SSTs whose properties do not fit their records.
	Mislabelled []uint64
	// Gaps are the records that do not decode, and the values that readers need and do not find.
	Gaps []rocks.Gap
	// Undecodable is set if Gaps has a record that does not decode.
	Undecodable bool
	// Unknown counts those of them whose type a newer TiKV may have.
	Unknown []replicastate.UnknownRecords
	// Disordered are versions whose timestamps contradict each other.
	Disordered []problem.Problem
	// StaleLocks is set if a key has a prewritten lock, although the same transaction has already
	// committed the key. Such rows are in Doubts.
	StaleLocks bool
	// Partial: the pass could not read everything.
	Partial bool
	// Doubts are the rows that need a second look, see scan.Store.Checked. They are all rows if the
	// pass could not begin.
	Doubts scan.RowSet
}

// Records makes a survey of an opened store: it reads the data column families once. It does not
// read the values in Titan's live blob files, unless scan.Options.Sums asks for the sums of the
// replicas. badBlobs has the numbers of the blob files that the caller knows to be damaged. Rows
// that point into them become doubts.
func Records(ctx context.Context, s *scan.Store, threads int, badBlobs map[uint64]bool) (*Survey,
	error) {
	c := newSurveyChecker(s, threads, badBlobs)
	// Skip the replicas that an earlier Check has found clean. With damaged blob files, skip none:
	// a repair needs all rows that point into these files.
	if len(badBlobs) == 0 {
		c.passed = s.Passed
	}
	size := s.SSTBytes(scan.CFWrite) + s.SSTBytes(scan.CFDefault) + s.SSTBytes(scan.CFLock)
	defer progress.Begin(s.FS, "reading all rows").Reads(size).End()
	good, err := c.runFirstPass(ctx)
	out := &Survey{Good: good}
	if err != nil || c.firstPass == nil {
		// The pass was interrupted, or could not read the regions or the form of the keys. All rows
		// are in doubt.
		out.Doubts.Add(nil, []byte{0xFF})
		return out, err
	}
	maps.Copy(out.Good, c.passed.GoodSSTs)
	c.keepSums()
	// The pass leaves out the regions with incomplete data, such as those that apply a snapshot.
	for _, r := range c.firstPass.absent {
		out.Doubts.Add(r.Bounds())
	}
	// Join the results of the shards, each of which has read one range of keys. A shard that has
	// failed has no results, so its entire range is in doubt.
	for _, w := range c.firstPass.shards {
		failed := w.retryReason != nil
		out.Gaps = append(out.Gaps, w.gaps...)
		out.Undecodable = out.Undecodable || w.undecodable
		out.Unknown = append(out.Unknown, w.unknown...)
		out.Partial = out.Partial || failed
		out.StaleLocks = out.StaleLocks || w.staleLocks
		out.Doubts.Join(&w.doubts)
		if failed {
			out.Doubts.Add(w.spans[0].Start, w.spans[len(w.spans)-1].End)
		}
		for _, p := range w.problems {
			if _, ok := p.(*problem.TimestampOrder); ok &&
				len(out.Disordered) < limits.Of(maxAlike) {
				out.Disordered = append(out.Disordered, p)
			}
		}
	}
	// The pass marks an SST as suspect without a reason. Check each suspect SST of the write column
	// family alone. It is mislabelled if that check adds a WrongProperties problem.
	write := s.DB.CF(scan.CFWrite)
	for _, f := range write.Files() {
		if !c.firstPass.reads.ssts[f.Number].suspect {
			continue
		}
		name := new(problem.WrongProperties).Name()
		before := c.countByName[name]
		if err := c.checkSST(ctx, s.DB, write, f); err != nil {
			return nil, err
		}
		if c.countByName[name] > before {
			out.Mislabelled = append(out.Mislabelled, f.Number)
		}
	}
	return out, nil
}

// newSurveyChecker returns a checker for an opened store, whose problems nobody prints.
func newSurveyChecker(s *scan.Store, threads int, badBlobs map[uint64]bool) *checker {
	c := newChecker("", CheckOptions{Threads: threads, Meter: new(scan.Meter)})
	c.store, c.survey, c.badBlobs = s, true, badBlobs
	c.regionFinder = sync.OnceValue(s.RegionFinder)
	return c
}

// noteDoubt notes that a repair must read the row of a key again, because the pass cannot confirm
// it.
func (w *shard) noteDoubt(key []byte) { w.doubts.Add(key, key) }

// noteGap notes an undecodable record or a missing value as a doubt, and in a survey also as a gap.
// After the first maxAlike gaps, each table gets only one more in each column family, which later
// keys widen.
//
// Outside the live regions, a missing value is no gap: TiKV may have been deleting the range. An
// undecodable record is a gap there, too, because a rewind reads it.
func (w *shard) noteGap(cf string, key []byte, why error) {
	w.noteDoubt(key)
	missingOutsideRegions := !w.span.live && errors.Is(why, errNoValue)
	if !w.checker.survey || missingOutsideRegions {
		return
	}
	key, w.undecodable = bytes.Clone(key), w.undecodable || !errors.Is(why, errNoValue)
	sameTable := func(g rocks.Gap) bool {
		return keyrange.TableOf(g.Last[1:]) == keyrange.TableOf(
			key[1:])
	}
	for i := len(w.gaps) - 1; i >= limits.Of(maxAlike) && sameTable(w.gaps[i]); i-- {
		if g := &w.gaps[i]; g.CF == cf {
			g.First, g.Last = scan.MinKey(g.First, key), scan.MaxKey(g.Last, key)
			return
		}
	}
	w.gaps = append(w.gaps, rocks.Gap{CF: cf, First: key, Last: key,
		Err: &errs.Error{Class: errs.ErrCorrupt, Reason: why.Error()}})
}

// noteUnknownType counts a record whose type a newer TiKV may have, by region.
func (w *shard) noteUnknownType(cf string, key []byte, letter byte) {
	if !w.checker.survey {
		return
	}
	one := replicastate.UnknownRecords{Region: w.checker.regionFinder().ID(key), CF: cf,
		Type:  letter,
		Count: 1}
	// The keys ascend, so the counts of this region are the last ones.
	for i := len(w.unknown) - 1; i >= 0 && w.unknown[i].Region == one.Region; i-- {
		if u := &w.unknown[i]; u.CF == cf && u.Type == letter {
			u.Count++
			return
		}
	}
	w.unknown = append(w.unknown, one)
}

// checkBlobIndex examines a pointer into a blob file, without reading the blob. It returns true if
// a survey may skip the blob: Titan's MANIFEST lists the file as live, or the key is in no live
// region.
//
// Normally an intact blob file proves that the value is usable. If it does not, checkBlobIndex
// notes the row as a doubt. That is so if the file is not live, is damaged, or may be the wrong
// one. It is also so for raw data whose values have a format of their own.
func (w *shard) checkBlobIndex(it *rocks.Stream) bool {
	s, live := w.store, false
	x, err := titan.ParseIndex(it.Value())
	if err == nil && s.Titan != nil {
		_, live = s.Titan.Manifest().Files[x.File]
	}
	// If Titan's MANIFEST was damaged (TitanMended), or files were found in other directories, an
	// intact file with this number may be the wrong one.
	mayBeOther := s.TitanMended != nil || len(s.Found.Files) > 0
	hasFormat := w.mode == scan.RawV1TTL || w.mode == scan.RawV2 // the value must also decode
	if !live || w.checker.badBlobs[x.File] || mayBeOther || hasFormat {
		w.noteDoubt(it.User())
	}
	return live || !w.span.live
}
