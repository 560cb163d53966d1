package wal

import (
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// A file that is found elsewhere, as in lost+found, may be a missing write-ahead log (WAL) of a
// database. Its sequence numbers show whether it fits between the other WALs.

// Span is the first and the last sequence number of a WAL.
type Span struct{ First, Last uint64 }

// ReadSpan reads an entire file as a WAL, and returns its range of sequence numbers. ok is false if
// the file is no WAL, has no records, or has other damage than a torn end.
func ReadSpan(fs fsys.FS, path string) (s Span, ok bool, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return s, false, errs.IO("open", path, err)
	}
	defer f.Close()
	const unknownLogNumber = 0
	rd := NewReader(f, path, unknownLogNumber)
	hasRecords := false
	for {
		payload, _, err := rd.Next()
		d, damaged := errors.AsType[*Damage](err)
		switch {
		case err == io.EOF, damaged && d.Torn():
			return s, hasRecords, nil
		case damaged, errors.Is(err, errs.ErrUnsupported):
			return s, false, nil
		case err != nil:
			return s, false, err
		}
		b, bad := parseBatch(payload)
		if bad != nil {
			return s, false, nil
		}
		if b.count == 0 {
			continue
		}
		if !hasRecords {
			s.First, hasRecords = b.seq, true
		}
		s.Last = max(s.Last, b.seq+uint64(b.count)-1)
	}
}

// Follows tells whether a WAL that begins at the sequence number first continues one that ends at
// last. Normally first is last+1. But the ingestion of an SST can use a number without a record in
// a WAL. w knows the ingestions from the MANIFEST, and each explains one skipped number. For
// example, 103 follows 100 if at least two SSTs were ingested since 100.
func (w *Witness) Follows(last, first uint64) bool {
	const most = 16 // ingestions that are accepted between two WALs
	return first > last && first-last-1 <= min(w.ingestedSince(last), most)
}
