package faults

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// serving returns the replicas of the leaders that have the keys, in their order.
func (w *world) serving() ([]*replica, error) {
	var all, out []*replica
	for id, n := range w.leaders {
		if n != nil && n.replicas[id] != nil {
			all = append(all, n.replicas[id])
		}
	}
	slices.SortFunc(all, func(a, b *replica) int {
		return cmp.Or(cmp.Compare(b.Epoch.Version, a.Epoch.Version), cmp.Compare(a.ID, b.ID))
	})
	for _, r := range all { // PD refuses a region if a newer one has keys of it
		if !slices.ContainsFunc(out, r.overlaps) {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *replica) int { return bytes.Compare(a.StartKey, b.StartKey) })
	var end []byte
	for _, r := range out {
		if !bytes.Equal(r.StartKey, end) {
			break
		}
		if end = r.EndKey; len(end) == 0 {
			return out, nil
		}
	}
	return nil, fmt.Errorf("no leader serves the keys from %X on", end)
}

func (r *replica) overlaps(o *replica) bool {
	before := func(start, end []byte) bool { return len(end) == 0 || bytes.Compare(start, end) < 0 }
	return before(r.StartKey, o.EndKey) && before(o.StartKey, r.EndKey)
}

// served returns the records of the leaders. It fails if a replica that has caught up differs from
// its leader. The other replicas get a snapshot.
func (w *world) served() (map[slot]string, error) { return w.servedIf(differing) }

var errRecordsDiffer = errors.New("records differ")

// servedIf is served with another rule for the places at which two replicas differ.
func (w *world) servedIf(differ func(a, b map[slot]string) []slot) (map[slot]string, error) {
	regions, err := w.serving()
	if err != nil {
		return nil, err
	}
	all := map[slot]string{}
	for _, r := range regions {
		leader := w.leaders[r.ID]
		rows := leader.recordsIn(r.Region)
		maps.Copy(all, rows)
		for _, n := range w.nodes {
			o := n.replicas[r.ID]
			if o == nil || !w.follows(n, o) || n != leader && o.applied < r.applied {
				continue
			}
			if !o.Region.Equal(r.Region) || o.applied > r.applied {
				return nil, fmt.Errorf("store %d has %+v, its leader on store %d has %+v", n.id, *o,
					leader.id, *r)
			}
			if d := differ(rows, n.recordsIn(r.Region)); len(d) > 0 {
				return nil, fmt.Errorf("region %d on stores %d and %d: %d %w: %v",
					r.ID, leader.id, n.id, len(d), errRecordsDiffer, d[0])
			}
			for _, other := range n.replicas {
				if other != o && other.overlaps(o) {
					return nil, fmt.Errorf("regions %d and %d overlap on store %d", o.ID, other.ID,
						n.id)
				}
			}
		}
	}
	return all, nil
}

func (n *node) recordsIn(r raftstate.Region) map[slot]string {
	out := map[slot]string{}
	for at, value := range n.records {
		if at.in(r) {
			out[at] = value
		}
	}
	return out
}

// differing returns the places at which two sets of records differ, sorted.
func differing(a, b map[slot]string) (out []slot) {
	for at, x := range a {
		if y, ok := b[at]; !ok || x != y {
			out = append(out, at)
		}
	}
	for at := range b {
		if _, ok := a[at]; !ok {
			out = append(out, at)
		}
	}
	slices.SortFunc(out, func(a, b slot) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.cf, b.cf))
	})
	return out
}

// truth is what the undamaged cluster serves.
type truth struct {
	records map[slot]string
	// proposed has the writes of the entries that no majority has. A repair may keep or drop them.
	proposed map[write]bool
}

// write is the state of a slot.
type write struct {
	slot
	value   string
	present bool
}

func (w *world) truth() (*truth, error) {
	records, err := w.served()
	t := &truth{records, map[write]bool{}}
	for _, n := range w.nodes {
		for id, l := range n.logs {
			for i, e := range l.entries {
				if leader := w.leaders[id]; leader == nil || i <= leader.log(id).last {
					continue
				}
				cmd, _ := raftstate.Decode(e)
				for _, q := range cmd.Requests {
					t.proposed[write{slot{q.CF, string(q.Key)}, string(q.Value),
						q.Op == raftstate.OpPut}] = true
					ingested := map[slot]string{}
					if q.Op == raftstate.OpIngest {
						err = cmp.Or(err, n.ingest(q.SST, ingested))
					}
					for at, value := range ingested {
						t.proposed[write{at, value, true}] = true
					}
				}
			}
		}
	}
	return t, err
}
