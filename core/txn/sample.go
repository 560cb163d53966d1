package txn

import (
	"math/bits"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Level thins out a set of transactions: it keeps one of 2^Level. The choice depends only on the
// start_ts, so all stores keep the same transactions, evenly spread over time.
type Level uint8

// Keeps tells whether the transaction with a start_ts is in the sample.
func (l Level) Keeps(start mvcc.TS) bool {
	// Mix the bits of start_ts. One of 2^l hashes begins with l zero bits.
	hash := uint64(start) * 0x9E3779B97F4A7C15
	hash ^= hash >> 29
	hash *= 0xBF58476D1CE4E5B9
	return bits.LeadingZeros64(hash) >= int(l)
}

// maxSample is how many transactions a Sample counts exactly. Above, its error is about 1 %.
const maxSample = 1 << 14

// Sample counts distinct transactions in bounded memory. The zero value is empty.
type Sample struct {
	Level  Level                `json:"level"`
	Starts map[mvcc.TS]struct{} `json:"start_ts,omitempty"`
}

// Add counts the transaction with a start_ts.
func (s *Sample) Add(start mvcc.TS) {
	if !s.Level.Keeps(start) {
		return
	}
	if s.Starts == nil {
		s.Starts = map[mvcc.TS]struct{}{}
	}
	s.Starts[start] = struct{}{}
	for len(s.Starts) > limits.Of(maxSample) {
		s.thin(s.Level + 1)
	}
}

// Join counts the transactions of another sample, too.
func (s *Sample) Join(o *Sample) {
	s.thin(max(s.Level, o.Level))
	for start := range o.Starts {
		s.Add(start)
	}
}

// thin raises the level to l, and drops the transactions that l does not keep.
func (s *Sample) thin(l Level) {
	s.Level = l
	for start := range s.Starts {
		if !l.Keeps(start) {
			delete(s.Starts, start)
		}
	}
}

// Count returns the number of transactions. It is exact if Level is 0.
func (s *Sample) Count() int64 { return int64(len(s.Starts)) << s.Level }
