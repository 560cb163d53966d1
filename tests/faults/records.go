package faults

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The faults of this file leave all checksums good, as bad memory, a bug or ldb does.

// edits are the faults of one record, by name. An edit returns the new value; nil deletes the
// record.
type edits map[string]func(v victim, old []byte) []byte

var anyRecord = edits{
	"missing":     func(victim, []byte) []byte { return nil },
	"undecodable": func(victim, []byte) []byte { return []byte{0xFF} },
}

// lastByte changes a row and leaves it decodable: a value ends with data, a lock and a write record
// with data or a timestamp.
var lastByte = edits{"wrong": func(_ victim, old []byte) []byte {
	old[len(old)-1] ^= 1
	return old
}}

type message interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// field returns an edit of a protobuf message.
func field[T any, P interface {
	*T
	message
}](edit func(P)) func(victim, []byte) []byte {
	return func(v victim, old []byte) []byte {
		if len(old) == 0 {
			v.t.Fatal("an earlier fault has taken the record")
		}
		m := P(new(T))
		must(v.t, m.Unmarshal(old))
		edit(m)
		b, err := m.Marshal()
		must(v.t, err)
		return b
	}
}

type (
	regionState = raft_serverpb.RegionLocalState
	applyState  = raft_serverpb.RaftApplyState
	raftState   = raft_serverpb.RaftLocalState
	storeIdent  = raft_serverpb.StoreIdent
)

// recordKind is a kind of record. edit changes one; it returns false if the store has none.
type recordKind struct {
	name string
	edit func(v victim, s *scan.Store, to func(old []byte) []byte) bool
	more edits // besides anyRecord
}

var recordKinds = []recordKind{
	{"write", row(scan.CFWrite), lastByte},
	{"value", row(scan.CFDefault), lastByte},
	{"lock", row(scan.CFLock), lastByte},
	{"region-state", ofRegion(raftstate.RegionStateKey), edits{
		"stale": field(func(m *regionState) { m.Region.RegionEpoch.Version-- }),
		"wrong-border": field(func(m *regionState) {
			if key := m.Region.StartKey; len(key) > 9 {
				key[len(key)-9] ^= 1
			}
		}),
		"wrong-peer": field(func(m *regionState) { m.Region.Peers[0].Id ^= 1 << 20 }),
	}},
	{"apply-state", ofRegion(raftstate.ApplyStateKey), edits{
		"stale": field(func(m *applyState) {
			m.AppliedIndex = max(m.AppliedIndex-3, m.TruncatedState.Index)
		}),
		"wrong-applied":   field(func(m *applyState) { m.AppliedIndex ^= 1 << 12 }),
		"ahead":           field(func(m *applyState) { m.AppliedIndex += 4 }),
		"wrong-commit":    field(func(m *applyState) { m.CommitIndex ^= 1 << 12 }),
		"wrong-term":      field(func(m *applyState) { m.CommitTerm ^= 1 << 12 }),
		"wrong-truncated": field(func(m *applyState) { m.TruncatedState.Index ^= 1 << 12 }),
	}},
	{"raft-state", raftStateOf, edits{
		"stale": field(func(m *raftState) {
			m.LastIndex = max(m.HardState.Commit-3, raftstate.InitLogIndex)
			m.HardState.Commit = m.LastIndex
		}),
		"wrong-last":   field(func(m *raftState) { m.LastIndex ^= 1 << 12 }),
		"wrong-commit": field(func(m *raftState) { m.HardState.Commit ^= 1 << 12 }),
		"wrong-term":   field(func(m *raftState) { m.HardState.Term = 1 }),
	}},
	{"applied-entry", entry(true), wrongEntries},
	{"unapplied-entry", entry(false), wrongEntries},
	{"identity", func(v victim, s *scan.Store, to func([]byte) []byte) bool {
		return v.editRecord(s, scan.CFDefault, raftstate.StoreIdentKey(), to)
	}, edits{
		"wrong-store":   field(func(m *storeIdent) { m.StoreId ^= 1 << 12 }),
		"wrong-cluster": field(func(m *storeIdent) { m.ClusterId ^= 1 << 12 }),
	}},
}

var wrongEntries = edits{
	"wrong-command": inEntry(func(e raftstate.Entry, _ raftstate.Request) { e.Data[0] |= 7 }),
	"wrong-value": inEntry(func(e raftstate.Entry, put raftstate.Request) {
		e.Data[bytes.LastIndex(e.Data, put.Value)+len(put.Value)-1] ^= 1
	}),
	"wrong-epoch": inEntry(func(e raftstate.Entry, _ raftstate.Request) {
		cmd, _ := raftstate.Decode(e)
		epoch := []byte{0x2a, 4, 0x08, byte(cmd.Header.Epoch.ConfVer), 0x10} // and then the version
		if at := bytes.Index(e.Data, epoch); at >= 0 {
			e.Data[at+len(epoch)] ^= 0x40
		}
	}),
	"wrong-term": func(v victim, old []byte) []byte {
		old[1] ^= 0x40 // a normal entry begins with its term
		return old
	},
}

func recordFaults() (out []fault) {
	for _, k := range recordKinds {
		for _, all := range []edits{anyRecord, k.more} {
			for name, to := range all {
				out = append(out, fault{k.name + "/" + name, false, func(v victim) (done bool) {
					v.look(func(s *scan.Store) {
						done = k.edit(v, s, func(old []byte) []byte { return to(v, old) })
					})
					return done
				}})
			}
		}
	}
	return out
}

func (v victim) editRecord(s *scan.Store, cf string, key []byte, to func([]byte) []byte) bool {
	old, kind, _, err := s.DB.CF(cf).Get(key)
	must(v.t, err)
	old, err = s.Value(cf, kind, key, old)
	must(v.t, err)
	v.t.Logf("%s %X", cf, key)
	c := change{cf, key, to(bytes.Clone(old))}
	v.commit(s.DB, c)
	if v.edited != nil {
		v.edited(c)
	}
	return true
}

// row edits a data record.
func row(cf string) func(victim, *scan.Store, func([]byte) []byte) bool {
	return func(v victim, s *scan.Store, to func([]byte) []byte) bool {
		in, err := s.DB.CF(cf).NewStream([]byte("z"), nil, nil)
		must(v.t, err)
		var keys [][]byte
		for ok := in.First(); ok; ok = in.Next() {
			keys = append(keys, bytes.Clone(in.User()))
		}
		must(v.t, in.Close())
		aimed := slices.IndexFunc(keys, func(key []byte) bool {
			return v.aim.row != "" && bytes.HasPrefix(key[1:], []byte(v.aim.row))
		})
		if aimed >= 0 { // the newest version comes first
			return v.editRecord(s, cf, keys[aimed], to)
		}
		return len(keys) > 0 && v.editRecord(s, cf, pick(v, keys), to)
	}
}

// written returns the regions that have rows of tables, and are in no merge. If the store has the
// region of the aim, it returns only that one.
func (v victim) written(s *scan.Store) []scan.Region {
	if r, ok := s.Region(v.aim.region); ok && r.State.State == raftstate.Normal {
		return []scan.Region{r}
	}
	return slices.DeleteFunc(s.LiveRegions(), func(r scan.Region) bool {
		return r.State.State != raftstate.Normal ||
			!bytes.HasPrefix(r.State.Region.StartKey, []byte("t"))
	})
}

// ofRegion edits a record of the raft column family.
func ofRegion(key func(uint64) []byte) func(victim, *scan.Store, func([]byte) []byte) bool {
	return func(v victim, s *scan.Store, to func([]byte) []byte) bool {
		return v.editRecord(s, scan.CFRaft, key(pick(v, v.written(s)).ID), to)
	}
}

func raftStateOf(v victim, s *scan.Store, to func([]byte) []byte) bool {
	id := pick(v, v.written(s)).ID
	old, _, err := s.Raft.RaftState(id)
	must(v.t, err)
	v.t.Logf("region %d", id)
	v.replaceLog(s, id, to(bytes.Clone(old)), v.entries(s, id))
	return true
}

// entry edits a log entry with a put.
func entry(applied bool) func(victim, *scan.Store, func([]byte) []byte) bool {
	return func(v victim, s *scan.Store, to func([]byte) []byte) bool {
		type place struct{ region, index uint64 }
		var all []place
		for _, r := range v.written(s) {
			if r.Apply == nil {
				continue // an earlier fault has taken it
			}
			for _, e := range v.entries(s, r.ID) {
				if _, puts := firstPut(e); puts && e.Index > r.Apply.TruncatedState.Index &&
					applied == (e.Index <= r.Apply.AppliedIndex) {
					all = append(all, place{r.ID, e.Index})
				}
			}
		}
		if len(all) == 0 {
			return false
		}
		at := pick(v, all)
		v.t.Logf("entry %d of region %d", at.index, at.region)
		log := v.entries(s, at.region)
		i := at.index - log[0].Index
		put, _ := firstPut(log[i])
		if !applied && v.edited != nil {
			v.edited(change{cf: put.CF, key: append([]byte("z"), put.Key...)})
		}
		raw := to(log[i].Raw)
		if s.RaftDB != nil {
			key := raftstate.RaftLogKey(at.region, at.index)
			v.commit(s.RaftDB, change{scan.CFDefault, key, raw})
			return true
		}
		// The log of raft-engine has no holes, and its writer takes only entries.
		e, err := raftstate.ParseEntry(raw)
		if raw == nil || err != nil {
			return false
		}
		log[i] = e
		state, _, err := s.Raft.RaftState(at.region)
		must(v.t, err)
		v.replaceLog(s, at.region, state, log)
		return true
	}
}

func firstPut(e raftstate.Entry) (raftstate.Request, bool) {
	cmd, _ := raftstate.Decode(e)
	for _, q := range cmd.Requests {
		if q.Op == raftstate.OpPut && len(q.Value) > 0 {
			return q, true
		}
	}
	return raftstate.Request{}, false
}

// inEntry returns an edit of the data of a log entry.
func inEntry(edit func(e raftstate.Entry, put raftstate.Request)) func(victim, []byte) []byte {
	return func(v victim, old []byte) []byte {
		e, err := raftstate.ParseEntry(bytes.Clone(old))
		must(v.t, err)
		at := bytes.Index(old, e.Data)
		put, _ := firstPut(e)
		edit(e, put)
		copy(old[at:], e.Data)
		return old
	}
}

func (s store) entries(o *scan.Store, region uint64) (out []raftstate.Entry) {
	must(s.t, o.Raft.Entries(region, 0, ^uint64(0), func(e raftstate.Entry) error {
		e, err := raftstate.ParseEntry(bytes.Clone(e.Raw))
		out = append(out, e)
		return err
	}))
	return out
}

// replaceLog gives a region another raft state, which may be nil, and other entries.
func (s store) replaceLog(o *scan.Store, region uint64, state []byte, log []raftstate.Entry) {
	if o.RaftDB != nil {
		changes := []change{{scan.CFDefault, raftstate.RaftStateKey(region), state}}
		for _, e := range s.entries(o, region)[len(log):] {
			changes = append(changes, change{scan.CFDefault, raftstate.RaftLogKey(region, e.Index),
				nil})
		}
		s.commit(o.RaftDB, changes...)
		return
	}
	var b raftlog.Batch
	b.Clean(region)
	if len(log) > 0 {
		must(s.t, b.Entries(region, log))
	}
	if state != nil {
		must(s.t, b.PutState(region, raftstate.RaftLocalState{Raw: state}))
	}
	s.appendToRaftEngine(o, &b)
}

// appendToRaftEngine writes a batch to a new file of raft-engine.
func (s store) appendToRaftEngine(o *scan.Store, b *raftlog.Batch) {
	var last raftlog.FileReport
	for _, f := range o.RaftReport.Files {
		if f.Queue == raftlog.Append {
			last = f
		}
	}
	var file bytes.Buffer
	_, _, err := raftlog.WriteLog(&file, last.Version, last.Seq+1, b)
	must(s.t, err)
	s.write(last.Path, s.read(last.Path)[:last.Valid])
	s.write(o.Layout.RaftDir+"/"+raftlog.FileName(raftlog.Append, last.Seq+1), file.Bytes())
}
