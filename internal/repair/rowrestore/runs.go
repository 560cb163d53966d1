package rowrestore

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// One bad block takes a few of the versions of a hot row, and a plan should not carry all the
// others. So the kept replica also sends a checksum of each run of these versions, and the other
// replicas leave out the runs that they have in the same form.
//
// The join needs no notice of that. It would add none of these versions, and finds them in the own
// row if it searches all replicas. Only lacksWithAllOlder asks one replica, and is false for each
// version after that replica's oldest Put or Delete. So that record is always sent.

// versionsPerRun is the length of a run.
const versionsPerRun = 256

// appendRuns appends the checksums of the needed versions of a row, if these fill several runs.
func (x *row) appendRuns(out []report.RunSum, resolved mvcc.TS) []report.RunSum {
	needed, length := x.neededWrites(resolved), limits.Of(versionsPerRun)
	if len(needed) <= length {
		return out
	}
	for run := range slices.Chunk(needed, length) {
		out = append(out, report.RunSum{Key: x.key, Newest: run[0].ts, Oldest: run[len(run)-1].ts,
			Sum: sumOfRun(run)})
	}
	return out
}

func sumOfRun(run []version) replicastate.Fingerprint {
	parts := make([][]byte, 0, 2*len(run))
	for _, v := range run {
		parts = append(parts, mvcc.AppendTS(nil, v.ts), v.raw)
	}
	return replicastate.FingerprintOf(parts...)
}

// writesToSend returns the needed versions of a row, without those that the kept replica has. runs
// are the checksums of that replica, as appendRuns has made them for all its rows.
func (x *row) writesToSend(resolved mvcc.TS, runs []report.RunSum) (out []version) {
	rest := x.neededWrites(resolved)
	oldest, hasChange := oldestChange(rest)
	first, _ := slices.BinarySearchFunc(runs, x.key,
		func(r report.RunSum, key []byte) int { return bytes.Compare(r.Key, key) })
	for _, r := range runs[first:] {
		if !bytes.Equal(r.Key, x.key) || !hasChange || r.Oldest <= oldest {
			break
		}
		from := sort.Search(len(rest), func(i int) bool { return rest[i].ts <= r.Newest })
		to := sort.Search(len(rest), func(i int) bool { return rest[i].ts < r.Oldest })
		if from < to && sumOfRun(rest[from:to]) == r.Sum {
			out, rest = append(out, rest[:from]...), rest[to:]
		}
	}
	return append(out, rest...)
}

// oldestChange returns the timestamp of the last Put or Delete in a list.
func oldestChange(writes []version) (mvcc.TS, bool) {
	for _, v := range slices.Backward(writes) {
		if v.changesRow() {
			return v.ts, true
		}
	}
	return 0, false
}
