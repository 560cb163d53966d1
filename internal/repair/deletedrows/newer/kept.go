package newer

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Kept describes the undo files of one store.
type Kept struct {
	// Info is that of the store before the rewind, after it had applied all log entries.
	Info *cluster.Info
	// AppliedSeq is the last sequence number before these entries.
	AppliedSeq uint64
	// NoteOf returns the note of a row, by its database key without a timestamp.
	NoteOf func(row []byte) (Note, error)
	// LacksPrevious is for the large rewinds of releases up to 0.11.0, and for bare undo files.
	// Their previous versions may be missing, except in Complete. These were then in the SSTs of
	// Unkept. Each list of SSTs is sorted.
	LacksPrevious bool
	Complete      []cluster.Span
	Unkept        [][]UnkeptSST
}

// UnkeptSST is an SST that the rewind has left in the store. It has no version after Newest.
type UnkeptSST struct {
	cluster.Span
	Newest mvcc.TS
}

// A Note says why the undo files have no previous version of a row. Most rows have none.
type Note string

// The notes. Undo files store them.
const (
	AbsentAtT      Note = "absent" // the row had no value at T; needs LacksPrevious
	HiddenByDamage Note = "hidden" // damage has hidden its version at T
)

// AttachKept makes an opened excerpt answer cluster.Open, with Options.Applied, and List.
func AttachKept(to *rpc.Local, s *scan.Store, k *Kept) {
	cluster.AttachDescribed(to, s, k.Info, k.AppliedSeq)
	to.Attach(k)
	// Only the count of the deleted commits needs this answer.
	to.Attach(ExistedAt(func(mvcc.TS, []byte) (bool, bool) { return false, true }))
}

// The commit_ts of two deletions that stand for a previous version which the undo files do not
// have. List.Each sends them after any true one, and the certain one first.
const (
	placeholder  mvcc.TS = 0
	provenAbsent mvcc.TS = 1
)

func isPlaceholder(r *cluster.Row) bool { return r.Deleted && r.CommitTS == placeholder }

var errHidden = errs.Corruptf("", 0, "damage has hidden the previous version")

// correctPrevious replaces the previous version that the undo files have of a row, unless that is
// proven to be the true one. found is the zero Row if they have none.
func (k *Kept) correctPrevious(row *newerRow, found *cluster.Row) error {
	note, err := k.NoteOf(row.key)
	switch isAbsent := note == AbsentAtT; {
	case note == HiddenByDamage:
		*found = cluster.Row{Key: row.user, Err: errHidden}
	case !k.LacksPrevious || keyrange.HasKey(k.Complete, row.key):
	case !isAbsent && (found.Err != nil || k.mayLack(row.key, found.CommitTS)):
		*found = cluster.Row{Key: row.user, Deleted: true, CommitTS: placeholder}
	case isAbsent || found.Key == nil:
		*found = cluster.Row{Key: row.user, Deleted: true, CommitTS: provenAbsent}
	}
	return err
}

// mayLack tells whether an SST that is not among the undo files may have a version of a row that is
// newer than a time.
func (k *Kept) mayLack(row []byte, after mvcc.TS) bool {
	for _, run := range k.Unkept {
		for _, f := range keyrange.From(run, row) {
			if bytes.Compare(f.Start, row) > 0 && !bytes.HasPrefix(f.Start, row) {
				break
			}
			if f.Newest > after {
				return true
			}
		}
	}
	return false
}

// SpansWhereSufficient returns the keys for which no other store of the cluster has a version that
// m is missing.
func SpansWhereSufficient(c *cluster.Cluster, m *cluster.Member) (spans []cluster.Span) {
	for _, r := range c.Ranges() {
		i := slices.IndexFunc(r.Holders, func(p cluster.StoreReplica) bool { return p.On == m })
		if len(r.Holders) == 0 || i >= 0 && hasAllOf(r.Holders[i], r.Holders) {
			spans = keyrange.Append(spans, r.Span)
		}
	}
	return spans
}

// hasAllOf tells whether p is intact, and has applied all that some replicas of its keys have.
func hasAllOf(p cluster.StoreReplica, others []cluster.StoreReplica) bool {
	return p.Gaps == "" && p.Stopped == "" && !p.HasUnknownRows() &&
		!slices.ContainsFunc(others, func(o cluster.StoreReplica) bool {
			if o.Region.ID == p.Region.ID {
				return o.Index > p.Index
			}
			return o.Region.ID == 0 || o.Region.Epoch.Version >= p.Region.Epoch.Version
		})
}
