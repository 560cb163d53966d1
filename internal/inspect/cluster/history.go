package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// History shows when rows were written or deleted, and by which large transactions. It covers a
// Window, which is a range of commit timestamps. Buckets divide the window into periods of equal
// length.
type History struct {
	Buckets []Bucket `json:"buckets"`
	// Largest are the transactions with most rows, in the order of time.
	Largest []Transaction `json:"largest_transactions"`
	// ByTable has the sums by the ids of Transaction.Tables.
	ByTable map[int64]Writes `json:"-"`
}

// Writes counts versions of rows.
type Writes struct {
	Puts    int64 `json:"puts"`
	Deletes int64 `json:"deletes"`
	Bytes   int64 `json:"bytes"` // of keys and values
}

// Plus returns the sum of two counts.
func (w Writes) Plus(o Writes) Writes {
	return Writes{w.Puts + o.Puts, w.Deletes + o.Deletes, w.Bytes + o.Bytes}
}

// Rows returns how many rows were written or deleted.
func (w Writes) Rows() int64 { return w.Puts + w.Deletes }

// Bucket counts the rows that were written in a stretch of time.
type Bucket struct {
	From mvcc.TS `json:"from_ts"`
	Writes
	FirstDelete *FirstDelete `json:"first_delete,omitempty"`
}

// FirstDelete is the first key that was deleted in a stretch of time.
type FirstDelete struct {
	Commit mvcc.TS `json:"commit_ts"`
	Key    string  `json:"key"` // user key, in upper-case hex
}

// Transaction is what one transaction wrote.
type Transaction struct {
	Start  mvcc.TS `json:"start_ts"`
	Commit mvcc.TS `json:"commit_ts"`
	Writes
	// Tables are the ids under which the rows are stored; 0 stands for other keys.
	Tables []int64 `json:"table_ids"`
	// FirstKey and LastKey are user keys, in upper-case hex.
	FirstKey string `json:"first_key"`
	LastKey  string `json:"last_key"`
}

// HistoryQuery asks for the counts of versions.
type HistoryQuery struct {
	VersionQuery
	// Tables has the id of the table or partition of each span; 0 for other keys.
	Tables []int64
	// Buckets and Largest are the lengths of the lists in the answer.
	Buckets, Largest int
}

// Counts is the part of a History that one store has.
type Counts struct {
	Buckets []Bucket
	Largest []TxnSize
	ByTable map[int64]Writes
}

// TxnSize is the number of rows that a transaction has written.
type TxnSize struct {
	Start, Commit mvcc.TS
	Rows          int64
}

const (
	// candidates is a factor: a store names that many times more transactions than History.Largest
	// has. A transaction is missed only if it is among the largest ones on none of its stores.
	candidates = 5
	// maxTransactions is how many transactions a store keeps in memory. Above it, the smallest ones
	// are only in the buckets.
	maxTransactions = 50_000
	// maxTables is how many tables a Transaction lists.
	maxTables = 100
)

// History counts the versions of a window in the spans, beside the data. tables has the id of the
// table or partition of each span. It takes two round trips: each store first names its largest
// transactions, and then adds its share to the largest ones of the cluster.
func (s *Snapshot) History(ctx context.Context, spans []Span, tables []int64, w Window, buckets,
	largest int) (*History, error) {
	// Count each key only once, on the store with its best replica. A chunk is the part of
	// spans[chunk.Of] that one store reads.
	chunks, counts := s.chunks(bestLayer, spans...), make([]Counts, len(s.Members))
	err := s.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		storeSpans, chunkIndexes := spansOn(m, chunks)
		q := HistoryQuery{VersionQuery: VersionQuery{Query{s.T, storeSpans}, w}, Buckets: buckets,
			Largest: largest * candidates}
		for _, at := range chunkIndexes {
			q.Tables = append(q.Tables, tables[chunks[at].Of])
		}
		counts[i], err = askHistory.Of(ctx, m, q)
		return err
	})
	if err != nil {
		return nil, err
	}
	// Add up the buckets, and the rows of each transaction, over all stores.
	h := &History{emptyBuckets(w, buckets), []Transaction{}, map[int64]Writes{}}
	sizes := map[mvcc.TS]TxnSize{}
	for _, c := range counts {
		for id, sum := range c.ByTable {
			h.ByTable[id] = h.ByTable[id].Plus(sum)
		}
		for i, b := range c.Buckets {
			h.Buckets[i].add(b)
		}
		for _, t := range c.Largest {
			t.Rows += sizes[t.Start].Rows
			sizes[t.Start] = t
		}
	}
	// A store may have rows of a transaction that it has not named. So fetch the exact sizes of
	// more transactions than are wanted, and choose among those.
	var starts []mvcc.TS
	for _, t := range largestOf(slices.Collect(maps.Values(sizes)), largest*candidates) {
		starts = append(starts, t.Start)
	}
	all, err := s.fetchTransactions(ctx, starts)
	if err != nil {
		return nil, err
	}
	// Each transaction lists its tables in the caller's order.
	tableOrder := map[int64]int{}
	for i, id := range slices.Backward(tables) {
		tableOrder[id] = i
	}
	for _, size := range largestOf(sizesOf(all), largest) {
		t := *all[size.Start]
		slices.SortFunc(t.Tables, func(a, b int64) int {
			return cmp.Compare(tableOrder[a], tableOrder[b])
		})
		h.Largest = append(h.Largest, t)
	}
	slices.SortFunc(h.Largest, func(a, b Transaction) int {
		return cmp.Or(cmp.Compare(a.Commit, b.Commit), cmp.Compare(a.Start, b.Start))
	})
	return h, nil
}

// fetchTransactions adds up the shares that the stores have in some transactions.
func (s *Snapshot) fetchTransactions(ctx context.Context,
	starts []mvcc.TS) (map[mvcc.TS]*Transaction,
	error) {
	shares := make([][]Transaction, len(s.Members))
	err := s.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		shares[i], err = askTransactions.Of(ctx, m, starts)
		return err
	})
	all := map[mvcc.TS]*Transaction{}
	for _, t := range slices.Concat(shares...) {
		addShare(all, t)
	}
	return all, err
}

// Wave returns the first delete of the largest wave of deletes; nil if nothing was deleted. The
// wave is the bucket with most deletes, and the buckets directly before it that have at least a
// tenth as many.
func (h *History) Wave() *FirstDelete {
	at := 0
	for i, b := range h.Buckets {
		if b.Deletes > h.Buckets[at].Deletes {
			at = i
		}
	}
	most := h.Buckets[at].Deletes
	for at > 0 && most > 0 && h.Buckets[at-1].Deletes*10 >= most {
		at--
	}
	return h.Buckets[at].FirstDelete
}

// bucketWidth returns the length of a bucket, if the window is divided into so many.
func (w Window) bucketWidth(buckets int) mvcc.TS { return (w.Until-w.After)/mvcc.TS(buckets) + 1 }

func emptyBuckets(w Window, n int) []Bucket {
	out := make([]Bucket, n)
	for i := range out {
		out[i].From = w.After + mvcc.TS(i)*w.bucketWidth(n)
	}
	return out
}

func (b *Bucket) add(o Bucket) {
	b.Writes = b.Plus(o.Writes)
	if o.FirstDelete != nil && (b.FirstDelete == nil || o.FirstDelete.isBefore(b.FirstDelete)) {
		b.FirstDelete = o.FirstDelete
	}
}

// isBefore orders deletes by time, and then by key.
func (d *FirstDelete) isBefore(o *FirstDelete) bool {
	return cmp.Or(cmp.Compare(d.Commit, o.Commit), cmp.Compare(d.Key, o.Key)) < 0
}

// addShare adds a part of a transaction to the transactions by start_ts.
func addShare(all map[mvcc.TS]*Transaction, share Transaction) {
	t := all[share.Start]
	if t == nil {
		t = &Transaction{Start: share.Start, Commit: share.Commit, FirstKey: share.FirstKey}
		all[share.Start] = t
	}
	t.Writes = t.Plus(share.Writes)
	t.FirstKey, t.LastKey = min(t.FirstKey, share.FirstKey), max(t.LastKey, share.LastKey)
	for _, id := range share.Tables {
		if !slices.Contains(t.Tables, id) && len(t.Tables) < maxTables {
			t.Tables = append(t.Tables, id)
		}
	}
}

func sizesOf(all map[mvcc.TS]*Transaction) (out []TxnSize) {
	for _, t := range all {
		out = append(out, TxnSize{t.Start, t.Commit, t.Rows()})
	}
	return out
}

// largestOf returns the n transactions with most rows. Among equals, it takes the earlier ones. It
// sorts all in place.
func largestOf(all []TxnSize, n int) []TxnSize {
	slices.SortFunc(all, func(a, b TxnSize) int {
		return cmp.Or(cmp.Compare(b.Rows, a.Rows), cmp.Compare(a.Commit, b.Commit),
			cmp.Compare(a.Start, b.Start))
	})
	return all[:min(n, len(all))]
}

// countVersions counts the store's versions in the window of a query, by bucket and by transaction.
// It keeps the transactions for the second round trip of Snapshot.History.
func (l *Local) countVersions(ctx context.Context, q HistoryQuery) (Counts, error) {
	ph := progress.Begin(l.store.FS, "counting versions").Needs(progress.Bytes, 0, "").Main()
	defer ph.End()
	out := Counts{Buckets: emptyBuckets(q.Window, q.Buckets), ByTable: map[int64]Writes{}}
	all, step := map[mvcc.TS]*Transaction{}, q.bucketWidth(q.Buckets)
	dropUpToRows := int64(0)
	// A Track reports the progress within one span. Make all tracks first, so that the total is
	// known from the start.
	tracks := make([]*scan.Track, len(q.Spans))
	for i, s := range q.Spans {
		tracks[i] = scan.NewTrack(l.store.DB.CF(scan.CFWrite), s.Start, s.End, ph.Meter)
	}
	for i, s := range q.Spans {
		track := tracks[i]
		count := func(r *Row) error {
			key := humanize.Hex(r.Key)
			b := Bucket{Puts: 1, Bytes: int64(len(r.Key) + len(r.Value))}
			if r.Deleted {
				b.Puts, b.Deletes, b.FirstDelete = 0, 1, &FirstDelete{r.CommitTS, key}
			}
			out.Buckets[(r.CommitTS-q.After)/step].add(b)
			out.ByTable[q.Tables[i]] = out.ByTable[q.Tables[i]].Plus(b.Writes)
			addShare(all, Transaction{Start: r.StartTS, Commit: r.CommitTS, Writes: b.Writes,
				Tables: q.Tables[i : i+1], FirstKey: key, LastKey: key})
			// Forget the smallest transactions until the others fit.
			for len(all) > limits.Of(maxTransactions) {
				dropUpToRows++
				maps.DeleteFunc(all, func(_ mvcc.TS, t *Transaction) bool {
					return t.Rows() <= dropUpToRows
				})
			}
			return nil
		}
		if err := l.eachVersion(ctx, q.VersionQuery, s, track, count); err != nil {
			return Counts{}, err
		}
		if err := l.eachRawVersion(ctx, q.Window, s, count); err != nil {
			return Counts{}, err
		}
	}
	out.Largest = largestOf(sizesOf(all), q.Largest)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counted = all
	return out, nil
}

// eachRawVersion is eachVersion for the pairs of RawKV with API V2, which are only in the default
// column family. A write has one timestamp, which serves as its start and as its commit.
func (l *Local) eachRawVersion(ctx context.Context, w Window, s Span,
	fn func(*Row) error) (err error) {
	if s = s.Within(scan.RawV2Keys); l.raw != scan.RawV2 || s.Empty() {
		return nil
	}
	in, err := l.store.DB.CF(scan.CFDefault).NewStream(s.Start, s.End, nil)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, in.Close()) }()
	for n, more := 0, in.First(); more; n, more = n+1, in.Next() {
		if n%recordsPerCheck == 0 {
			if err := errs.Interrupted(ctx); err != nil {
				return err
			}
		}
		prefix, ts, ok := mvcc.SplitKey(in.User())
		if !ok || !w.has(ts, ts) {
			continue
		}
		r := Row{StartTS: ts, CommitTS: ts}
		if r.Key, err = mvcc.UserKey(prefix); err != nil {
			continue
		}
		stored, err := l.store.Value(scan.CFDefault, in.Kind(), in.User(), in.Value())
		if errs.IgnoreUnreadable(err) != nil {
			return err
		}
		r.Value, _, r.Deleted, _ = mvcc.ParseRawV2(stored) // an unreadable value counts as a put
		if err := fn(&r); err != nil {
			return err
		}
	}
	return in.Err()
}

// countedTransactions returns the transactions with the given start_ts, as the last call of
// countVersions has counted them.
func (l *Local) countedTransactions(_ context.Context, starts []mvcc.TS) (out []Transaction,
	_ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, start := range starts {
		if t := l.counted[start]; t != nil {
			out = append(out, *t)
		}
	}
	return out, nil
}
