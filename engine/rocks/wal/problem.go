package wal

import (
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// ProblemKind names a fault in the WALs of a directory that makes it unsafe to change the database.
type ProblemKind uint8

const (
	// SSTAhead: one column family has SSTs with data from after the damage, while others have lost
	// theirs. RocksDB does not open.
	SSTAhead ProblemKind = iota + 1
	// MissingWAL, ShortWAL: a WAL is missing, or has lost its end. If the MANIFEST tracks it,
	// RocksDB does not open. If not, RocksDB opens without the records, and only the
	// indirect evidence in ReplayInput.Witness shows the loss.
	MissingWAL
	ShortWAL
	// MidCorruption: damage with data after it.
	MidCorruption
	// TailCorruption: damage in the last record, with only zeros after it. It may be a torn write.
	TailCorruption
	// DroppedWAL: records of an intact WAL are not replayed because an earlier WAL is damaged.
	DroppedWAL
	// SilentLoss: RocksDB skips a part of the WAL without an error, although the part may have held
	// records.
	SilentLoss
	// UnreadableBatch: a batch does not decode although its checksum is correct. RocksDB 8.10 does
	// not open.
	UnreadableBatch
	// Unsupported: records that TiKV never writes. The replay ended there.
	Unsupported
)

var problemNames = map[ProblemKind]string{
	SSTAhead:        "sst-ahead",
	MissingWAL:      "missing-wal",
	ShortWAL:        "short-wal",
	MidCorruption:   "wal-mid-corruption",
	TailCorruption:  "wal-tail-corruption",
	DroppedWAL:      "dropped-wal",
	SilentLoss:      "wal-silent-loss",
	UnreadableBatch: "unreadable-batch",
	Unsupported:     "unsupported-wal",
}

// String returns the name that reports use.
func (k ProblemKind) String() string {
	if s, ok := problemNames[k]; ok {
		return s
	}
	return fmt.Sprintf("problem-%d", uint8(k))
}

// Problem is one reason to refuse to write. As an error it is of class errs.ErrCorrupt, or
// errs.ErrUnsupported for Unsupported.
type Problem struct {
	Kind   ProblemKind
	Log    uint64 // WAL number
	Path   string // the WAL, or its directory if its number is not known
	Offset int64  // 0: the entire WAL
	Reason string
	// CFs are the column families that were flushed after the damage, for SSTAhead and MissingWAL.
	CFs []uint32
}

// Error returns path, offset, kind and reason.
func (p *Problem) Error() string {
	if p.Offset == 0 {
		return fmt.Sprintf("read %s: %s: %s", p.Path, p.Kind, p.Reason)
	}
	return fmt.Sprintf("read %s at offset %d: %s: %s", p.Path, p.Offset, p.Kind, p.Reason)
}

// Unwrap returns the class.
func (p *Problem) Unwrap() error {
	if p.Kind == Unsupported {
		return errs.ErrUnsupported
	}
	return errs.ErrCorrupt
}

func reasonOf(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e.Reason
	}
	return err.Error()
}
