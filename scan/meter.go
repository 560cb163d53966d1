package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Meter is the progress of a pass, in bytes of files.
type Meter = progress.Meter

// Track converts a position in key order into the number of bytes already read. A nil Track does
// nothing.
type Track struct {
	m      *Meter
	ends   []fileEnd // by largest key
	unread int64     // bytes still to read
}

type fileEnd struct {
	largest []byte
	size    int64
}

// NewTrack returns a Track for the SSTs of [lower, upper) and adds their size to m.Total.
func NewTrack(cf *rocks.CF, lower, upper []byte, m *Meter) *Track {
	t := &Track{m: m}
	for _, f := range cf.Files() {
		if bytes.Compare(f.Largest.User, lower) < 0 || bytes.Compare(f.Smallest.User, upper) >= 0 {
			continue
		}
		t.ends = append(t.ends, fileEnd{f.Largest.User, int64(f.Size)})
		t.unread += int64(f.Size)
	}
	slices.SortFunc(t.ends, func(a, b fileEnd) int { return bytes.Compare(a.largest, b.largest) })
	m.Total.Add(t.unread)
	return t
}

// At reports that the pass has read everything below key.
func (t *Track) At(key []byte) {
	if t == nil {
		return
	}
	for len(t.ends) > 0 && bytes.Compare(t.ends[0].largest, key) < 0 {
		t.m.Done.Add(t.ends[0].size)
		t.unread -= t.ends[0].size
		t.ends = t.ends[1:]
	}
}

// End reports that the pass is complete.
func (t *Track) End() {
	if t == nil {
		return
	}
	t.m.Done.Add(t.unread)
	t.unread, t.ends = 0, nil
}
