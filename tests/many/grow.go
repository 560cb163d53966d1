package many

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	pebble "github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

const (
	// rowsOfOne is the number of rows in each new table.
	rowsOfOne = 10
	// before is how long before T the new tables were written.
	before = 10 * 24 * time.Hour
	// firstID is the id of the first new region.
	firstID = 1 << 32
)

// Grow gives a store n more regions, each with a table of its own. The tables were written long
// before t. The first lost regions also have replicas on the stores 1002 and 1003.
func Grow(fs fsys.FS, dir string, t mvcc.TS, n, lost int) error {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return err
	}
	return errors.Join(grow(s, t, n, lost), s.Close())
}

func grow(s *scan.Store, t mvcc.TS, n, lost int) error {
	g, err := newGrower(s.DB)
	if err != nil {
		return err
	}
	g.created = t.Time().Add(-before)
	ts := mvcc.FromTime(g.created.Add(-time.Hour), false)
	var regions, applied []Record
	var states raftlog.Batch
	raft, apply, err := newStates()
	if err != nil {
		return err
	}
	end, err := makeRoom(s, g)
	if err != nil {
		return err
	}
	for i := range n {
		rows := make([]Record, rowsOfOne)
		for j := range rows {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: ts - 1, HasShortValue: true,
				ShortValue: fmt.Appendf(nil, "row %d of table %d", j, i)}
			rows[j] = Record{mvcc.DataKey(row(i*rowsOfOne+j), ts), w.Append(nil)}
		}
		if err := g.table(scan.CFWrite, manifest.NumLevels-1, 0, rows); err != nil {
			return err
		}
		id := uint64(firstID + 4*i)
		r := metapb.Region{Id: id, StartKey: mvcc.EncodeBytes(nil, row(i*rowsOfOne)),
			EndKey:      mvcc.EncodeBytes(nil, row((i+1)*rowsOfOne)),
			RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1},
			Peers:       []*metapb.Peer{{Id: id + 1, StoreId: s.Ident.StoreID}}}
		if i == n-1 {
			r.EndKey = end
		}
		if i < lost {
			r.Peers = append(r.Peers, &metapb.Peer{Id: id + 2, StoreId: 1002},
				&metapb.Peer{Id: id + 3, StoreId: 1003})
		}
		b, err := (&raft_serverpb.RegionLocalState{Region: &r}).Marshal()
		if err := errors.Join(err, states.PutState(id, raft)); err != nil {
			return err
		}
		regions = append(regions, Record{raftstate.RegionStateKey(id), b})
		applied = append(applied, Record{raftstate.ApplyStateKey(id), apply})
	}
	if err := g.table(scan.CFRaft, 0, s.DB.LastSeq+1, append(applied, regions...)); err != nil {
		return err
	}
	if err := g.publish(); err != nil {
		return err
	}
	e, err := raftlog.PlanEdit(s.Raft, &states, g.created)
	if err != nil {
		return err
	}
	return e.Stage(inPlace{s.FS})
}

// newStates returns the raft state and the apply state of a region without a log.
func newStates() (raft raftstate.RaftLocalState, apply []byte, err error) {
	first := raftstate.InitialRaftState()
	if raft, err = (raftstate.RaftLocalState{}).With(first.HardState, first.LastIndex); err != nil {
		return raft, nil, err
	}
	apply, err = (&raft_serverpb.RaftApplyState{AppliedIndex: raftstate.InitLogIndex,
		CommitIndex: raftstate.InitLogIndex, CommitTerm: first.HardState.Term,
		TruncatedState: &raft_serverpb.RaftTruncatedState{Index: raftstate.InitLogIndex,
			Term: first.HardState.Term}}).Marshal()
	return raft, apply, err
}

// makeRoom ends the region that has the keys of the new rows in front of them. It returns the old
// end.
func makeRoom(s *scan.Store, g *grower) (end []byte, err error) {
	old, ok := s.RegionFinder().Find(mvcc.LockKey(row(0)))
	if !ok {
		return nil, fmt.Errorf("%s has no region with the key %X", s.Layout.Dir, row(0))
	}
	d := old.State.Region
	end, d.EndKey = d.EndKey, mvcc.EncodeBytes(nil, row(0))
	cut, err := old.State.Rewrite(old.State.State, d, false)
	if err != nil {
		return nil, err
	}
	return end, g.log(scan.CFRaft, Record{raftstate.RegionStateKey(old.ID), cut.Raw})
}

// row is a key of a table behind all others.
func row(handle int) []byte {
	const sign = 1 << 63
	key := append(binary.BigEndian.AppendUint64([]byte("t"), sign|1<<40), "_r"...)
	return binary.BigEndian.AppendUint64(key, sign|uint64(handle))
}

// Record is a key of the database with its value.
type Record struct{ Key, Value []byte }

// inPlace is a raftlog.Sink that changes the files at once.
type inPlace struct{ fsys.FS }

func (fs inPlace) Create(final string) (vfs.File, error) {
	return fs.FS.Create(final, fsys.DiskWriteCategory)
}

func (fs inPlace) Replace(path string, content []byte) error {
	return fsys.WriteFileSync(fs.FS, path, content, "")
}

func (fs inPlace) Cut(path string, size int64) error {
	b, err := fsys.ReadFile(fs.FS, path, fsys.LargeFile)
	if err != nil {
		return err
	}
	return fs.Replace(path, b[:size])
}

func (inPlace) Add(string, string) error { return nil }
func (inPlace) Save(string) error        { return nil }
func (inPlace) Log(string, string) error { return nil }

// grower adds tables to a database.
type grower struct {
	db      *rocks.DB
	next    uint64 // number of the next file
	created time.Time
	change  rocks.Change
	// ancestor is when the oldest input of a table was written, in unix seconds; 0: not known.
	ancestor    uint64
	compression byte // as in sst.WriterOptions
}

func newGrower(db *rocks.DB) (*grower, error) {
	next, err := db.FreeNumber()
	return &grower{db: db, next: next, change: rocks.Change{LastSeq: db.LastSeq}}, err
}

// table writes records, which must be sorted, to a new table.
func (g *grower) table(cf string, level int, seq uint64, records []Record) error {
	like := ikey.Key{Seq: seq, Kind: ikey.KindPut}
	meta, err := g.writeTable(g.options(g.next, cf), like, records)
	g.change.Add = append(g.change.Add, rocks.Added{CF: cf, Level: level, Meta: meta})
	g.change.LastSeq = max(g.change.LastSeq, seq)
	g.next++
	return err
}

// options returns those of a new table.
func (g *grower) options(number uint64, cf string) sst.WriterOptions {
	o := sst.WriterOptions{CFID: g.db.CF(cf).Meta.ID, CFName: cf, FileNumber: number,
		Compression: g.compression, CreationTime: g.ancestor,
		FileCreationTime: uint64(g.created.Unix())}
	if cf == scan.CFWrite {
		o.Collectors = []sst.Collector{mvcc.NewMVCCCollector(mvcc.MVCCOptions{}),
			mvcc.NewRangeCollector(mvcc.RangeOptions{})}
	}
	return o
}

// writeTable writes the file of a table. All records get the sequence and the kind of like. Several
// goroutines may call it.
func (g *grower) writeTable(o sst.WriterOptions, like ikey.Key,
	records []Record) (*manifest.FileMeta, error) {
	f, err := g.db.FS.Create(g.db.TablePath(o.FileNumber), fsys.DiskWriteCategory)
	if err != nil {
		return nil, err
	}
	w := sst.NewWriter(f, o)
	for _, r := range records {
		like.User = r.Key
		if err := w.Add(like, r.Value); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	m, err := w.Finish()
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return rocks.MetaOf(o.FileNumber, m, nil, g.created), nil
}

// log writes a record to a new write-ahead log, because the tables are older than the logs.
func (g *grower) log(cf string, r Record) error {
	g.change.LastSeq++
	b := binary.LittleEndian.AppendUint64(nil, g.change.LastSeq)
	b = append(binary.LittleEndian.AppendUint32(b, 1), 0x05) // one Put with its column family
	b = binary.AppendUvarint(b, uint64(g.db.CF(cf).Meta.ID))
	b = append(binary.AppendUvarint(b, uint64(len(r.Key))), r.Key...)
	b = append(binary.AppendUvarint(b, uint64(len(r.Value))), r.Value...)
	var file bytes.Buffer
	w := pebble.NewWriter(&file)
	_, err := w.WriteRecord(b)
	name := g.db.FS.PathJoin(g.db.WALDir, fmt.Sprintf("%06d.log", g.next))
	g.next++
	return errors.Join(err, w.Close(), fsys.WriteFileSync(g.db.FS, name, file.Bytes(), ""))
}

// publish writes a MANIFEST with the new tables.
func (g *grower) publish() error {
	g.change.NextNumber = g.next + 1
	after, records, err := g.db.Draft(g.change, g.next)
	if err != nil {
		return err
	}
	fs := g.db.FS
	if err := manifest.Write(fs, fs.PathJoin(g.db.Dir, manifest.ManifestName(g.next)), records,
		g.db.State.Path); err != nil {
		return err
	}
	return fsys.WriteFileSync(fs, fs.PathJoin(g.db.Dir, "CURRENT"),
		[]byte(manifest.ManifestName(after.Number)+"\n"), "")
}
