package salvage

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// addMissingPuts reads some log entries of a region, and adds the records that they leave behind to
// the view, if the view lacks them. A record that one entry puts and a later one deletes is not
// missing. The callback selects the requests of an entry that count.
//
// addMissingPuts skips unreadable entries. So it adds no lock: such an entry may have deleted it.
func addMissingPuts(s *scan.Store, r scan.Region, entries report.Indexes,
	requests func(raftstate.Entry) []raftstate.Request) (err error) {
	first, _, ok, err := s.Raft.Bounds(r.ID)
	if err != nil || !ok {
		return errs.IgnoreUnreadable(err)
	}
	families := []string{scan.CFDefault, scan.CFWrite}
	logged := s.DB.Scratch("replayed", families...)
	defer func() { err = cmp.Or(err, logged.Close()) }()
	replayed := logged.NewOverlay()
	err = raftlog.Readable(s.Raft, r.ID, max(entries.First, first), entries.Last+1, s.Met,
		func(e raftstate.Entry) (err error) {
			for _, q := range requests(e) {
				if err == nil && slices.Contains(families, q.CF) {
					err = replayRequest(replayed, q)
				}
			}
			return err
		})
	replayed.Close()
	for _, cf := range families {
		if err == nil {
			err = addAbsentRecords(s, r, logged.CF(cf))
		}
	}
	return err
}

// replayRequest writes a put or a deletion to an overlay. It ignores other requests.
func replayRequest(to *rocks.Overlay, q raftstate.Request) error {
	key := append([]byte{mvcc.DataPrefix}, q.Key...)
	switch q.Op {
	case raftstate.OpPut:
		return to.Add(q.CF, ikey.KindPut, key, q.Value)
	case raftstate.OpDelete:
		return to.Add(q.CF, ikey.KindDelete, key, nil)
	case raftstate.OpDeleteRange:
		lower, upper := scan.Bounds(keyrange.Span{Start: q.Key, End: q.EndKey})
		return to.Add(q.CF, ikey.KindRangeDelete, lower, upper)
	}
	return nil
}

// addAbsentRecords copies the records of a region from logged to the view, unless the view has
// their keys, or cannot read them.
func addAbsentRecords(s *scan.Store, r scan.Region, logged *rocks.CF) error {
	lower, upper := r.Bounds()
	records, err := logged.NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	cf, ov := logged.Meta.Name, s.DB.NewOverlay()
	defer ov.Close()
	for ok := records.First(); ok && err == nil; ok = records.Next() {
		_, _, there, readErr := s.DB.CF(cf).Get(records.User())
		err = errs.IgnoreUnreadable(readErr)
		if readErr == nil && !there {
			err = ov.Add(cf, ikey.KindPut, records.User(), records.Value())
		}
	}
	return cmp.Or(err, records.Close())
}
