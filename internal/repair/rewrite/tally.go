package rewrite

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Tally counts the data that a rewind deletes and keeps, for a set of keys. It is plain data, and
// the tallies of different keys add up.
type Tally struct {
	VersionsRemoved int64
	RowsChanged     int64   // user keys with a removed Put or Delete
	BytesRemoved    int64   // keys and values of the removed write records
	RawRemoved      int64   // API V2 raw entries
	RowsNow         int64   // rows that a reader finds today
	RowsAtT         int64   // rows that a reader finds at T, without LocksCommitted
	IndexNow        int64   // the index entries among RowsNow, without those of an estimate
	IndexAtT        int64   // the same for RowsLeft
	Estimated       bool    // RowsNow and RowsAtT include an estimate
	Below           bool    // some row has a version at or below T
	Oldest, Newest  mvcc.TS // of the removed versions; 0 without any
	LocksCommitted  int64
	LocksRemoved    int64
	RowsOfLocks     int64 // rows that LocksCommitted add, minus those that they delete
	Tables          map[string]*TableTally
	Histogram       Histogram
	// Raw is the share of API V2's raw entries in all these numbers; nil: there is none.
	Raw *Tally `json:",omitempty"`
}

// TableTally counts the versions that a rewind deletes in one table, or in another part of the key
// space.
type TableTally struct {
	Name     string `json:"name"`
	ID       int64  `json:"table_id,omitempty"` // 0: no table, or one in a keyspace
	Versions int64  `json:"versions"`
	Rows     int64  `json:"rows"`
	Bytes    int64  `json:"bytes"`
	// Owner and PartitionOf are those of a loss.Naming. Package repair sets them.
	Owner       loss.Owner `json:"owner,omitempty"`
	PartitionOf string     `json:"partition_of,omitempty"`
	// IndexEntries is the part of Rows that is in indexes.
	IndexEntries int64 `json:"index_entries,omitempty"`
	// IndexVersions is the part of Versions that is in indexes.
	IndexVersions int64 `json:"index_versions,omitempty"`
}

// Add adds the numbers of o.
func (l *TableTally) Add(o *TableTally) {
	l.Versions += o.Versions
	l.Rows += o.Rows
	l.Bytes += o.Bytes
	l.IndexEntries += o.IndexEntries
	l.IndexVersions += o.IndexVersions
}

// TableRows is Rows without the index entries.
func (l *TableTally) TableRows() int64 { return l.Rows - l.IndexEntries }

// RowVersions is Versions without those of index entries.
func (l *TableTally) RowVersions() int64 { return l.Versions - l.IndexVersions }

// Add adds the numbers of o.
func (t *Tally) Add(o *Tally) {
	t.VersionsRemoved += o.VersionsRemoved
	t.RowsChanged += o.RowsChanged
	t.BytesRemoved += o.BytesRemoved
	t.RawRemoved += o.RawRemoved
	t.RowsNow += o.RowsNow
	t.RowsAtT += o.RowsAtT
	t.IndexNow += o.IndexNow
	t.IndexAtT += o.IndexAtT
	t.LocksCommitted += o.LocksCommitted
	t.LocksRemoved += o.LocksRemoved
	t.RowsOfLocks += o.RowsOfLocks
	t.Estimated = t.Estimated || o.Estimated
	t.Below = t.Below || o.Below
	if o.Oldest != 0 && (t.Oldest == 0 || o.Oldest < t.Oldest) {
		t.Oldest = o.Oldest
	}
	t.Newest = max(t.Newest, o.Newest)
	for _, from := range o.Tables {
		t.table(from.Name, from.ID).Add(from)
	}
	t.Histogram.merge(o.Histogram)
	if o.Raw != nil {
		t.Raw = cmp.Or(t.Raw, new(Tally))
		t.Raw.Add(o.Raw)
	}
}

// AddRemoved counts versions of one table that have the commit_ts ts.
func (t *Tally) AddRemoved(ts mvcc.TS, l *TableTally) {
	t.VersionsRemoved += l.Versions
	t.RowsChanged += l.Rows
	t.BytesRemoved += l.Bytes
	t.Oldest, t.Newest = min(cmp.Or(t.Oldest, ts), ts), max(t.Newest, ts)
	t.table(l.Name, l.ID).Add(l)
	t.Histogram.add(ts, l.Versions)
}

// RowsLeft counts the rows that a reader finds after the rewind.
func (t *Tally) RowsLeft() int64 { return t.RowsAtT + t.RowsOfLocks }

func (t *Tally) table(name string, id int64) *TableTally {
	if t.Tables == nil {
		t.Tables = map[string]*TableTally{}
	}
	if t.Tables[name] == nil {
		t.Tables[name] = &TableTally{Name: name, ID: id}
	}
	return t.Tables[name]
}

// counter fills a Tally. It caches the last table and the recent histogram buckets, so that most
// versions need no map access.
type counter struct {
	Tally
	last *TableTally // of the last call of table
	// recent buffers counts for the histogram. Bucket b uses the slot b modulo maxBuckets. The
	// count of a slot moves into the histogram when another bucket needs the slot, or in flush.
	recent [maxBuckets]struct {
		ts mvcc.TS // of any version counted in n; it identifies the bucket
		n  int64
	}
}

func (t *counter) table(name string, id int64) *TableTally {
	if t.last == nil || t.last.Name != name {
		t.last = t.Tally.table(name, id)
	}
	return t.last
}

// countRemoved counts one version that the rewind deletes.
func (t *counter) countRemoved(ts mvcc.TS, size int64, table *TableTally) {
	t.VersionsRemoved++
	t.BytesRemoved += size
	table.Versions++
	table.Bytes += size
	if t.Oldest == 0 || ts < t.Oldest {
		t.Oldest = ts
	}
	t.Newest = max(t.Newest, ts)
	// A bucket of the histogram is 2^Shift milliseconds wide.
	bucket := ts.Physical() >> t.Histogram.Shift
	r := &t.recent[uint64(bucket)%maxBuckets]
	if r.n > 0 && r.ts.Physical()>>t.Histogram.Shift != bucket {
		t.Histogram.add(r.ts, r.n)
		r.n = 0
	}
	r.ts = ts
	r.n++
}

// flush adds the recent versions to the histogram, and returns the complete tally.
func (t *counter) flush() *Tally {
	for _, r := range t.recent {
		if r.n > 0 {
			t.Histogram.add(r.ts, r.n)
		}
	}
	clear(t.recent[:])
	return &t.Tally
}

// ListTables lists the tables that lose versions, the largest loss first.
func (t *Tally) ListTables() []*TableTally {
	out := slices.AppendSeq(make([]*TableTally, 0, len(t.Tables)), maps.Values(t.Tables))
	slices.SortFunc(out, func(a, b *TableTally) int {
		return cmp.Or(cmp.Compare(b.Versions, a.Versions), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// tallies keeps two counters during a scan in key order. served counts the keys in Options.Served,
// the ranges for which the caller wants separate numbers. rest counts all other keys.
type tallies struct {
	spans        []keyrange.Span // the served ranges that the scan has not passed yet, sorted
	inside       bool            // the scan has entered spans[0]
	served, rest counter
}

// of returns the counter of a data key. Keys must ascend.
func (s *tallies) of(key []byte) *counter {
	// key[1:] drops the prefix 'z' of a data key, which the bounds of a span do not have.
	for len(s.spans) > 0 && !keyrange.StartBeforeEnd(key[1:], s.spans[0].End) {
		s.spans, s.inside = s.spans[1:], false
	}
	if !s.inside && len(s.spans) > 0 {
		s.inside = bytes.Compare(s.spans[0].Start, key[1:]) <= 0
	}
	if s.inside {
		return &s.served
	}
	return &s.rest
}

// addTo adds both counters to the total of e, and the served one also to e.Served.
func (s *tallies) addTo(e *Effect) {
	served := s.served.flush()
	e.Served.Add(served)
	e.Add(served)
	e.Add(s.rest.flush())
}
