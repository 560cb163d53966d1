package wal

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// DamageKind names the kind of damage in a log file.
type DamageKind uint8

const (
	// TornHeader, TornBody, TornFragment: the file ends inside a header, inside a body, or between
	// the parts of a record. A process that is killed while it writes leaves such an end.
	TornHeader DamageKind = iota + 1
	TornBody
	TornFragment
	// ChecksumMismatch: the stored CRC-32C is wrong.
	ChecksumMismatch
	// BadLength: a physical record runs past the end of its block.
	BadLength
	// UnknownType: a physical record with a correct checksum has a type that no version knows.
	UnknownType
	// MissingStart: Middle or Last without First.
	MissingStart
	// UnfinishedFragment: Full or First before the Last of the previous record.
	UnfinishedFragment
	// ZeroInFragment: zeros inside a fragmented record.
	ZeroInFragment
	// ZeroGap: zeros that are not at the end of the file. Silent: RocksDB skips them and continues.
	ZeroGap
	// OtherLog: a recyclable record with the number of another log. Silent: RocksDB treats it as
	// the end of the file.
	OtherLog
	// ShortRecord: a record is shorter than the 12 bytes of a batch header.
	ShortRecord
	// BadBatch: a batch does not decode although its checksum is correct. RocksDB 8.10 does not
	// open such a directory in any mode.
	BadBatch
	// SequenceTooLarge: a sequence above 2^56-1.
	SequenceTooLarge
	// InvertedRange: a range deletion whose end is before its start. RocksDB inserts the batch up
	// to this record and stops.
	InvertedRange
)

var damageNames = map[DamageKind]string{
	TornHeader:         "torn-header",
	TornBody:           "torn-body",
	TornFragment:       "torn-fragment",
	ChecksumMismatch:   "checksum-mismatch",
	BadLength:          "bad-length",
	UnknownType:        "unknown-type",
	MissingStart:       "missing-start",
	UnfinishedFragment: "unfinished-fragment",
	ZeroInFragment:     "zero-in-fragment",
	ZeroGap:            "zero-gap",
	OtherLog:           "other-log",
	ShortRecord:        "short-record",
	BadBatch:           "bad-batch",
	InvertedRange:      "inverted-range",
	SequenceTooLarge:   "sequence-too-large",
}

// String returns the name that reports use.
func (k DamageKind) String() string {
	if s, ok := damageNames[k]; ok {
		return s
	}
	return fmt.Sprintf("damage-%d", uint8(k))
}

// Torn tells whether a process that is killed while it writes leaves damage of this kind.
func (k DamageKind) Torn() bool { return k == TornHeader || k == TornBody || k == TornFragment }

// Damage is one unreadable place of a log file. It is an error of class errs.ErrCorrupt.
type Damage struct {
	Kind   DamageKind
	Path   string
	Offset int64 // file offset where the lost bytes begin
	Bytes  int64 // length of the lost part; reading continues after it
	Reason string
	// Silent: RocksDB continues without an error, although records may be missing.
	Silent bool
	// AtTail: only zeros follow in the file, so the damage may be a torn write that the file system
	// filled with zeros. Replay sets it. It is always true for torn kinds.
	AtTail bool
	// RecordsBehind: an intact record follows in the block, so a TornBody is really a damaged
	// length. RocksDB treats it as a torn end.
	RecordsBehind bool
	// Lost is the number of sequences that are missing between the batches around the damage. Only
	// Replay with Salvage sets it.
	Lost uint64

	// restZero: the rest of the block is zeros. Reader sets it, and Replay derives AtTail from it.
	restZero bool
}

// Torn tells whether the damage is the normal end that a killed process leaves. No complete record
// is lost then.
func (d *Damage) Torn() bool { return d.Kind.Torn() && !d.RecordsBehind }

// Error returns path, offset and reason.
func (d *Damage) Error() string { return d.Unwrap().Error() }

// Unwrap returns the damage as an error of class ErrCorrupt.
func (d *Damage) Unwrap() error { return errs.Undecodablef(d.Path, d.Offset, "%s", d.Reason) }
