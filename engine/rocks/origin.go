package rocks

import (
	"encoding/binary"
	"math/big"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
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
func ReadOrigin(fs base.FS, path string) (Origin, error) {
	r, err := sst.Open(fs, path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq, IgnoreStoredSeq: true})
	if err != nil {
		return Origin{}, err
	}
	p := r.Props()
	return Origin{DB: p.All["rocksdb.creating.db.identity"],
		Session: p.All["rocksdb.creating.session.identity"], Number: p.OrigFileNumber,
		Created: p.FileCreationTime, CF: p.CFID, Ingested: p.ExternalVersion != 0}, r.Close()
}

// Fits compares the SST with f, an entry of a MANIFEST. fits means that it can be that file, and
// proven that it is.
//
// If f has a unique id, the SST's session must match the id, and both results are the same. The id
// begins with the low 64 bits of the session, which is a number in base 36 (table/unique_id.cc,
// DecodeSessionId). If f has no unique id, the SST fits unless its properties contradict f, but is
// never proven.
func (o Origin) Fits(f manifest.Filed) (fits, proven bool) {
	// An SST that the database wrote itself must agree in column family, file number and creation
	// time (within a second), as far as these are recorded.
	if !o.Ingested && (o.CF != f.CF || o.Number != 0 && o.Number != f.Number ||
		o.Created != 0 && f.FileCreationTime != 0 && o.Session != "" &&
			max(o.Created, f.FileCreationTime)-min(o.Created, f.FileCreationTime) > 1) {
		return false, false
	}
	const low = 12 // digits with the lowest 62 bits
	if len(f.UniqueID) < 8 || len(o.Session) <= low {
		return len(f.UniqueID) == 0, false
	}
	n, ok := new(big.Int).SetString(strings.ToLower(o.Session[len(o.Session)-low:]), 36)
	const mask = 1<<62 - 1
	proven = ok && n.Uint64()&mask == binary.LittleEndian.Uint64(f.UniqueID)&mask
	return proven, proven
}

// Whole tells whether an SST reads without damage, and has the size, the keys and the sequence
// numbers that the MANIFEST says.
func Whole(fs base.FS, path string, f *manifest.FileMeta) (bool, error) {
	found := checkTable(fs, path, "", LevelFile{FileMeta: f}, nil, func(*sst.Reader) {})
	if len(found) > 0 && found[0].Err != nil && !base.Unreadable(found[0].Err) {
		return false, found[0].Err
	}
	return len(found) == 0, nil
}
