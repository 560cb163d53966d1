package scan

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// NewestCommit returns the largest timestamp of all write records, rollback records included, and
// of all API V2 raw entries. It uses the properties of the SSTs and the write-ahead log. It reads
// an entire SST only if the properties cannot be trusted.
//
// If errs.Unreadable accepts the error, some SSTs cannot be read, and the timestamp is that of
// the others.
func (s *Store) NewestCommit() (mvcc.TS, error) {
	newest, err := s.newestIn(CFWrite, 0)
	if err != nil && !errs.Unreadable(err) {
		return newest, err
	}
	if s.Ident.APIVersion != raftstate.APIV2 {
		return newest, err
	}
	newest, rawErr := s.newestIn(CFDefault, newest)
	return newest, cmp.Or(err, rawErr)
}

// commitOf splits a key that carries a commit timestamp. In the default column family only the keys
// of API V2 raw entries do; ok is false for all others.
func commitOf(cfName string, key []byte) (prefix []byte, ts mvcc.TS, ok bool) {
	isRaw := len(key) >= 2 && key[1] == 'r' // after 'z' comes the mode prefix of API V2
	if cfName != CFWrite && !isRaw {
		return nil, 0, false
	}
	return mvcc.SplitKey(key)
}

// newestLogged caches the result of newestInLog. Records of the overlay count as part of the logs.
// So ts is valid only while their number, rocks.DB.Overlaid, still equals overlaid.
type newestLogged struct {
	overlaid uint64
	ts       mvcc.TS
}

// newestInLog returns the largest commit timestamp in the write-ahead logs of a column family. If
// each is not nil, newestInLog calls it for every key that carries one.
func (s *Store) newestInLog(cfName string, each func(prefix []byte, ts mvcc.TS)) (newest mvcc.TS,
	err error) {
	s.boundsMu.Lock()
	known, ok := s.newestLogged[cfName]
	s.boundsMu.Unlock()
	if ok && known.overlaid == s.DB.Overlaid() && each == nil {
		return known.ts, nil
	}
	it := s.DB.CF(cfName).Log().Iter()
	for ok := it.First(); ok; ok = it.Next() {
		prefix, ts, ok := commitOf(cfName, it.Key().User)
		if !ok {
			continue
		}
		newest = max(newest, ts)
		if each != nil {
			each(prefix, ts)
		}
	}
	if err := errors.Join(it.Err(), it.Close()); err != nil {
		return 0, err
	}
	s.boundsMu.Lock()
	defer s.boundsMu.Unlock()
	if s.newestLogged == nil {
		s.newestLogged = map[string]newestLogged{}
	}
	s.newestLogged[cfName] = newestLogged{s.DB.Overlaid(), newest}
	return newest, nil
}

// newestIn returns the larger of newest and the largest commit timestamp in a column family. SST
// properties cover all keys of an SST. In the default column family not all keys carry a commit
// timestamp, so there the properties can only show that an SST cannot raise newest.
func (s *Store) newestIn(cfName string, newest mvcc.TS) (mvcc.TS, error) {
	cf := s.DB.CF(cfName)
	inLog, err := s.newestInLog(cfName, nil)
	if err != nil {
		return 0, err
	}
	newest = max(newest, inLog)
	bounds, damage := s.TimeBounds(cfName)
	if bounds == nil {
		return 0, damage
	}
	files := cf.Files()
	ph := progress.Begin(s.FS, "looking for the newest commit").Items(len(files), "SSTs")
	defer ph.End()
	for _, f := range files {
		if err := ph.Did(1); err != nil {
			return 0, err
		}
		b := bounds.Of(f.Number)
		boundSuffices := cfName == CFWrite || b.Max <= newest
		if b.Trust && boundSuffices {
			newest = max(newest, b.Max)
			continue
		}
		err := eachCommitInSST(s.FS, cf, f, func(_ []byte, ts mvcc.TS) { newest = max(newest, ts) })
		if err != nil && !errs.Unreadable(err) {
			return 0, err
		}
		damage = cmp.Or(damage, err)
	}
	return newest, damage
}

// Newest bounds the newest commit of one region: it lies between Exact and max(Exact, AtMost).
// Exact is the newest commit that is known to be in the region. AtMost comes from SSTs whose newest
// timestamp may belong to other keys.
//
// For example, an SST within region 1 reaches up to 100, and an SST across regions 1 and 2 up to
// 120. Region 1 then has Exact 100 and AtMost 120.
type Newest struct{ Exact, AtMost mvcc.TS }

// AnyRegion is the key for the entire store. No region has this id.
const AnyRegion = 0

// NewestByRegion returns the newest commit of each region of finder, and of the entire store as
// NewestCommit does. It uses the write-ahead logs and the SST properties. If all keys of an SST
// lie in one region, the properties give the exact value. Otherwise they are an upper bound for
// each region of the SST.
func (s *Store) NewestByRegion(ctx context.Context, finder RegionFinder) (map[uint64]Newest,
	error) {
	out := map[uint64]Newest{}
	if err := s.addNewestOfRegions(ctx, finder, CFWrite, out); err != nil {
		return nil, err
	}
	if s.HasRawV2() {
		return out, s.addNewestOfRegions(ctx, finder, CFDefault, out)
	}
	return out, nil
}

// addNewestOfRegions raises the timestamps in out, by region id, to those of one column family.
func (s *Store) addNewestOfRegions(ctx context.Context, finder RegionFinder, cfName string,
	out map[uint64]Newest) error {
	cf := s.DB.CF(cfName)
	// note credits one commit to its region. Keys come in order, so the next key is usually in the
	// same region. run therefore collects the maximum, and finishRegion stores it in out.
	var run regionRun
	finishRegion := func() {
		if run.newest != 0 {
			raiseExact(out, run.id, run.newest)
		}
		run.newest = 0
	}
	note := func(prefix []byte, ts mvcc.TS) {
		if !finder.isIndexOf(run.spanIndex, prefix) {
			finishRegion()
			run.spanIndex = finder.indexOfAnyKey(prefix)
		}
		// The span is the last one that starts at or before the key. It may end before the key.
		if finder.holds(run.spanIndex, prefix) {
			run.id, run.newest = finder.spans[run.spanIndex].id, max(run.newest, ts)
		}
	}
	newest, err := s.newestInLog(cfName, note)
	if err != nil {
		return err
	}
	raiseExact(out, AnyRegion, newest)
	finishRegion()
	bounds, err := s.TimeBounds(cfName)
	if err != nil {
		return err
	}
	for _, f := range cf.Files() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// In the default column family the properties also cover rows that are not raw entries.
		// There they can only show that an SST cannot raise the newest commit.
		b := bounds.Of(f.Number)
		boundSuffices := cfName == CFWrite || b.Max <= out[AnyRegion].Exact
		if b.Trust && boundSuffices {
			finder.raiseRegionsOfSST(cfName, f, b.Max, out)
			continue
		}
		err := eachCommitInSST(s.FS, cf, f, func(prefix []byte, ts mvcc.TS) {
			raiseExact(out, AnyRegion, ts)
			note(prefix, ts)
		})
		finishRegion()
		if err != nil {
			return err
		}
	}
	return nil
}

// regionRun is the newest commit that a walk over keys has found in its current region.
type regionRun struct {
	spanIndex int // index in the spans of the finder
	// id and newest are the region, and its largest timestamp so far. newest is 0 until a key is
	// found.
	id     uint64
	newest mvcc.TS
}

// raiseRegionsOfSST raises the newest commit of all regions of an SST to hi, the largest timestamp
// in the properties of the SST.
func (at RegionFinder) raiseRegionsOfSST(cfName string, f rocks.LevelFile, hi mvcc.TS,
	out map[uint64]Newest) {
	if cfName == CFWrite {
		raiseExact(out, AnyRegion, hi)
	}
	first, hasFirst := at.Find(f.Smallest.User)
	last, hasLast := at.Find(f.Largest.User)
	inOneRegion := hasFirst && hasLast && first.ID == last.ID
	for _, id := range at.Touching(f.Smallest, f.Largest) {
		if cfName == CFWrite && inOneRegion && id == first.ID {
			raiseExact(out, id, hi)
		} else {
			raiseAtMost(out, id, hi)
		}
	}
}

// eachCommitInSST reads an entire SST and calls note for each key that carries a commit timestamp.
func eachCommitInSST(fs fsys.FS, cf *rocks.CF, f rocks.LevelFile,
	note func(prefix []byte, ts mvcc.TS)) error {
	t, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return err
	}
	it := t.NewIter()
	n := 0
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		if prefix, ts, ok := commitOf(cf.Meta.Name, it.Key().User); ok {
			note(prefix, ts)
		}
		n++
		if n%recordsPerStopCheck == 0 {
			err = progress.Stopped(fs)
		}
	}
	return errors.Join(err, it.Err(), it.Close(), done())
}

// raiseExact raises Exact of a region in out to ts.
func raiseExact(out map[uint64]Newest, region uint64, ts mvcc.TS) {
	n := out[region]
	n.Exact = max(n.Exact, ts)
	out[region] = n
}

// raiseAtMost raises AtMost of a region in out to ts.
func raiseAtMost(out map[uint64]Newest, region uint64, ts mvcc.TS) {
	n := out[region]
	n.AtMost = max(n.AtMost, ts)
	out[region] = n
}
