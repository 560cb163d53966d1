package rocks

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Unlisted is an SST in the directory of a database that is not live. RocksDB deletes it when it
// opens the database.
type Unlisted struct {
	Path, CF string
	Number   uint64
	// Removed: ldb unsafe_remove_sst_file has taken it out of the MANIFEST. If not, no MANIFEST of
	// the directory names it.
	Removed  bool
	Ingested bool

	db  *DB
	seq uint64 // the largest sequence number; ikey.MaxSeq if unknown
}

// Unlisted returns the SSTs that may have dropped out of the database by accident. They are in the
// directory and not live, but no MANIFEST records that RocksDB itself has deleted them. It leaves
// out files that do not open, such as unfinished ones, and files of an unknown column family.
//
// The newest is first: by largest sequence number, then by file number. An unknown sequence number
// counts as the highest.
func (db *DB) Unlisted() (out []*Unlisted, err error) {
	numbers, err := db.State.Unlisted(db.FS, db.Dir)
	if err != nil {
		return nil, err
	}
	if len(numbers) == 0 {
		return nil, nil
	}
	// h has all readable records of the directory's MANIFESTs. Files are the SSTs that they
	// describe, Gone those that they delete, and Removed those that ldb has deleted.
	h, err := manifest.ReadHistory(db.FS, db.Dir)
	if err != nil {
		return nil, err
	}
	for _, n := range numbers {
		u := &Unlisted{Path: db.TablePath(n), Number: n, Removed: h.Removed[n], db: db,
			seq: ikey.MaxSeq}
		f, named := h.Files[n]
		switch {
		case u.Removed && named: // ldb has removed it; the MANIFEST still describes it
			u.seq = f.LargestSeq
		case h.Gone[n]: // a compaction has replaced it
			continue
		default: // the SST's own properties must tell its family
			o, err := ReadOrigin(db.FS, u.Path)
			if errs.Unreadable(err) {
				continue
			} else if err != nil {
				return nil, err
			}
			f.CF, u.Ingested = o.CF, o.Ingested
			if o.CF == sst.NoCF && named {
				f.CF = h.Files[n].CF
			}
		}
		if cf := db.State.CFByID(f.CF); cf != nil {
			u.CF = cf.Name
		} else if u.Ingested && f.CF == sst.NoCF {
			if u.CF, err = u.findFamily(); err != nil {
				return nil, err
			}
		}
		if db.cfs[u.CF] != nil {
			out = append(out, u)
		}
	}
	slices.SortFunc(out, func(a, b *Unlisted) int {
		return cmp.Or(cmp.Compare(b.seq, a.seq), cmp.Compare(b.Number, a.Number))
	})
	return out, nil
}

// InfoLog reads the info log of the database; nil if there is none.
func (db *DB) InfoLog(p infolog.Place) (*infolog.Log, error) {
	sizes := map[uint64]uint64{}
	for f := range db.State.Files() {
		sizes[f.Number] = f.Size
	}
	return infolog.Of(db.FS, db.Dir, p, sizes)
}

// Record is a record of an unlisted SST.
type Record struct {
	Key   ikey.Key
	Value []byte
	// Overwrites: the database has another record of the key, with a lower sequence number.
	Overwrites bool
}

// open opens the SST so that its readers skip damaged blocks. It returns nil if none can be read.
func (u *Unlisted) open() (*sst.Reader, error) {
	r, err := sst.Open(u.db.FS, u.Path, sst.ReaderOptions{CF: u.CF, LargestSeq: u.seq,
		Skip: func(sst.Gap) {}})
	if errs.Unreadable(err) {
		return nil, nil
	}
	return r, err
}

// findFamily returns the column family that the first put of the SST shows; "" if it is unknown.
func (u *Unlisted) findFamily() (name string, err error) {
	if u.db.familyOf == nil {
		return "", nil
	}
	r, err := u.open()
	if r == nil {
		return "", err
	}
	it := r.NewIter()
	defer func() { err = errors.Join(err, it.Close(), r.Close()) }()
	for ok := it.First(); ok; ok = it.Next() {
		if it.Key().Kind == ikey.KindPut {
			return u.db.familyOf(it.Key().User, it.Value()), nil
		}
	}
	return "", it.Err()
}

// hasRecordBetween tells whether the SST has a record between two sequence numbers.
func (u *Unlisted) hasRecordBetween(after, before uint64) (found bool, err error) {
	r, err := u.open()
	if err != nil || r == nil {
		return false, err
	}
	it := r.NewIter()
	defer func() { err = errors.Join(err, it.Close(), r.Close()) }()
	for ok := it.First(); ok; ok = it.Next() {
		if seq := it.Key().Seq; after < seq && seq < before {
			return true, nil
		}
	}
	return false, it.Err()
}

// EachMissing calls fn with the records of the SST that the database lacks: adding one would change
// the result of a read. They come in key order and in batches, which may be empty. It skips blocks
// that cannot be read. No iterator of the database is open during a call, so fn may add the records
// with an Overlay.
func (u *Unlisted) EachMissing(fn func([]Record) error) (err error) {
	r, err := u.open()
	if err != nil {
		return err
	}
	if r == nil {
		return nil
	}
	it := Newest(r.NewIter())
	defer func() { err = errors.Join(err, it.Close(), r.Close()) }()
	const batchBytes, recordOverhead = 1 << 20, 64
	for ok := it.First(); ok; {
		var batch []Record
		for size := 0; ok && size < batchBytes; ok = it.Next() {
			batch = append(batch, Record{Key: it.Key().Clone(), Value: bytes.Clone(it.Value())})
			size += len(it.Key().User) + len(it.Value()) + recordOverhead
		}
		if batch, err = u.db.cfs[u.CF].filterMissing(batch); err != nil {
			return err
		}
		if err := fn(batch); err != nil {
			return err
		}
	}
	return it.Err()
}

// filterMissing returns the records that would change what the family shows. records must be
// sorted. It drops a record that is already hidden or present, a deletion of an absent key, and a
// put of the current value.
func (cf *CF) filterMissing(records []Record) (out []Record, err error) {
	lower := records[0].Key.User
	upper := append(bytes.Clone(records[len(records)-1].Key.User), 0)
	dels, err := cf.RangeDels(lower, upper)
	if err != nil {
		return nil, err
	}
	p, err := cf.NewPass(lower, upper)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	put := func(k ikey.Kind) bool { return k == ikey.KindPut || k == ikey.KindBlobIndex }
	for _, r := range records {
		k := r.Key
		if p.Valid() && bytes.Compare(p.User(), k.User) < 0 {
			p.SeekGE(k.User)
		}
		// The pass also yields deletions and hidden records. there: the family has some record of
		// the key. shown: a read finds a value, since the newest record is a put that no range
		// tombstone covers.
		there := p.Valid() && bytes.Equal(p.User(), k.User)
		shown := there && put(p.Kind()) && !p.Covered()
		switch {
		case there && p.Seq() >= k.Seq: // the family has this record, or a newer one
		case isHiddenByRangeDel(k, dels):
		case !put(k.Kind) && !shown: // it deletes an absent key
		case shown && p.Kind() == k.Kind && bytes.Equal(p.Value(), r.Value): // it changes nothing
		default:
			r.Overwrites = there
			out = append(out, r)
		}
	}
	return out, p.Err()
}

// isHiddenByRangeDel tells whether one of the range tombstones is newer than k, and covers it.
func isHiddenByRangeDel(k ikey.Key, dels []ikey.RangeDel) bool {
	return slices.ContainsFunc(dels, func(d ikey.RangeDel) bool {
		return d.Seq > k.Seq && bytes.Compare(d.Start, k.User) <= 0 &&
			bytes.Compare(k.User, d.End) < 0
	})
}
