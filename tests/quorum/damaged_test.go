package quorum

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// lean opens a store as collect does.
func lean(t testing.TB, mem *vfs.MemFS, dir string) *scan.Store {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(mem), dir, scan.Options{NoRegions: true})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// change replaces a file by what edit makes of its content.
func change(t testing.TB, mem *vfs.MemFS, path string, edit func([]byte) []byte) {
	t.Helper()
	fs := fixtures.Disk(mem)
	b, err := fsys.ReadFile(fs, path, fsys.LargeFile)
	must(t, err)
	must(t, mem.Remove(path))
	must(t, fsys.WriteFileSync(fs, path, edit(slices.Clone(b)), ""))
}

// unread lists the entries of a region that do not read, each asked for on its own.
func unread(t testing.TB, s *scan.Store, p *report.PeerReport) (out []uint64) {
	t.Helper()
	for i := p.Truncated.Index + 1; i <= p.Last; i++ {
		found := false
		err := s.Raft.Entries(p.RegionID, i, i+1, func(raftstate.Entry) error {
			found = true
			return nil
		})
		if err != nil && !errors.Is(err, errs.ErrCorrupt) {
			t.Fatal(err)
		}
		if err != nil || !found {
			out = append(out, i)
		}
	}
	return out
}

// Wherever a bit of the raft log is flipped, the data of every region stay usable, with the same
// applied index and term, and nothing but the entries that do not read is missing.
func TestFlippedBitsInTheRaftLogCostNoData(t *testing.T) {
	fixtures.Long(t)
	const log = "/store2/raft-engine/0000000000000001.raftlog"
	pristine := fixtures.File(t, "multi3-lost2", strings.TrimPrefix(log, "/"))
	end := len(pristine)
	for end > 0 && pristine[end-1] == 0 {
		end--
	}
	mem := fixtures.Mem(t, "multi3-lost2")
	sound := map[uint64]*report.PeerReport{}
	for _, p := range read(t, reportOf(t, lean(t, mem, "/store2"), collect.Options{})).Peers {
		sound[p.RegionID] = p
	}
	damaged, needed := 0, 0
	for at := end - 70<<10; at < end; at += 1021 {
		change(t, mem, log, func([]byte) []byte {
			b := slices.Clone(pristine)
			b[at] ^= 1 << (at % 8)
			return b
		})
		s := lean(t, mem, "/store2")
		for _, p := range read(t, reportOf(t, s, collect.Options{})).Peers {
			was := sound[p.RegionID]
			if p.Usable != was.Usable {
				t.Errorf("offset %d: region %d is not usable: %s", at, p.RegionID, p.Reason)
			}
			if p.Applied != was.Applied || p.AppliedTerm != was.AppliedTerm {
				t.Errorf("offset %d: region %d has applied %d of term %d, before %d of %d", at,
					p.RegionID,
					p.Applied, p.AppliedTerm, was.Applied, was.AppliedTerm)
			}
			if !was.Usable {
				continue
			}
			var missing []uint64
			next := p.Truncated.Index + 1
			for _, g := range p.Log {
				if g.First != next {
					t.Fatalf("offset %d: region %d: a group begins at %d, not %d", at, p.RegionID,
						g.First, next)
				}
				for next = g.First; next <= g.Last; next++ {
					if g.Kind == report.GroupMissing {
						missing = append(missing, next)
					}
				}
			}
			bad := unread(t, s, p)
			if !slices.Equal(missing, bad) {
				t.Errorf("offset %d: region %d: %v are missing, %v do not read", at, p.RegionID,
					missing, bad)
			}
			damaged += len(bad)
			// TiKV looks at the entries at applied and last, and at no other.
			ends := slices.Contains(bad, p.Applied) || slices.Contains(bad, p.Last)
			if len(bad) > 0 && ends != (len(p.StartRules) > 0) {
				t.Errorf("offset %d: region %d: %v do not read, rules %v", at, p.RegionID, bad,
					p.StartRules)
			}
			if ends {
				needed++
			}
		}
		must(t, s.Close())
	}
	t.Logf("%d entries did not read, %d of them are needed by TiKV", damaged, needed)
	if damaged == 0 || needed == 0 || damaged == needed {
		t.Error("the damage should hit entries of both kinds")
	}
}

// The entry at the applied index of a region does not read on the last store that has the region.
// The repair keeps all its rows.
func TestLastCopyWithADamagedLog(t *testing.T) {
	const log = "/store2/raft-engine/0000000000000001.raftlog"
	a := load(t, "multi3-lost2")
	s := a.survivors("/store2")
	mem := s.copyOf(t)
	rows := func() string { return a.dump(t, mem, "/store2") }
	want := rows()
	size := len(bytes.TrimRight(fixtures.File(t, a.name, log[1:]), "\x00"))
	region := uint64(0)
	for at := size - 1021; region == 0; at -= 1021 {
		if at < 0 {
			t.Fatal("no damage hits an entry at an applied index")
		}
		flip := func(b []byte) []byte { b[at] ^= 1; return b }
		change(t, mem, log, flip)
		st := lean(t, mem, "/store2")
		for _, p := range read(t, reportOf(t, st, collect.Options{})).Peers {
			if p.Usable && p.Applied <= p.Last && slices.Contains(unread(t, st, p), p.Applied) {
				region = p.RegionID
			}
		}
		must(t, st.Close())
		if region == 0 {
			change(t, mem, log, flip)
		}
	}
	res, err := together(t, fixtures.Disk(mem), s, s.options(0))
	if err != nil {
		t.Fatalf("region %d: %v\nnext: %s", region, err, errs.Next(err))
	}
	got := rows() // an entry behind the damaged one may have added some
	for row := range strings.Lines(want) {
		if !strings.Contains(got, row) {
			t.Errorf("region %d has lost the row %.60s", region, row)
		}
	}
	(&repaired{subset: s, plan: res.Plan}).starts(t, open(t, mem, "/store2"))
}

// A raft state or an apply state that does not decode, or is not there, concerns one region.
func TestDamagedRecordsOfOneRegion(t *testing.T) {
	mem := fixtures.Mem(t, "multi3-lost2")
	id := read(t, reportOf(t, lean(t, mem, "/store2"), collect.Options{})).Peers[3].RegionID
	for _, c := range []struct {
		name         string
		raft, apply  string // "": it stays, "-": it is not there, else its new bytes
		usable       bool
		rule, reason string
	}{
		{"no raft state", "-", "", true, "no raft state although applied_index is", ""},
		{"raft state does not decode", "\xff", "", true, "read raft state", ""},
		{"no apply state", "", "-", false, "", "it has no apply state"},
		{"apply state does not decode", "", "\xff", false, "", "its apply state cannot be read"},
		{"neither is there", "-", "-", false, "", "it has no apply state"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := lean(t, mem, "/store2")
			if c.raft != "" {
				s.Raft = oneState{s.Raft, id, strings.TrimPrefix(c.raft, "-")}
			}
			if c.apply != "" {
				kind := ikey.KindPut
				if c.apply == "-" {
					kind = ikey.KindDelete
				}
				o := s.DB.NewOverlay()
				must(t, o.Add(scan.CFRaft, kind, raftstate.ApplyStateKey(id), []byte(c.apply)))
				o.Close()
			}
			for _, p := range read(t, reportOf(t, s, collect.Options{})).Peers {
				if p.RegionID != id {
					if p.Usable == (p.Reason != "") || len(p.StartRules) > 0 {
						t.Errorf("region %d suffers as well: %s %v", p.RegionID, p.Reason,
							p.StartRules)
					}
					continue
				}
				if p.Usable != c.usable || c.reason != "" && !strings.Contains(p.Reason, c.reason) {
					t.Errorf("usable %v: %s", p.Usable, p.Reason)
				}
				if p.NoRaft != (c.raft != "") || p.NoApply != (c.apply != "") {
					t.Errorf("no raft state %v, no apply state %v", p.NoRaft, p.NoApply)
				}
				if rules := p.StartRules; c.rule != "" &&
					(len(rules) != 1 || !strings.Contains(rules[0].Message, c.rule)) {
					t.Errorf("start rules %v", rules)
				}
				if c.usable && p.AppliedTerm == 0 {
					t.Error("the term of the applied entry is not known")
				}
			}
		})
	}
}

// oneState is a raft store in which one region has another raft state; "": none.
type oneState struct {
	raftlog.Store
	region uint64
	state  string
}

func (o oneState) RaftState(region uint64) ([]byte, bool, error) {
	if region == o.region {
		return []byte(o.state), o.state != "", nil
	}
	return o.Store.RaftState(region)
}

// A table that is gone, too short or without a readable end costs its own regions, and no other.
func TestLostTable(t *testing.T) {
	for name, edit := range map[string]func([]byte) []byte{
		"not there": nil,
		"too short": func(b []byte) []byte { return b[:len(b)-1] },
		"no footer": func(b []byte) []byte { clear(b[len(b)-50:]); return b },
	} {
		t.Run(name, func(t *testing.T) {
			mem := fixtures.Mem(t, "single-levels")
			s := lean(t, mem, "/data")
			whole := read(t, reportOf(t, s, collect.Options{}))
			at, err := s.LeanFinder()
			must(t, err)
			var path string
			var hit []uint64
			for _, f := range s.DB.CF(scan.CFWrite).Files() {
				ids := at.Touching(f.Smallest, f.Largest)
				if len(ids) > 0 && (path == "" || len(ids) < len(hit)) {
					path, hit = s.DB.TablePath(f.Number), ids
				}
			}
			must(t, s.Close())
			if edit == nil {
				must(t, mem.Remove(path))
			} else {
				change(t, mem, path, edit)
			}
			in := read(t, reportOf(t, lean(t, mem, "/data"), collect.Options{}))
			lost := 0
			for i, p := range in.Peers {
				if !whole.Peers[i].Usable {
					continue
				}
				if p.Usable == slices.Contains(hit, p.RegionID) {
					t.Errorf("region %d: usable %v: %s", p.RegionID, p.Usable, p.Reason)
				}
				if !p.Usable {
					lost++
					if !strings.Contains(p.Reason, path) {
						t.Errorf("region %d does not name %s: %s", p.RegionID, path, p.Reason)
					}
				}
			}
			if lost == 0 || lost == len(in.Peers) {
				t.Errorf("%d of %d regions are lost with %s", lost, len(in.Peers), path)
			}
		})
	}
}

// Damage in the write-ahead log of a raft RocksDB is in the report, as that of the kv database is.
func TestDamagedLogOfARaftRocksDB(t *testing.T) {
	const log = "/store3/raft/000004.log"
	mem := fixtures.Mem(t, "multi4-dr-learner")
	change(t, mem, log, func(b []byte) []byte {
		for i := range 32 {
			b[len(b)-60000+i] ^= 0xff
		}
		return b
	})
	in := read(t, reportOf(t, lean(t, mem, "/store3"), collect.Options{}))
	for _, p := range in.Stores[0].Problems {
		if p.Name == "wal-damage" && p.Where == log {
			return
		}
	}
	t.Error("the report does not name the log")
}

// A rewind keeps the replicas whose rows can all be read, or are back from the raft log. Nothing
// has to be accepted, because nothing is lost.
func TestRewindSparesDamagedReplicas(t *testing.T) {
	a := load(t, "multi3-dr-autosync")
	s, at := a.survivors(a.dirs...), mvcc.TS(a.facts.T4)
	for _, logDamaged := range []bool{false, true} {
		mem := s.copyOf(t)
		store := lean(t, mem, "/store2")
		table := store.DB.TablePath(store.DB.CF(scan.CFDefault).Files()[0].Number)
		must(t, store.Close())
		change(t, mem, table, func(b []byte) []byte { clear(b[40000:40100]); return b })
		if logDamaged {
			change(t, mem, "/store2/raft-engine/0000000000000001.raftlog",
				func(b []byte) []byte { clear(b[4096 : 4096+300000]); return b })
		}
		o := s.options(at)
		o.Forced = nil
		res, accepted, err := accept(t, mem, s, o)
		if err != nil || len(accepted) > 0 {
			t.Fatalf("accepted %v; %v", accepted, err)
		}
		r := s.look(t, mem, res.Plan)
		r.check(t, &counts{})
		r.close(t)
		spared := 0
		for _, region := range res.Plan.Regions {
			if len(region.KeptStores) == 2 {
				spared++
			}
		}
		if (spared > 0) != logDamaged {
			t.Errorf("log damaged: %v; %d regions leave out a replica", logDamaged, spared)
		}
	}
}

// Two stores are lost, and blocks of both logs of the third. The raft log still has writes that
// were in the lost block of the write-ahead log.
func TestWritesComeBackFromTheRaftLog(t *testing.T) {
	a := load(t, "multi3-lost2")
	s := a.survivors("/store2")
	rows := func(mem *vfs.MemFS) map[string]bool {
		out := map[string]bool{}
		for row := range strings.Lines(a.dump(t, mem, "/store2")) {
			out[row] = true
		}
		return out
	}
	want := rows(s.mem)
	mem := s.copyOf(t)
	for name, at := range map[string]int{"/store2/db/000004.log": 753664,
		"/store2/raft-engine/0000000000000001.raftlog": 1064960} {
		change(t, mem, name, func(b []byte) []byte {
			clear(b[at : at+4096])
			return b
		})
	}
	o := s.options(0)
	o.Forced = nil
	_, _, err := accept(t, mem, s, o)
	must(t, err)
	got, lost := rows(mem), 0
	for row := range want {
		if !got[row] {
			lost++
		}
	}
	if lost != 0 {
		t.Errorf("%d of %d rows are lost", lost, len(want))
	}
}

// dump returns the rows of a store at the end of the recording.
func (a *archive) dump(t testing.TB, mem *vfs.MemFS, dir string) string {
	t.Helper()
	s := open(t, mem, dir)
	defer s.Close()
	v, err := s.NewView(mvcc.TS(a.facts.END))
	must(t, err)
	var b bytes.Buffer
	_, err = viewdump.Write(t.Context(), v, &b, viewdump.Options{})
	must(t, err)
	return b.String()
}
