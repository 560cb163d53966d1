package rocks

import (
	"encoding/binary"
	"math/big"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Origin says who has written an SST. RocksDB 6.4 and this tool write no ids.
type Origin struct {
	DB       string // the content of IDENTITY
	Session  string // random, for each start
	Number   uint64 // the file number that the SST was written with
	Created  uint64 // unix seconds
	CF       uint32
	Ingested bool
}

// repairer is the DB of the SSTs that ldb repair makes from write-ahead logs (db/repair.cc).
const repairer = "DB Repairer"

// ByRepair tells whether ldb repair has made the SST.
func (o Origin) ByRepair() bool { return o.DB == repairer }

// ReadOrigin reads the properties of an SST.
func ReadOrigin(fs fsys.FS, path string) (Origin, error) {
	r, err := sst.Open(fs, path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq, IgnoreStoredSeq: true})
	if err != nil {
		return Origin{}, err
	}
	p := r.Props()
	return Origin{DB: p.All["rocksdb.creating.db.identity"],
		Session: p.All[propSession], Number: p.OrigFileNumber,
		Created: p.FileCreationTime, CF: p.CFID, Ingested: p.ExternalVersion != 0}, r.Close()
}

// Fits compares the SST with f, an entry of a MANIFEST. fits means that it can be that file, and
// proven that it is.
//
// If f has a unique id, the SST's session must match the id, and both results are the same.
// Otherwise the SST fits unless its properties contradict f, but is never proven.
func (o Origin) Fits(f manifest.Filed) (fits, proven bool) {
	if !o.Ingested && o.contradicts(f) {
		return false, false
	}
	if len(f.UniqueID) == 0 {
		return true, false
	}
	proven = o.matchesUniqueID(f.UniqueID)
	return proven, proven
}

// contradicts tells whether the SST differs from f in column family, file number or creation time
// (by more than a second), as far as these are recorded.
func (o Origin) contradicts(f manifest.Filed) bool {
	if o.CF != f.CF {
		return true
	}
	if o.Number != 0 && o.Number != f.Number {
		return true
	}
	timesComparable := o.Created != 0 && f.FileCreationTime != 0 && o.Session != ""
	secondsApart := max(o.Created, f.FileCreationTime) - min(o.Created, f.FileCreationTime)
	return timesComparable && secondsApart > 1
}

// matchesUniqueID tells whether a unique id of the MANIFEST is from the SST's session. The
// session's last 12 digits, in base 36, give 62 bits. These are the low bits of the id's first 8
// bytes (table/unique_id.cc, DecodeSessionId).
func (o Origin) matchesUniqueID(id []byte) bool {
	const digits, mask = 12, 1<<62 - 1
	if len(id) < 8 || len(o.Session) <= digits {
		return false
	}
	n, ok := new(big.Int).SetString(strings.ToLower(o.Session[len(o.Session)-digits:]), 36)
	return ok && n.Uint64()&mask == binary.LittleEndian.Uint64(id)&mask
}

const propSession = "rocksdb.creating.session.identity"

// foreignTo returns sst.ReaderOptions.IsForeign for an entry of a MANIFEST. RocksDB refuses such a
// file with "Mismatch in unique ID on table file".
func foreignTo(f *manifest.FileMeta) func(*sst.Properties) bool {
	return func(p *sst.Properties) bool {
		const sessionLength = 20 // without a proper session, RocksDB derives the id in another way
		o := Origin{Session: p.All[propSession]}
		return len(f.UniqueID) > 0 && len(o.Session) == sessionLength &&
			!o.matchesUniqueID(f.UniqueID)
	}
}

// IsIntact tells whether an SST reads without damage, and has the size, the keys and the sequence
// numbers that the MANIFEST says.
func IsIntact(fs fsys.FS, path string, f *manifest.FileMeta) (bool, error) {
	const unknownCF = ""
	violations := checkTable(fs, path, unknownCF, LevelFile{FileMeta: f}, nil, func(*sst.Reader) {})
	if len(violations) == 0 {
		return true, nil
	}
	if err := violations[0].Err; err != nil && !errs.Unreadable(err) {
		return false, err // the check has failed, which does not show damage
	}
	return false, nil
}
