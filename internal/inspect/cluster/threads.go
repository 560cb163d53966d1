package cluster

import (
	"context"
	"math"
)

// A stream waits for its reader, and the reader waits for other streams. So streams cannot wait for
// memory, as the tasks of scan.Store.Reserve do. The control host limits their number instead.

// room says how much memory streams over some spans need.
type room struct {
	// Streams is how many of them fit into the budget of the store's process.
	Streams int
	// Row estimates the largest row, in bytes.
	Row int64
}

func (l *Local) measureRoom(_ context.Context, spans []Span) (room, error) {
	need := l.store.NeedOf(spans, dataFamilies...)
	if need.Bytes == 0 {
		return room{Streams: math.MaxInt32}, nil
	}
	return room{int(l.store.DB.Budget.Size() / need.Bytes), need.Row}, nil
}

// Threads returns how many threads can each have a stream from all stores in spans: at most want,
// and at least 1. The stores of one host share its memory. Unless want is 1, it also estimates the
// largest row.
func (c *Cluster) Threads(ctx context.Context, want int, spans map[*Member][]Span) (threads int,
	row int64, err error) {
	if want <= 1 {
		return 1, 0, nil
	}
	rooms := make([]room, len(c.Members))
	err = c.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		if len(spans[m]) > 0 {
			rooms[i], err = askRoom.Of(ctx, m, spans[m])
		}
		return err
	})
	stores := map[string]int{}
	for m := range spans {
		stores[m.Host()]++
	}
	for i, m := range c.Members {
		if len(spans[m]) > 0 {
			want, row = min(want, rooms[i].Streams/stores[m.Host()]), max(row, rooms[i].Row)
		}
	}
	return max(1, want), row, err
}

// SpansByStore returns the keys that each store serves of the chunks.
func SpansByStore(chunks []Chunk) map[*Member][]Span {
	spans := map[*Member][]Span{}
	for _, k := range chunks {
		spans[k.on] = append(spans[k.on], k.Span)
	}
	return spans
}
