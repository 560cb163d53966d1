package compare

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A version is doubted if a replica has it, and the vote of the replicas would give it up. This
// file reads one raft log to see whether such a version is real. There are two cases, as in
// logged.go:
//  1. The majority lacks the version. An entry must commit it. No later entry may delete the row.
//  2. Only a replica that has stopped at laggingIndex has it. No later entry may delete the row.

// logScan looks for doubted versions in one raft log.
type logScan struct {
	doubted map[string]*doubtedVersion // by encoded key
	until   mvcc.TS                    // later versions do not count
	first   uint64                     // the index at which the scan begins
	// supportedFrom has the doubted versions that the entries so far support, by encoded key. The
	// value is the index from which the version counts. An entry that may delete the row takes it
	// out.
	supportedFrom map[string]uint64
}

// newScans prepares the scans of one replica's log. The versions of case 1 share a scan of all
// entries. Those of case 2 get one scan for each laggingIndex, of the entries after that index.
func (g *group) newScans(p *replica, until mvcc.TS) []*logScan {
	byIndex := map[uint64]*logScan{}
	for row, v := range g.doubted {
		s := byIndex[v.laggingIndex]
		if s == nil {
			after := cmp.Or(v.laggingIndex, p.Truncated)
			s = &logScan{doubted: map[string]*doubtedVersion{}, until: until, first: after + 1,
				supportedFrom: map[string]uint64{}}
			byIndex[v.laggingIndex] = s
		}
		s.doubted[row] = v
		// In case 2, no entry has to write the version. It counts until an entry deletes it.
		if v.laggingIndex != notFromLag {
			s.supportedFrom[row] = s.first
		}
	}
	return slices.Collect(maps.Values(byIndex))
}

// readLog calls add for the entries of a replica from first to last, or up to the first hole. It
// returns the index that it has reached.
func (p *replica) readLog(ctx context.Context, first, last uint64,
	add func(raftstate.Entry)) (reached uint64, err error) {
	reached = first - 1
	for from := first; from <= last && reached == from-1; from += entriesAtOnce {
		entries, err := p.store.Entries(ctx, cluster.LogRange{Region: p.Region.ID, First: from,
			Last: min(last, from+entriesAtOnce-1), Truncated: true})
		if err != nil {
			return reached, err
		}
		for _, e := range entries {
			if e.Index == reached+1 {
				reached++
				add(e)
			}
		}
	}
	return reached, nil
}

// add takes the next entry. An entry that does not decode, or that changes keys which it does not
// list, may have changed any row. So after it, no version that was found so far counts.
func (s *logScan) add(e raftstate.Entry) {
	cmd, err := raftstate.Decode(e)
	if err != nil || cmd.Effect().Has(raftstate.ChangesOtherKeys) {
		clear(s.supportedFrom)
		return
	}
	for _, q := range cmd.Requests {
		if q.CF == scan.CFWrite {
			s.addWrite(e.Index, q)
		}
	}
}

// addWrite takes a put or a delete in the write column family.
func (s *logScan) addWrite(index uint64, q raftstate.Request) {
	key, ts, ok := mvcc.SplitLogKey(q.Key)
	v := s.doubted[string(key)]
	if !ok || v == nil || ts < v.ts || ts > s.until {
		return
	}
	w, err := mvcc.ParseWrite(q.Value)
	switch {
	case q.Op != raftstate.OpPut || err != nil:
		// The entry may remove the version.
		delete(s.supportedFrom, string(key))
	case ts > v.ts && w.Type == mvcc.WriteDelete:
		// The entry deletes the row at a later time.
		delete(s.supportedFrom, string(key))
	case ts == v.ts && w.Type == v.write.Type && w.StartTS == v.write.StartTS &&
		bytes.Equal(w.ShortValue, v.write.ShortValue):
		// The entry commits exactly the doubted version.
		s.supportedFrom[string(key)] = index
	}
}
