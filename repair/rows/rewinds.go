package rows

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// rewound tells whether a rewind has deleted the versions with a timestamp.
func rewound(rewinds []scan.Rewind, ts mvcc.TS) bool {
	return slices.ContainsFunc(rewinds, func(r scan.Rewind) bool {
		return r.T < ts && ts <= r.Until
	})
}

func lockRewound(rewinds []scan.Rewind, l mvcc.Lock) bool {
	return slices.ContainsFunc(rewinds, func(r scan.Rewind) bool { return l.StartTS <= r.Until })
}

// afterRewinds returns a write record that no rewind has deleted, as the rewinds have left it.
func afterRewinds(rewinds []scan.Rewind, ts mvcc.TS, value []byte) []byte {
	if w, err := mvcc.ParseWrite(value); err == nil && rewound(rewinds, w.GCFence) {
		if d, _ := mvcc.Rewind(ts, ts, value); d.Action == mvcc.ClearGCFence {
			return d.Value
		}
	}
	return value
}

// mostTraces is how many rewinds findRewinds tells apart. Each lookup tries all of them.
const mostTraces = 64

// findRewinds finds the rewinds of the store. One without a backup or a mark shows in the data: GC
// never deletes the newest Put of a row. So if the logs have such a Put, and the store lacks it or
// its value although no damage explains that, somebody has deleted it. All versions around it count
// as deleted, too, up to the nearest ones that the store has.
func (x *restoring) findRewinds() (err error) {
	if x.rewinds, err = scan.Rewinds(x.s.FS, x.s.Layout.Dir); err != nil || x.lost.Unflushed {
		return err
	}
	var kept, gone []mvcc.TS
	var seen []byte // the last row with a Put or a Delete
	err = eachNewest(x.logged.CF(scan.CFWrite), func(p *rocks.Pass) error {
		row, ts, _ := mvcc.SplitKey(p.User())
		w, bad := mvcc.ParseWrite(p.Value())
		if p.Kind() != ikey.KindPut || bad != nil || !(version{Write: w}).changesRow() ||
			rewound(x.rewinds, ts) {
			return nil
		}
		newest := !bytes.Equal(row, seen) && w.Type == mvcc.WritePut
		seen = append(seen[:0], row...)
		have, err := x.find(scan.CFWrite, p.User())
		switch {
		case have.there:
			kept = append(kept, ts)
		case have.deleted || err != nil:
		case !x.lost.has(scan.CFWrite, p.User()):
			if newest {
				gone = append(gone, ts)
			}
		case w.NeedsDefault():
			var state valueState
			if state, have, err = x.valueOf(row, w.StartTS); have.there {
				kept = append(kept, ts)
			} else if state == valueDeleted && newest {
				gone = append(gone, ts)
			}
		}
		return err
	})
	if err == nil && x.alone && len(gone) > 0 {
		return ErrMayBeRewound
	}
	x.rewinds = append(x.rewinds, traces(kept, gone)...)
	return err
}

// traces returns the times around deleted versions in which no version is kept. A rewind deletes
// all versions of its time. So it leaves one such time, and a dropped table leaves many short ones:
// of too many, the longest count.
func traces(kept, gone []mvcc.TS) (out []scan.Rewind) {
	slices.Sort(kept)
	slices.Sort(gone)
	for _, ts := range gone {
		i, found := slices.BinarySearch(kept, ts)
		if found || len(out) > 0 && ts <= out[len(out)-1].Until {
			continue
		}
		r := scan.Rewind{Until: mvcc.MaxTS}
		if i > 0 {
			r.T = kept[i-1]
		}
		if i < len(kept) {
			r.Until = kept[i] - 1
		}
		out = append(out, r)
	}
	slices.SortStableFunc(out, func(a, b scan.Rewind) int {
		return cmp.Compare(b.Until-b.T, a.Until-a.T)
	})
	return out[:min(len(out), mostTraces)]
}
