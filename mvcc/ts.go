package mvcc

import (
	"fmt"
	"strconv"
	"time"
)

// TS is a TSO: the timestamp that PD hands out and that orders all transactions.
//
//	63                                18 17           0
//	+-----------------------------------+--------------+
//	| physical: ms since 1970, UTC (46) | logical (18) |
//	+-----------------------------------+--------------+
//
// Source: tikv components/txn_types/src/timestamp.rs (TSO_PHYSICAL_SHIFT_BITS), master.
type TS uint64

const (
	logicalBits = 18
	logicalMask = TS(1)<<logicalBits - 1
	maxPhysical = int64(1)<<(64-logicalBits) - 1

	// MaxTS is what a reader without a timestamp reads at.
	MaxTS = TS(1<<64 - 1)
)

// Physical is the wall-clock part: milliseconds since 1970-01-01 UTC.
func (t TS) Physical() int64 { return int64(t >> logicalBits) }

// Time is the wall-clock part as a UTC time.
func (t TS) Time() time.Time { return time.UnixMilli(t.Physical()).UTC() }

// String gives the decimal TSO, the form TiKV and PD print.
func (t TS) String() string { return strconv.FormatUint(uint64(t), 10) }

// RFC3339 gives the wall-clock part in UTC with milliseconds; "" for 0.
func (t TS) RFC3339() string {
	if t == 0 {
		return ""
	}
	return string(t.AppendRFC3339(make([]byte, 0, 32)))
}

// AppendRFC3339 appends the RFC3339 of a timestamp that is not 0.
func (t TS) AppendRFC3339(b []byte) []byte {
	// Package time has a fast path only for this layout, which has no milliseconds.
	b = t.Time().AppendFormat(b, time.RFC3339)
	ms := t.Physical() % 1000
	return append(b[:len(b)-len("Z")], '.', '0'+byte(ms/100), '0'+byte(ms/10%10), '0'+byte(ms%10),
		'Z')
}

// MarshalText makes JSON carry a TS as a decimal string: a JSON number would be rounded by most
// readers.
func (t TS) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(t), 10), nil }

// UnmarshalText reads what MarshalText writes.
func (t *TS) UnmarshalText(b []byte) error {
	v, err := strconv.ParseUint(string(b), 10, 64)
	if err != nil {
		return fmt.Errorf("timestamp %q is not a decimal TSO", b)
	}
	*t = TS(v)
	return nil
}

// Widen extends the range from lo to hi by a timestamp. 0, 0 is the empty range.
func Widen(lo, hi *TS, ts TS) {
	if *hi == 0 || ts < *lo {
		*lo = ts
	}
	*hi = max(*hi, ts)
}

// FromTime converts a wall-clock time, cut down to its millisecond. With wholeMs the result is the
// last TSO of that millisecond, so that everything committed in it is ≤ the result; without, it is
// the first one. A time outside the 46 bits of the physical part saturates.
func FromTime(t time.Time, wholeMs bool) TS {
	ms := t.UnixMilli()
	switch {
	case ms < 0:
		return 0
	case ms > maxPhysical:
		return MaxTS
	}
	ts := TS(ms) << logicalBits
	if wholeMs {
		ts |= logicalMask
	}
	return ts
}
