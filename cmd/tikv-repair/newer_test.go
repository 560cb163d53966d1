package main

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// These tests edit stores as a TiKV might write them that is newer than the tool.

// withFixture returns a copy of a fixture with its PD, for a parallel test.
func withFixture(t *testing.T, name string) withPDs {
	t.Parallel()
	return withPDs{t, fixtures.Mem(t, name, fixtures.WithPD())}
}

// filesIn returns the paths of the files with content whose names contain a text, sorted.
func (w withPDs) filesIn(dir, part string) (paths []string) {
	names, err := w.mem.List(dir)
	w.must(err)
	for _, name := range slices.Sorted(slices.Values(names)) {
		st, err := w.mem.Stat(dir + "/" + name)
		if err == nil && st.Size() > 0 && strings.Contains(name, part) {
			paths = append(paths, dir+"/"+name)
		}
	}
	return paths
}

// editEach changes the bytes of some files in place.
func (w withPDs) editEach(paths []string, edit func(b []byte)) {
	if len(paths) == 0 {
		w.t.Fatal("there is no file to edit")
	}
	for _, path := range paths {
		hurt(w.t, w.mem, path, func(b []byte) []byte { edit(b); return b })
	}
}

// editRecords changes the records of a file in RocksDB's log format, and keeps its checksums right.
func (w withPDs) editRecords(path string, edit func(records [][]byte) [][]byte) {
	hurt(w.t, w.mem, path, func(b []byte) []byte {
		var records [][]byte
		for r := record.NewReader(bytes.NewReader(b), 0); ; {
			one, err := r.Next()
			if err != nil {
				break
			}
			content, err := io.ReadAll(one)
			w.must(err)
			records = append(records, content)
		}
		var out bytes.Buffer
		writer := record.NewWriter(&out)
		for _, r := range edit(records) {
			_, err := writer.WriteRecord(r)
			w.must(err)
		}
		w.must(writer.Close())
		return out.Bytes()
	})
}

// look calls fn with an opened store.
func (w withPDs) look(dir string, fn func(*scan.Store)) {
	s, err := scan.Open(memfs.New(w.mem), dir, scan.Options{})
	w.must(err)
	fn(s)
	w.must(s.Close())
}

func (w withPDs) put(dir string, records ...report.Record) {
	w.must(many.Put(memfs.New(w.mem), dir, records...))
}

// newWAL adds a write-ahead log with one record, and returns its path.
func (w withPDs) newWAL(dir string) string {
	w.put(dir, report.Record{CF: "default", Key: mvcc.DataKey([]byte("new"), 1),
		Value: []byte("v")})
	return slices.Max(w.filesIn(dir+"/db", ".log"))
}

// deletingAdvice are the commands and flags that would delete what the tool does not understand.
var deletingAdvice = []string{"!repair mend", "!--force=", "!--failed-stores", "!repair tombstone",
	"!is damaged"}

// expectUnsupported demands that check and each of some repairs name a format, advise nothing that
// deletes it, and change no byte. The repairs accept all problems of damage.
func (w withPDs) expectUnsupported(reason, dirs string, repairs ...string) {
	w.t.Helper()
	before := fixtures.Tree(w.t, w.mem, "/", "tikv-repair")
	said := append([]string{reason, "a newer release of this tool"}, deletingAdvice...)
	w.run(1, "check "+dirs, append(said, "unsupported-format")...)
	for _, line := range repairs {
		var out bytes.Buffer
		args := append(strings.Fields(line), "--yes",
			"--force=unreadable-keys,damaged-file,wal-damage,raft-log-damage,unsupported-format")
		status := newApp(memEnv(w.mem, &out, &out)).Run(w.t.Context(), args)
		text := strings.Join(strings.Fields(out.String()), " ")
		if status != 1 && status != 2 || !strings.Contains(text, reason) ||
			strings.Contains(text, "--failed-stores") || strings.Contains(text, "repair mend") {
			w.t.Errorf("%s: status %d\n%s", line, status, &out)
		}
	}
	fixtures.SameTree(w.t, "the stores", fixtures.Tree(w.t, w.mem, "/", "tikv-repair"), before)
}

// raftEngineVersionAt is the offset of the last byte of the version in a file of raft-engine.
const raftEngineVersionAt = 60

func setRaftEngineVersion3(b []byte) { b[raftEngineVersionAt] = 3 }

func TestNewerFileFormatsAreLeftAlone(t *testing.T) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	appendRecord := func(r ...byte) func([][]byte) [][]byte {
		return func(records [][]byte) [][]byte { return append(records, r) }
	}
	for reason, edit := range map[string]func(w withPDs){
		"file header: version 3": func(w withPDs) {
			w.editEach(w.filesIn("/store0/raft-engine", "0000"), setRaftEngineVersion3)
		},
		"item type 4": func(w withPDs) {
			items := []byte{1, 9, 4} // one item, of the region 9
			batch := binary.BigEndian.AppendUint64(nil, uint64(16+len(items)+4)<<8)
			batch = append(binary.BigEndian.AppendUint64(batch, 16), items...)
			var end int64
			var number uint64
			w.look("/store0", func(s *scan.Store) {
				last := s.RaftReport.Files[len(s.RaftReport.Files)-1]
				end, number = last.Valid, last.Seq
			})
			sum := crc32.ChecksumIEEE(items) ^ uint32(number)
			batch = binary.LittleEndian.AppendUint32(batch, sum)
			hurt(w.t, w.mem, slices.Max(w.filesIn("/store0/raft-engine", ".raftlog")),
				func(b []byte) []byte { return append(b[:end], batch...) })
		},
		"table format version 7": func(w withPDs) {
			w.editEach(w.filesIn("/store0/db", ".sst"), func(b []byte) { b[len(b)-12] = 7 })
		},
		"unknown tag 77": func(w withPDs) {
			w.editRecords(w.filesIn("/store0/db", "MANIFEST")[0], appendRecord(77, 0))
		},
		"edit has unknown tag 15": func(w withPDs) {
			w.editRecords(w.filesIn("/store0/db/titandb", "MANIFEST")[0], appendRecord(15, 0))
		},
		"write batch record 0x1A": func(w withPDs) {
			w.editRecords(w.newWAL("/store0"), func(records [][]byte) [][]byte {
				records[0][12] = 0x1A
				return records
			})
		},
		"log record type 130": func(w withPDs) {
			w.editEach([]string{w.newWAL("/store0")}, func(b []byte) {
				b[6] = 130
				sum := crc32.Checksum(b[6:], castagnoli)
				binary.LittleEndian.PutUint32(b, (sum>>15|sum<<17)+0xa282ead8)
			})
		},
		"API version V3": func(w withPDs) {
			var id raftstate.StoreIdent
			w.look("/store0", func(s *scan.Store) { id = s.Ident })
			id.APIVersion = 3
			w.put("/store0",
				report.Record{CF: "default", Key: raftstate.StoreIdentKey(), Value: id.Encode()})
		},
	} {
		t.Run(reason, func(t *testing.T) {
			w := withFixture(t, "v857-power3")
			edit(w)
			w.expectUnsupported(reason, threeStores, "recover"+threeStores,
				"recover --to-ts consistent"+threeStores, "mend --other-replicas=whole /store0")
			w.run(1, "check /store0", append([]string{"unsupported-format"}, deletingAdvice...)...)
		})
	}
}

func TestNewerBlobFilesAreLeftAlone(t *testing.T) {
	w := withFixture(t, "single-titan")
	w.editEach(w.filesIn("/data/db/titandb", ".blob"), func(b []byte) { b[4] = 4 })
	w.expectUnsupported("blob file has version 4", "/data", "recover /data", "mend /data")
}

// No checksum covers these fields, so one file alone shows no newer format.
func TestOneUnknownFormatIsDamage(t *testing.T) {
	for name, c := range map[string]struct {
		dir, suffix string
		flip        func([]byte)
	}{
		"checksum type":   {"/data/db", ".sst", func(b []byte) { b[len(b)-53] = 5 }},
		"table version":   {"/data/db", ".sst", func(b []byte) { b[len(b)-12] = 10 }},
		"blob version":    {"/data/db/titandb", ".blob", func(b []byte) { b[4] ^= 4 }},
		"blob flags":      {"/data/db/titandb", ".blob", func(b []byte) { b[8] ^= 4 }},
		"blob dictionary": {"/data/db/titandb", ".blob", func(b []byte) { b[8] ^= 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			w := withFixture(t, "single-titan")
			s, files := &site{T: t, mem: w.mem}, w.filesIn(c.dir, c.suffix)
			w.editEach(files[len(files)-1:], c.flip)
			out, _ := s.run(1, "check /data")
			s.wantTexts(out, "damaged-file", "!unsupported-format")
			w.editEach(files[:len(files)-1], c.flip)
			out, _ = s.run(1, "check /data")
			s.wantTexts(out, "unsupported-format")
		})
	}
}

// Without these files, a command cannot even begin.
func TestNewerKeysAndPDAreLeftAlone(t *testing.T) {
	const encrypted = " --master-key-file /master.key /data"
	setVersion3 := func(b []byte) { b[0] = 3 }
	for file, c := range map[string]struct {
		fixture, args string
		edit          func([]byte)
	}{
		"/data/file.dict": {"v857-encrypted", encrypted, setVersion3},
		"/data/key.dict":  {"v857-encrypted", encrypted, setVersion3},
		"/pd/member/snap/db": {"multi3-lost2", " --pd /pd" + threeStores, func(b []byte) {
			for _, meta := range [][]byte{b[16:], b[4096+16:]} {
				meta[4] = 3
				sum := fnv.New64a()
				sum.Write(meta[:56])
				binary.LittleEndian.PutUint64(meta[56:], sum.Sum64())
			}
		}},
	} {
		t.Run(file, func(t *testing.T) {
			w := withFixture(t, c.fixture)
			w.editEach([]string{file}, c.edit)
			dirs := strings.Fields(c.args)
			store := dirs[len(dirs)-1]
			before := w.filesIn(store, "")
			for _, command := range []string{"check", "recover --yes"} {
				w.run(2, command+c.args,
					append([]string{"version 3", "a newer release"}, deletingAdvice...)...)
			}
			if after := w.filesIn(store, ""); !slices.Equal(after, before) { // such as a fence
				t.Errorf("the store has the files %v", after)
			}
		})
	}
}

func TestFilesOfANewerToolAreLeftAlone(t *testing.T) {
	w := withFixture(t, "multi3-lost2")
	raiseFormat := func(path string) {
		hurt(t, w.mem, path, func(b []byte) []byte {
			return regexp.MustCompile(`"format": ?\d`).ReplaceAll(b, []byte(`"format":9`))
		})
	}
	w.run(0, "collect -o /report /store0")
	w.run(0, "plan --failed-stores 4,5 -o /plan /report")
	w.run(0, "recover --yes --failed-stores 4,5 /store0")
	repairs, err := w.mem.List("/store0/tikv-repair")
	w.must(err)
	raiseFormat("/plan")
	raiseFormat("/store0/tikv-repair/" + slices.Max(repairs) + "/journal.json")
	before := fixtures.Tree(t, w.mem, "/", "nothing")
	for _, line := range []string{"apply --yes --plan /plan /store1", "undo --yes /store0",
		"discard --yes /store0"} {
		var out bytes.Buffer
		status := newApp(memEnv(w.mem, &out, &out)).Run(t.Context(), strings.Fields(line))
		if status == 0 || !strings.Contains(out.String(), "format 9") {
			t.Errorf("%s: status %d\n%s", line, status, &out)
		}
	}
	fixtures.SameTree(t, "the files", fixtures.Tree(t, w.mem, "/", "nothing"), before)
}

func TestReadersGoOnBesideANewerFormat(t *testing.T) {
	w := withFixture(t, "v857-power3")
	rows := w.run(0, "scan --cf write --limit 50 /store0")
	w.editEach(w.filesIn("/store0/raft-engine", "0000"), setRaftEngineVersion3)
	if after := w.run(0, "scan --cf write --limit 50 /store0"); !bytes.Equal(after, rows) {
		t.Error("scan prints other records")
	}
	w.run(2, "inspect /store0", "unsupported-format", "file header: version 3", "egions")
}

func TestOneOddVersionIsDamage(t *testing.T) {
	w := withFixture(t, "v857-power3")
	w.editEach(w.filesIn("/store0/raft-engine", ".raftlog")[:1], setRaftEngineVersion3)
	w.run(0, "recover --yes"+threeStores, "!unsupported")
	w.run(0, "check"+threeStores)
}

// recordsOfTypeX returns n records of a column family with a type that no TiKV has.
func recordsOfTypeX(cf string, n int) (records []report.Record) {
	for i := range n {
		user := append([]byte("t\x80odd"), byte(i))
		r := report.Record{CF: cf, Key: mvcc.DataKey(user, 100), Value: []byte{'X', 99}}
		if cf == "lock" {
			r.Key = mvcc.LockKey(user)
		}
		records = append(records, r)
	}
	return records
}

func TestNewerRecordTypesAreLeftAlone(t *testing.T) {
	for name, c := range map[string]struct {
		cf string
		n  int
	}{"100 write records": {"write", 100}, "100 lock records": {"lock", 100},
		"1 write record": {"write", 1}} {
		t.Run(name, func(t *testing.T) {
			w := withFixture(t, "multi3-lost2")
			for _, dir := range strings.Fields(threeStores) {
				w.put(dir, recordsOfTypeX(c.cf, c.n)...)
			}
			w.expectUnsupported(name+" of type 'X'", threeStores, "recover"+threeStores,
				"mend --key all --other-store /store1 --other-store /store2 /store0")
			if c.cf == "lock" { // reset searches for no damage, and meets the record itself
				w.run(1, "reset --yes --safe-point 1 --to-ts 470610560755433477"+threeStores,
					append([]string{"a newer TiKV may have"}, deletingAdvice...)...)
			}
			if c.n > 1 {
				w.expectUnsupported(name, "/store0", "mend --key all /store0",
					"recover --failed-stores 4,5 /store0")
			}
		})
	}
}

func TestOddRecordsOfOneReplicaAreDamage(t *testing.T) {
	for _, n := range []int{1, 100} {
		t.Run(strings.Repeat("X", min(n, 3)), func(t *testing.T) {
			w := withFixture(t, "multi3-lost2")
			w.put("/store0", recordsOfTypeX("write", n)...)
			w.run(1, "check"+threeStores, "bad-record", "repair recover", "!unsupported")
			w.run(0, "recover --yes"+threeStores)
			w.run(0, "check"+threeStores)
		})
	}
}

func TestNewerRegionRecordsAreLeftAlone(t *testing.T) {
	for reason, edit := range map[string]func(*raft_serverpb.RegionLocalState){
		"state 5": func(m *raft_serverpb.RegionLocalState) { m.State = 5 },
		"role 4":  func(m *raft_serverpb.RegionLocalState) { m.Region.Peers[0].Role = 4 },
	} {
		t.Run(reason, func(t *testing.T) {
			w := withFixture(t, "multi3-lost2")
			for _, dir := range strings.Fields(threeStores) {
				var m raft_serverpb.RegionLocalState
				w.look(dir, func(s *scan.Store) {
					r, _ := s.Region(logRegion)
					w.must(m.Unmarshal(r.State.Raw))
				})
				edit(&m)
				value, err := m.Marshal()
				w.must(err)
				w.put(dir,
					report.Record{CF: "raft", Key: raftstate.RegionStateKey(logRegion),
						Value: value})
			}
			w.expectUnsupported(reason, threeStores, "recover"+threeStores)
		})
	}
}

// logRegion is a region of multi3-lost2.
const logRegion = 10

// appendAdmin adds a committed admin command to the log of a region. more are further fields.
func (w withPDs) appendAdmin(dir string, region uint64, kind raft_cmdpb.AdminCmdType,
	more ...byte) {
	w.must(many.AppendEntry(memfs.New(w.mem), dir, region,
		func(r raftstate.Region) eraftpb.Entry {
			epoch := &metapb.RegionEpoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version}
			data, err := (&raft_cmdpb.RaftCmdRequest{
				Header:       &raft_cmdpb.RaftRequestHeader{RegionId: r.ID, RegionEpoch: epoch},
				AdminRequest: &raft_cmdpb.AdminRequest{CmdType: kind}}).Marshal()
			w.must(err)
			return eraftpb.Entry{Data: append(data, more...)}
		}))
}

func TestNewerLogEntriesAreLeftAlone(t *testing.T) {
	newField := []byte{0x1A, 3, 0x88, 0x01, 1} // field 17 of the admin command
	for reason, add := range map[string]func(withPDs){
		"admin command 16 is not known": func(w withPDs) {
			w.appendAdmin("/store0", logRegion, 16, newField...)
		},
		"fields that this version does not know": func(w withPDs) {
			w.appendAdmin("/store0", logRegion, raft_cmdpb.AdminCmdType_CompactLog, newField...)
		},
		"Entry: type 3": func(w withPDs) {
			w.must(many.AppendEntry(memfs.New(w.mem), "/store0", logRegion,
				func(raftstate.Region) eraftpb.Entry { return eraftpb.Entry{EntryType: 3} }))
		},
	} {
		t.Run(reason, func(t *testing.T) {
			w := withFixture(t, "multi3-lost2")
			add(w)
			w.expectUnsupported(reason, "/pd /store0", "recover --failed-stores 4,5 /store0",
				"recover --failed-stores 4,5 --to-ts consistent /store0",
				"cut-tail --regions 10 --force=raft-tail,multi-store /store0")
		})
	}
}

func TestOddLogEntryOfOneReplicaIsNoNewFormat(t *testing.T) {
	w := withFixture(t, "multi3-lost2")
	const idleRegion = 2 // its logs have the same length
	w.appendAdmin("/store0", idleRegion, 16)
	w.appendAdmin("/store1", idleRegion, raft_cmdpb.AdminCmdType_TransferLeader)
	w.appendAdmin("/store2", idleRegion, raft_cmdpb.AdminCmdType_TransferLeader)
	w.run(0, "recover --yes"+threeStores, "!unsupported")
	w.run(0, "check"+threeStores)
}

func TestNewerReleaseLineRefuses(t *testing.T) {
	const repair = "recover --yes --failed-stores 4,5 --pd /pd /store0"
	setPD := func(w withPDs, version string) {
		w.swap("/pd/member/snap/db", `"cluster-version":"8.5.7"`, `"cluster-version":"`+version+`"`)
	}
	for says, edit := range map[string]func(withPDs){
		"PD's cluster-version has TiKV 9.9.9": func(w withPDs) { setPD(w, "9.9.9") },
		"has RocksDB 11.": func(w withPDs) {
			w.swap(slices.Max(w.filesIn("/store0/db", "OPTIONS")), "rocksdb_version=8.",
				"rocksdb_version=11.")
		},
	} {
		t.Run(says, func(t *testing.T) {
			w := withFixture(t, "v857-power3")
			edit(w)
			before := fixtures.Tree(t, w.mem, "/", "tikv-repair")
			w.run(0, "check /pd /store0", "warning", "newer-release", says)
			w.run(1, repair, says, "--force=newer-release")
			fixtures.SameTree(t, "the stores", fixtures.Tree(t, w.mem, "/", "tikv-repair"), before)
			w.run(0, repair+" --force=newer-release", "newer-release")
		})
	}
	t.Run("a patch only warns", func(t *testing.T) {
		w := withFixture(t, "v857-power3")
		setPD(w, "8.5.9")
		w.run(0, repair, "newer-release", "TiKV 8.5.9")
	})
	t.Run("an edit of a region", func(t *testing.T) {
		w := withFixture(t, "multi3-lost2")
		w.swap(slices.Max(w.filesIn("/store0/db", "OPTIONS")), "rocksdb_version=8.",
			"rocksdb_version=11.")
		w.run(1, "tombstone --yes --regions 10 /store0", "--force=newer-release")
	})
}

func TestNewerDeploymentRefusesBeforeAnyServerStops(t *testing.T) {
	p := newProd(t, "")
	p.ofTiup("meta.yaml", "\ntidb_version: v10.1.0")
	p.want(1, recoverProd, "the deployment has TiKV 10.1.0", "--force=newer-release")
	if ran := p.ran(); ran != "" {
		t.Errorf("tiup has run: %s", ran)
	}
	p.want(0, recoverProd+",newer-release", "newer-release")
}

func TestCheckForPromisesNothingAboutAnUnknownLine(t *testing.T) {
	w := withFixture(t, "v857-power3")
	w.run(1, "check --for 10.0.0 /store0", "does not know TiKV 10.0.0", "!will open",
		"!start the cluster")
	w.run(0, "check --for 8.5.9 /store0", "newer-release", "will open")
	w.run(0, "check --for 8.5.8 /store0", "!newer-release", "will open")
}
