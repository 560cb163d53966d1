// Package describe gathers and formats what the reading commands print about a store or PD.
//
// keytext.go reads the keys that people type.
package describe

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Inspection describes a data directory.
type Inspection struct {
	Dir        string          `json:"dir"`
	Kind       string          `json:"kind"` // "tikv"
	ClusterID  uint64          `json:"cluster_id"`
	StoreID    uint64          `json:"store_id"`
	APIVersion string          `json:"api_version"`
	RawData    scan.RawMode    `json:"raw_data"`
	Line       scan.Line       `json:"rocksdb_line"`
	KV         Database        `json:"kv_db"`
	Raft       RaftInfo        `json:"raft_store"`
	Titan      *TitanInfo      `json:"titan,omitempty"`
	Regions    RegionSummary   `json:"regions"`
	Newest     mvcc.TS         `json:"newest_commit_ts"`
	NewestTime string          `json:"newest_commit_time,omitempty"`
	Locks      LockSummary     `json:"locks"`
	PanicMark  *PanicMarkInfo  `json:"panic_mark,omitempty"`
	UndoFiles  []UndoFilesInfo `json:"backups"`
	Migrating  string          `json:"migrating_raft,omitempty"`
	Warnings   []string        `json:"warnings"`
	// Unreadable lists the parts that could not be read, with the reason. The numbers of such a
	// part are zero.
	Unreadable []string `json:"unreadable"`
}

// Database describes a RocksDB.
type Database struct {
	Dir      string   `json:"dir"`
	Manifest string   `json:"manifest"`
	LastSeq  uint64   `json:"last_sequence"`
	CFs      []CFInfo `json:"column_families"`
	WAL      WALInfo  `json:"wal"`
	// Tablets is the number of databases in Dir, if there is one for each region. They have no WAL:
	// LogRecords are those that only the raft log has.
	Tablets int `json:"tablets,omitempty"`
}

// CFInfo describes a column family.
type CFInfo struct {
	Name       string      `json:"name"`
	Files      int         `json:"files"`
	Bytes      uint64      `json:"bytes"`
	Levels     []LevelInfo `json:"levels"` // only levels with files
	LogRecords int         `json:"log_records"`
}

// LevelInfo counts the files of a level.
type LevelInfo struct {
	Level int    `json:"level"`
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
}

// WALInfo describes the write-ahead logs of a RocksDB.
type WALInfo struct {
	Dir     string `json:"dir"`
	Files   int    `json:"files"`
	Bytes   int64  `json:"bytes"`
	Skipped int    `json:"obsolete_files"` // all their records are already in SSTs
	Records uint64 `json:"replayable_records"`
	// the last record is cut off, as a killed process leaves it
	TornTail bool     `json:"torn_tail"`
	Problems []string `json:"problems"`
}

// RaftInfo describes the raft store.
type RaftInfo struct {
	Kind    engine.RaftKind `json:"kind"`
	Dir     string          `json:"dir"`
	Regions int             `json:"regions"`
	Entries uint64          `json:"entries"`
	// RecoveryMode is raft-engine.recovery-mode when it is not TiKV's default.
	RecoveryMode raftlog.Mode `json:"recovery_mode,omitempty"`
	DB           *Database    `json:"raft_db,omitempty"` // raft RocksDB only
}

// TitanInfo counts blob files.
type TitanInfo struct {
	Dir   string `json:"dir"`
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
}

// RegionSummary counts regions by state.
type RegionSummary struct {
	Total   int            `json:"total"`
	ByState map[string]int `json:"by_state"`
	// The numbers of unusual regions
	Joint     int `json:"joint,omitempty"`
	Learners  int `json:"learner_peers_here,omitempty"`
	Witnesses int `json:"witness_peers_here,omitempty"`
	Flashback int `json:"in_flashback,omitempty"`
	// live regions whose descriptor does not list this store
	NoPeer int `json:"without_peer_here,omitempty"`
}

// LockSummary counts locks.
type LockSummary struct {
	Keys         int            `json:"keys"`
	Transactions int            `json:"transactions"`
	ByType       map[string]int `json:"by_type"`
	AsyncCommit  int            `json:"async_commit"`
	Oldest       mvcc.TS        `json:"oldest_start_ts,omitempty"`
	OldestTime   string         `json:"oldest_start_time,omitempty"`
	Newest       mvcc.TS        `json:"newest_start_ts,omitempty"`
	NewestTime   string         `json:"newest_start_time,omitempty"`
}

// PanicMarkInfo describes the panic_mark_file, which keeps TiKV from starting.
type PanicMarkInfo struct {
	PlanID string `json:"plan_id,omitempty"` // absent: the file is not our fence
	Text   string `json:"text,omitempty"`
}

// UndoFilesInfo describes the undo files of one repair.
type UndoFilesInfo struct {
	PlanID  string `json:"plan_id"`
	Command string `json:"verb"`
	State   string `json:"state"`
	Started string `json:"started"`
	Bytes   int64  `json:"bytes"`
}

// Inspect describes an opened store. If a part cannot be read, Inspect names it in Unreadable and
// describes the other parts.
func Inspect(s *scan.Store) *Inspection {
	l := s.Layout
	in := &Inspection{
		Dir: l.Dir, Kind: "tikv", ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		APIVersion: s.Ident.APIVersion.String(),
		Line:       s.Line(), KV: describeKV(s), Regions: regionSummary(s),
		Migrating: l.Migrating,
		UndoFiles: []UndoFilesInfo{}, Warnings: append([]string{}, l.Warnings...),
		Unreadable: []string{},
	}
	noteError := func(part string, err error) {
		if err != nil {
			in.Unreadable = append(in.Unreadable, part+": "+err.Error())
		}
	}
	var err error
	in.RawData, err = s.RawMode()
	noteError("raw data", err)
	in.Newest, err = s.NewestCommit()
	in.NewestTime = in.Newest.RFC3339()
	noteError("newest commit", err)
	in.Locks, err = lockSummary(s)
	noteError("locks", err)
	in.Raft, err = raftInfo(s)
	noteError("raft store", err)
	if s.Titan != nil {
		in.Titan = &TitanInfo{Dir: l.TitanDir}
		for _, f := range s.Titan.Manifest().Files {
			in.Titan.Files++
			in.Titan.Bytes += f.Size
		}
	}
	fence, err := engine.ReadFence(s.FS, l.Dir)
	noteError(engine.PanicMark, err)
	if fence != nil {
		in.PanicMark = &PanicMarkInfo{PlanID: fence.PlanID, Text: string(fence.Raw)}
	}
	txs, err := journal.List(s.FS, l.Dir)
	noteError("undo files", err)
	for _, t := range slices.DeleteFunc(txs, (*journal.Tx).IsOnlyRecord) {
		in.UndoFiles = append(in.UndoFiles, UndoFilesInfo{t.J.PlanID, t.J.Command,
			string(t.J.State), t.J.Started, t.Bytes()})
	}
	return in
}

func describeKV(s *scan.Store) Database {
	d := describeDB(s.DB)
	if s.Layout.Tablets {
		d.Tablets = len(s.Tablets)
		d.CFs = slices.DeleteFunc(d.CFs, func(c CFInfo) bool { return c.Name == scan.CFRaft })
		for i := range d.CFs {
			d.CFs[i].Levels = []LevelInfo{} // SSTs of different tablets share no levels
		}
	}
	return d
}

func describeDB(db *rocks.DB) Database {
	d := Database{Dir: db.Dir, Manifest: db.State.Path, LastSeq: db.LastSeq, CFs: []CFInfo{},
		WAL: describeWAL(db.WALDir, db.Log)}
	for _, name := range db.Names() {
		cf := db.CF(name)
		c := CFInfo{Name: name, Levels: []LevelInfo{}, LogRecords: cf.Log().Len()}
		var levels [manifest.NumLevels]LevelInfo
		for _, f := range cf.Files() {
			c.Files++
			c.Bytes += f.Size
			levels[f.Level].Files++
			levels[f.Level].Bytes += f.Size
		}
		for i, lv := range levels {
			if lv.Files > 0 {
				lv.Level = i
				c.Levels = append(c.Levels, lv)
			}
		}
		d.CFs = append(d.CFs, c)
	}
	return d
}

func describeWAL(dir string, r *wal.Report) WALInfo {
	w := WALInfo{Dir: dir, TornTail: r.TornTail, Records: r.Emitted, Problems: []string{}}
	for _, l := range r.Logs {
		w.Files++
		w.Bytes += l.Size
		if l.Skipped {
			w.Skipped++
		}
	}
	for _, p := range r.Problems {
		w.Problems = append(w.Problems, p.Error())
	}
	return w
}

func raftInfo(s *scan.Store) (RaftInfo, error) {
	info := RaftInfo{Kind: s.Layout.Raft, Dir: s.Layout.RaftDir}
	if r := s.RaftReport; r != nil && r.Mode != raftlog.TolerateTail {
		info.RecoveryMode = r.Mode
	}
	if s.Raft == nil {
		return info, nil
	}
	if s.RaftDB != nil {
		info.DB = new(describeDB(s.RaftDB))
	}
	ids, err := s.Raft.Regions()
	if err != nil {
		return info, err
	}
	info.Regions = len(ids)
	for _, id := range ids {
		first, last, ok, err := s.Raft.Bounds(id)
		if err != nil {
			return info, err
		}
		if ok {
			info.Entries += last - first + 1
		}
	}
	return info, nil
}

func regionSummary(s *scan.Store) RegionSummary {
	r := RegionSummary{Total: len(s.Regions), ByState: map[string]int{}}
	for _, g := range s.Regions {
		r.ByState[g.State.State.String()]++
		if !g.Live() {
			continue
		}
		d := g.State.Region
		if d.IsJoint() {
			r.Joint++
		}
		if d.IsInFlashback {
			r.Flashback++
		}
		p, ok := d.PeerOn(s.Ident.StoreID)
		switch {
		case !ok:
			r.NoPeer++
		case p.IsWitness:
			r.Witnesses++
		case strings.Contains(strings.ToLower(p.Role.String()), "learner"):
			r.Learners++
		}
	}
	return r
}

func lockSummary(s *scan.Store) (LockSummary, error) {
	sum := LockSummary{ByType: map[string]int{}}
	var txns txnCounter
	err := s.EachLock(func(l scan.LockAt) error {
		sum.Keys++
		for _, one := range l.Locks {
			name := mvcc.TypeName(one.Type)
			if l.Shared {
				name = "shared " + name
			}
			sum.ByType[name]++
			if one.AsyncCommit {
				sum.AsyncCommit++
			}
			txns.add(one.Primary, uint64(one.StartTS))
			if sum.Oldest == 0 || one.StartTS < sum.Oldest {
				sum.Oldest = one.StartTS
			}
			sum.Newest = max(sum.Newest, one.StartTS)
		}
		return nil
	})
	sum.Transactions = txns.count()
	sum.OldestTime, sum.NewestTime = sum.Oldest.RFC3339(), sum.Newest.RFC3339()
	return sum, err
}

// txnCounter counts different transactions. There can be millions, so it keeps only a hash of 8
// bytes for each.
type txnCounter struct {
	// hashes gets one hash from each add. compact removes the duplicates.
	hashes []uint64
	sorted int // the first so many hashes are sorted and unique
}

func (d *txnCounter) add(primary []byte, start uint64) {
	if len(d.hashes) >= 2*d.sorted+4096 {
		d.compact()
	}
	d.hashes = append(d.hashes, xxh3.HashSeed(primary, start))
}

func (d *txnCounter) compact() {
	slices.Sort(d.hashes)
	d.hashes = slices.Compact(d.hashes)
	d.sorted = len(d.hashes)
}

func (d *txnCounter) count() int {
	d.compact()
	return len(d.hashes)
}
