package logrestore

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The raft logs can restore a record only for a while: a rewind deletes them, and so does a running
// TiKV. So a repair that skips the search for damage must still read the records that they have.

// Verify looks up in the database each record that the logs could restore. If one is damaged, or
// lacks its value, errs.Unreadable is true for the error. A store that skips damage only notes it.
//
// doubted are the regions in which a record is absent, or differs from its log entry. That can be a
// fault, or the work of GC in a dropped table. Only the other replicas can tell.
//
// Readers need no version that is hidden at safePoint, which is mvcc.MaxTS if it is unknown. sweep
// has to serve the readers, as raftlog.Sweep does.
func (l *Logs) Verify(safePoint mvcc.TS, sweep func([]raftlog.Lane) error) (doubted []uint64,
	err error) {
	s := l.Store
	h, err := l.history()
	if err != nil {
		return nil, err
	}
	times, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return nil, err
	}
	var ids []uint64
	for id, runs := range h.Runs {
		// Refill uses only the last log of a region, and a deleted one only after a merge.
		if !runs[len(runs)-1].Ended || len(h.Targets[id]) > 0 {
			ids = append(ids, id)
		}
	}
	// The logs of neighbours share a batch, because their recent records share blocks.
	startOf := func(id uint64) []byte {
		r, _ := s.Region(id)
		return r.State.Region.StartKey
	}
	slices.SortFunc(ids, func(a, b uint64) int {
		return cmp.Or(bytes.Compare(startOf(a), startOf(b)), cmp.Compare(a, b))
	})
	finder := s.RegionFinder()
	var verifiers []*verifier
	var lanes []raftlog.Lane
	for group := range slices.Chunk(ids, len(ids)/mostBatches+1) {
		v := &verifier{store: s, finder: finder, times: times, safePoint: safePoint,
			values: map[string]uint32{}, raw: map[string][][]byte{}, doubted: map[uint64]bool{},
			absent: map[string]mvcc.TS{}}
		var lane raftlog.Lane
		for _, id := range group {
			runs := h.Runs[id]
			lane = append(lane, v.newReader(id, &runs[len(runs)-1]))
		}
		verifiers, lanes = append(verifiers, v), append(lanes, lane)
	}
	if err := sweep(lanes); err != nil {
		return nil, err
	}
	err = s.InOrder(len(verifiers), func(i int, then fsys.Then) error {
		for _, r := range lanes[i] {
			if r.Err != nil {
				return r.Err
			}
		}
		v := verifiers[i]
		err := v.verifyBatch()
		v.doubtAbsent()
		then.Do(func() { doubted = slices.AppendSeq(doubted, maps.Keys(v.doubted)) })
		return err
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(doubted)
	return slices.Compact(doubted), verifyLocks(s, finder)
}

// verifier verifies the records of some logs. It gathers them in batches, so that it can look them
// up in the order of their keys.
type verifier struct {
	store     *scan.Store
	finder    scan.RegionFinder
	times     *scan.TimeBounds // of the write column family
	safePoint mvcc.TS
	doubted   map[uint64]bool
	// absent has the commit_ts of a version or value that the database lacks, by its row. That is a
	// doubt, unless a later batch has a version that hides it, so that GC may have taken it.
	absent map[string]mvcc.TS

	// The batch. values has the checksums of long values, and raw the keys of RawKV by their column
	// family. size is the number of all its records.
	versions []loggedVersion
	values   map[string]uint32
	raw      map[string][][]byte
	size     int
}

// All batches grow side by side. Each takes up to 2 MB.
const (
	mostBatches  = 16
	batchRecords = 1 << 14
)

// loggedVersion is a Put or a Delete of the write column family.
type loggedVersion struct {
	key     []byte
	content versionContent
	// isHidden: the batch has a newer version of the row at or before the safe point. isFound: the
	// database has this version.
	isHidden, isFound bool
}

// versionContent has the fields of a write record that TiKV never rewrites.
type versionContent struct {
	kind     byte
	start    mvcc.TS
	shortSum uint32
}

func contentOf(w mvcc.Write) versionContent {
	return versionContent{w.Type, w.StartTS, crc32.ChecksumIEEE(w.ShortValue)}
}

// newReader adds the applied entries of a run to the batch, and verifies each full batch.
func (v *verifier) newReader(region uint64, run *raftlog.Run) *raftlog.Reader {
	last := run.Last
	if r, ok := v.store.Region(region); ok && r.Live() && r.Apply != nil {
		last = min(last, r.Apply.AppliedIndex)
	}
	return &raftlog.Reader{Region: region, Run: run, From: run.First, To: raftlog.After(last),
		SkipsDamage: true, Visit: func(e raftstate.Entry) error {
			if cmd, err := raftstate.Decode(e); err == nil {
				v.add(cmd.Requests)
			}
			if v.size < limits.Of(batchRecords) {
				return nil
			}
			return v.verifyBatch()
		}}
}

// add adds the records of one command to the batch. Restorer.Add tells RawKV by the same rule.
func (v *verifier) add(requests []raftstate.Request) {
	isRaw := !slices.ContainsFunc(requests,
		func(q raftstate.Request) bool { return q.CF != scan.CFDefault })
	for _, q := range requests {
		if q.Op != raftstate.OpPut && q.Op != raftstate.OpDelete ||
			q.CF != scan.CFDefault && q.CF != scan.CFWrite {
			continue
		}
		key := append([]byte{mvcc.DataPrefix}, q.Key...)
		if r, ok := v.finder.Find(key); !ok || r.State.State == raftstate.Applying {
			continue
		}
		v.size++
		switch _, _, isStamped := mvcc.SplitKey(key); {
		case isRaw || !isStamped:
			v.raw[q.CF] = append(v.raw[q.CF], key)
		case q.Op == raftstate.OpDelete:
		case q.CF == scan.CFDefault:
			v.values[string(key)] = crc32.ChecksumIEEE(q.Value)
		default:
			if w, _ := mvcc.ParseWrite(q.Value); w.Type == mvcc.WritePut ||
				w.Type == mvcc.WriteDelete {
				v.versions = append(v.versions, loggedVersion{key: key, content: contentOf(w)})
			}
		}
	}
}

// verifyBatch looks the records of the batch up, and empties it.
func (v *verifier) verifyBatch() error {
	for cf, keys := range v.raw {
		slices.SortFunc(keys, bytes.Compare)
		err := lookUp(v.store, cf, keys, nil, func(int, []byte) error { return nil })
		if err != nil {
			return err
		}
	}
	long, err := v.verifyVersions(v.listNeeded())
	if err == nil {
		err = v.verifyValues(long)
	}
	v.versions, v.size = v.versions[:0], 0
	clear(v.values)
	clear(v.raw)
	return err
}

// listNeeded returns the versions of the batch that a reader may need, sorted.
func (v *verifier) listNeeded() (needed []*loggedVersion) {
	slices.SortFunc(v.versions, func(a, b loggedVersion) int { return bytes.Compare(a.key, b.key) })
	var newerRow []byte
	var newer mvcc.TS
	for i := range v.versions {
		x := &v.versions[i]
		row, commit, _ := mvcc.SplitKey(x.key)
		if older, ok := v.absent[string(row)]; ok && older < commit && commit <= v.safePoint {
			delete(v.absent, string(row))
		}
		isReplaced := bytes.Equal(row, newerRow)
		x.isHidden = isReplaced && newer <= v.safePoint
		isRepeated := isReplaced && newer == commit
		if !isRepeated && (!x.isHidden || v.safePoint == mvcc.MaxTS) {
			needed = append(needed, x)
		}
		newerRow, newer = row, commit
	}
	return needed
}

// longValue is the key of a value that a stored version needs.
type longValue struct {
	key []byte
	of  *loggedVersion
}

// verifyVersions looks versions up, and returns the long values of those that it finds.
func (v *verifier) verifyVersions(all []*loggedVersion) (long []longValue, _ error) {
	keys := make([][]byte, len(all))
	for i, x := range all {
		keys[i] = x.key
	}
	err := lookUp(v.store, scan.CFWrite, keys, v.times, func(i int, record []byte) error {
		x := all[i]
		w, err := mvcc.ParseWrite(record)
		if err != nil {
			return errs.Corruptf(v.store.Layout.KVDir, 0, "write record %X: %v", x.key, err)
		}
		x.isFound = true
		if contentOf(w) != x.content {
			v.doubt(x.key)
		}
		if row, _, _ := mvcc.SplitKey(x.key); w.NeedsDefault() {
			long = append(long, longValue{mvcc.AppendTS(bytes.Clone(row), w.StartTS), x})
		}
		return nil
	})
	probe := v.store.NewRowProbe(mvcc.MaxTS)
	defer probe.Close()
	atSafePoint := v.store.NewRowProbe(v.safePoint)
	defer atSafePoint.Close()
	for _, x := range all {
		if x.isFound || x.isHidden || err != nil {
			continue
		}
		if row, commit, _ := mvcc.SplitKey(x.key); x.content.kind == mvcc.WriteDelete &&
			commit <= v.safePoint {
			// GC takes a Delete only after all older versions.
			var found mvcc.TS
			if found, _, err = atSafePoint.Find(row); found == 0 || found > commit || err != nil {
				continue
			}
		}
		v.noteAbsent(x.key)
		long, err = appendNewestValue(long, probe, x.key)
	}
	return long, err
}

// appendNewestValue adds the long value that readers get instead of a missing version. The logs may
// have that value, although the missing version would have hidden it.
func appendNewestValue(long []longValue, probe *scan.RowProbe, key []byte) ([]longValue, error) {
	row, _, _ := mvcc.SplitKey(key)
	commit, record, err := probe.Find(row)
	if w, _ := mvcc.ParseWrite(record); err == nil && record != nil && w.NeedsDefault() {
		newest := &loggedVersion{key: mvcc.AppendTS(bytes.Clone(row), commit)}
		long = append(long, longValue{mvcc.AppendTS(bytes.Clone(row), w.StartTS), newest})
	}
	return long, err
}

// verifyValues fails if the newest version of a row lacks its value. That of an older one is only a
// doubt, because GC deletes a value before its version.
func (v *verifier) verifyValues(all []longValue) error {
	slices.SortFunc(all, func(a, b longValue) int { return bytes.Compare(a.key, b.key) })
	keys, isFound := make([][]byte, len(all)), make([]bool, len(all))
	for i, x := range all {
		keys[i] = x.key
	}
	if err := lookUp(v.store, scan.CFDefault, keys, nil, func(i int, value []byte) error {
		isFound[i] = true
		if sum, ok := v.values[string(keys[i])]; ok && sum != crc32.ChecksumIEEE(value) {
			v.doubt(keys[i])
		}
		return nil
	}); err != nil {
		return err
	}
	probe := v.store.NewRowProbe(mvcc.MaxTS)
	defer probe.Close()
	for i, x := range all {
		if isFound[i] || x.of.isHidden {
			continue
		}
		v.noteAbsent(x.of.key)
		row, commit, _ := mvcc.SplitKey(x.of.key)
		if newest, _, err := probe.Find(row); err != nil || newest == commit {
			return cmp.Or[error](err,
				errs.Corruptf(v.store.Layout.KVDir, 0, "the value %X is missing", x.key))
		}
	}
	return nil
}

// noteAbsent notes a version that the database lacks, or whose value it lacks.
func (v *verifier) noteAbsent(key []byte) {
	if len(v.absent) >= batchRecords {
		v.doubtAbsent()
	}
	row, commit, _ := mvcc.SplitKey(key)
	v.absent[string(row)] = max(v.absent[string(row)], commit)
}

func (v *verifier) doubtAbsent() {
	for row, commit := range v.absent {
		v.doubt(mvcc.AppendTS([]byte(row), commit))
	}
	clear(v.absent)
}

func (v *verifier) doubt(key []byte) { v.doubted[v.finder.ID(key)] = true }

// verifyLocks fails if a lock lacks its value.
func verifyLocks(s *scan.Store, finder scan.RegionFinder) error {
	locks, err := s.DB.CF(scan.CFLock).NewStream([]byte{mvcc.DataPrefix}, nil, nil)
	if err != nil {
		return err
	}
	var keys [][]byte
	verify := func() error {
		missing := len(keys)
		err := lookUp(s, scan.CFDefault, keys, nil, func(int, []byte) error {
			missing--
			return nil
		})
		keys = keys[:0]
		if err == nil && missing > 0 {
			return errs.Corruptf(s.Layout.KVDir, 0, "the value of a lock is missing")
		}
		return err
	}
	for ok := locks.First(); ok && err == nil; ok = locks.Next() {
		if r, ok := finder.Find(locks.User()); !ok || r.State.State == raftstate.Applying {
			continue
		}
		// RawKV can write to this column family, too. The report judges such records.
		holders, _, _ := mvcc.ParseLocks(locks.Value())
		if len(holders) == 1 && holders[0].NeedsDefault() {
			keys = append(keys, mvcc.AppendTS(bytes.Clone(locks.User()), holders[0].StartTS))
		}
		if len(keys) >= batchRecords {
			err = verify()
		}
	}
	if err := cmp.Or(err, locks.Close()); err != nil {
		return err
	}
	return verify()
}
