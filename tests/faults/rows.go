package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// version is a committed Put or Delete of a row. The zero version means that the row has none.
type version struct {
	commit, start mvcc.TS
	deleted       bool
	value         string
	// broken: the record does not decode, or its value is missing. A reader gets an error.
	broken bool
}

// exists tells whether a reader who finds this version gets anything.
func (v version) exists() bool { return v.commit != 0 && !v.deleted }

// readsAs tells whether two versions are the same for a reader.
func (v version) readsAs(o version) bool { return v == o || !v.exists() && !o.exists() }

func (v version) String() string {
	switch {
	case v.commit == 0:
		return "nothing"
	case v.broken:
		return fmt.Sprintf("an unreadable version at %d", v.commit)
	case v.deleted:
		return fmt.Sprintf("a deletion at %d", v.commit)
	}
	return fmt.Sprintf("%.16q at %d", v.value, v.commit)
}

// rows has the versions of each row, newest first. The keys are encoded.
type rows map[string][]version

// rowsOf decodes the write records among some records.
func rowsOf(records map[slot]string) rows {
	out := rows{}
	for at, record := range records {
		if row, v, ok := versionAt(at, record, records); ok {
			out.add(row, v)
		}
	}
	// A gc_fence names the next version. If that is missing, TiKV reads no row from then on.
	for at, record := range records {
		key, _, stamped := mvcc.SplitLogKey([]byte(at.key))
		w, err := mvcc.PeekWrite([]byte(record))
		if at.cf == scan.CFWrite && stamped && err == nil && w.GCFence != 0 &&
			out.at(string(key), w.GCFence).commit != w.GCFence {
			out.add(string(key), version{commit: w.GCFence, deleted: true})
		}
	}
	return out
}

// versionAt decodes one record. It returns false unless that is a version. values has the long
// values.
func versionAt(at slot, record string, values map[slot]string) (row string, v version, ok bool) {
	key, commit, stamped := mvcc.SplitLogKey([]byte(at.key))
	if at.cf != scan.CFWrite || !stamped {
		return "", v, false
	}
	w, err := mvcc.ParseWrite([]byte(record))
	if err != nil {
		return string(key), version{commit: commit, broken: true}, true
	}
	v = version{commit: commit, start: w.StartTS, deleted: w.Type == mvcc.WriteDelete,
		value: string(w.ShortValue)}
	if w.NeedsDefault() {
		value, found := values[valueSlot(string(key), w.StartTS)]
		v.value, v.broken = value, !found
	}
	return string(key), v, w.Type == mvcc.WritePut || v.deleted
}

// isOrphan tells whether a place is that of a long value which belongs to no version of its row.
func (r rows) isOrphan(row string, at slot) bool {
	return at.cf == scan.CFDefault &&
		!slices.ContainsFunc(r[row], func(x version) bool { return valueSlot(row, x.start) == at })
}

func isRollback(at slot, record string) bool {
	w, err := mvcc.ParseWrite([]byte(record))
	return at.cf == scan.CFWrite && err == nil && w.Type == mvcc.WriteRollback
}

func valueSlot(row string, start mvcc.TS) slot {
	return slot{scan.CFDefault, string(mvcc.AppendTS([]byte(row), start))}
}

func writeSlot(row string, commit mvcc.TS) slot {
	return slot{scan.CFWrite, string(mvcc.AppendTS([]byte(row), commit))}
}

// add inserts a version. It does not change slices that a clone of r shares.
func (r rows) add(row string, v version) {
	i, _ := slices.BinarySearchFunc(r[row], v, func(a, b version) int {
		return cmp.Compare(b.commit, a.commit)
	})
	r[row] = slices.Insert(slices.Clip(r[row]), i, v)
}

// at returns the version that a reader at a time finds.
func (r rows) at(row string, t mvcc.TS) version {
	for _, v := range r[row] {
		if v.commit <= t {
			return v
		}
	}
	return version{}
}

// keysOf returns the rows that are in any of some sets, sorted.
func keysOf(sets ...rows) []string {
	var keys []string
	for _, r := range sets {
		keys = slices.AppendSeq(keys, maps.Keys(r))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// describeRow decodes an encoded key.
func describeRow(row string) mvcc.KeyInfo {
	user, _, _ := mvcc.DecodeBytes([]byte(row))
	return mvcc.DescribeUserKey(user)
}

// prewrite is the write of one transaction to one row.
type prewrite struct {
	row   string
	start mvcc.TS
}

// prewritesOf returns the locks among some records.
func prewritesOf(records map[slot]string) map[prewrite]bool {
	out := map[prewrite]bool{}
	for at, record := range records {
		if at.cf != scan.CFLock {
			continue
		}
		locks, _, _ := mvcc.ParseLocks([]byte(record))
		for _, l := range locks {
			out[prewrite{at.key, l.StartTS}] = true
		}
	}
	return out
}
