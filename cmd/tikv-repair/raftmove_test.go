package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/raftmoves"
)

// mountedDisk shows another device for some directories, and for all below them.
type mountedDisk struct {
	fsys.FS
	mounts []string
}

func (d mountedDisk) Stat(name string) (vfs.FileInfo, error) {
	st, err := d.FS.Stat(name)
	isOn := func(mount string) bool { return mount != "" && strings.HasPrefix(name+"/", mount+"/") }
	if err != nil || !slices.ContainsFunc(d.mounts, isOn) {
		return st, err
	}
	onDisk, err := vfs.Default.Stat("/")
	return otherDevice{st, onDisk.DeviceID()}, err
}

type otherDevice struct {
	vfs.FileInfo
	device vfs.DeviceID
}

func (o otherDevice) DeviceID() vfs.DeviceID { return o.device }

// movingStore is a store in /data with an unfinished move of its raft log.
type movingStore struct {
	withPDs
	fs  fsys.FS
	log string // the hash of its raft log
}

const inRocksDB, inRaftEngine = "single-raftdb", "single-default"

func newMovingStore(t *testing.T, fixture string, mounts ...string) movingStore {
	mem := fixtures.Mem(t, fixture)
	s := movingStore{withPDs: withPDs{t, mem}, fs: mountedDisk{memfs.New(mem), mounts}}
	var err error
	if _, s.log, err = raftmoves.Log(s.fs, "/data"); err != nil {
		t.Fatal(err)
	}
	raftmoves.Begin(t, s.fs, "/data")
	return s
}

// run is withPDs.run with the mount points.
func (s movingStore) run(status int, line string, parts ...string) string {
	s.t.Helper()
	var out strings.Builder
	env := memEnv(s.mem, &out, &out)
	env.FS = s.fs
	if got := newApp(env).Run(s.t.Context(), strings.Fields(line)); got != status {
		s.t.Fatalf("%s: status %d\n%s", line, got, &out)
	}
	said := strings.Join(strings.Fields(out.String()), " ")
	for _, p := range parts {
		if p, not := strings.CutPrefix(p, "!"); strings.Contains(said, p) == not {
			s.t.Errorf("%s: %q is wanted: %v\n%s", line, p, !not, &out)
		}
	}
	return out.String()
}

func (s movingStore) write(name, content string) { raftmoves.Write(s.t, s.fs, name, content) }

// tree has all files on all volumes, without the undo files.
func (s movingStore) tree() map[string]string {
	all := fixtures.Tree(s.t, s.mem, "/", "")
	maps.DeleteFunc(all, func(p, _ string) bool { return strings.Contains(p, "/tikv-repair") })
	return all
}

// relocate makes a directory of the store one that last_tikv.toml names.
func (s movingStore) relocate(from, to string) {
	s.t.Helper()
	if err := s.mem.Rename(from, to); err != nil {
		s.t.Fatal(err)
	}
	for _, file := range []string{engine.LastConfig, raftmoves.Marker} {
		hurt(s.t, s.mem, "/data/"+file, func(b []byte) []byte {
			return []byte(strings.NewReplacer(from+`"`, to+`"`, from+"//", to+"//").
				Replace(string(b)))
		})
	}
}

// hasOnly demands one raft data set with the entire log, and no marker.
func (s movingStore) hasOnly(want engine.RaftKind) {
	s.t.Helper()
	kind, log, err := raftmoves.Log(fixtures.Disk(s.mem), "/data")
	if _, hasMarker := s.tree()["/data/"+raftmoves.Marker]; err != nil || kind != want ||
		log != s.log || hasMarker {
		s.t.Errorf("%s, the same log: %v, marker: %v, %v", kind, log == s.log, hasMarker, err)
	}
}

func TestCleanEndsAMoveOfTheRaftLog(t *testing.T) {
	t.Parallel()
	const panics, finishes = 1, 0
	revert := func(s movingStore) { raftmoves.Configure(s.t, s.fs, "/data", false) }
	for name, c := range map[string]struct {
		fixture, mount string
		change         func(movingStore)
		status         int
		check, clean   string
		stays          engine.RaftKind
	}{
		"from a mount point": {inRocksDB, "/data/raft", nil, panics,
			"cannot rename the mount point /data/raft", "!Start TiKV", engine.RaftEngine},
		"from a mount point outside": {inRocksDB, "/ssd",
			func(s movingStore) { s.relocate("/data/raft", "/ssd") }, panics,
			"mount point /ssd", "copied from /ssd to /data/raft-engine", engine.RaftEngine},
		"into a mount point": {inRocksDB, "/data/raft-engine", nil, panics,
			"mount point /data/raft-engine", "copied", engine.RaftEngine},
		"inside of a mount point": {inRocksDB, "/data/raft",
			func(s movingStore) { s.relocate("/data/raft-engine", "/data/raft/raft-engine") },
			finishes, "at its next start", "copied", engine.RaftEngine},
		"interrupted": {inRocksDB, "", nil, finishes, "at its next start", "copied",
			engine.RaftEngine},
		"half a marker": {inRocksDB, "/data/raft", func(s movingStore) {
			s.remove("/data/raft-engine")
			s.write("/data/"+raftmoves.Marker, "/data/ra")
		}, panics, "mount point", "!other side", engine.RaftEngine},
		"disabled again": {inRocksDB, "/data/raft", revert, panics, "mount point",
			"only with raft-engine.enable = false", engine.RaftRocks},
		"disabled again, and started": {inRocksDB, "/data/raft",
			func(s movingStore) { revert(s); s.remove("/data/raft-engine") }, finishes,
			"at its next start", "stays in /data/raft", engine.RaftRocks},
		"back": {inRaftEngine, "", nil, finishes, "at its next start", "!Start TiKV",
			engine.RaftEngine},
		"back, into a mount point outside": {inRaftEngine, "/ssd",
			func(s movingStore) { s.relocate("/data/raft", "/ssd") }, panics,
			"!set raft-engine.enable", "other side, /ssd", engine.RaftEngine},
		"back, from a mount point": {inRaftEngine, "/data/raft-engine", nil, panics,
			"first set raft-engine.enable = true", "only with raft-engine.enable = true",
			engine.RaftEngine},
		"only the marker": {inRaftEngine, "/data/raft-engine", func(s movingStore) {
			s.remove("/data/raft")
			s.write("/data/"+raftmoves.Marker, "/data/raft//")
		}, finishes, "is finished", "!Start TiKV", engine.RaftEngine},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMovingStore(t, c.fixture, c.mount)
			if c.change != nil {
				c.change(s)
			}
			before := s.tree()
			screen := s.run(c.status, "check --quick /data", "raft-move", c.check)
			if c.status == panics && lastCommand(t, screen) != "clean /data" {
				t.Fatalf("check does not end with clean:\n%s", screen)
			}
			s.run(1, "mend --dry-run /data", "tikv-repair clean /data")
			s.run(0, "clean --dry-run /data")
			fixtures.SameTree(t, "after a dry run", s.tree(), before)

			s.run(0, "clean --yes /data", c.clean, "!last_tikv.toml", "undo /data")
			s.hasOnly(c.stays)
			s.run(0, "check --quick /data", "!raft-move")
			after := s.tree()
			s.run(0, "clean --yes /data", "Nothing to do")
			fixtures.SameTree(t, "after the same command again", s.tree(), after)

			s.run(0, "undo --yes /data")
			undone := s.tree()
			if _, existed := before["/data/raft-engine"]; !existed {
				delete(undone, "/data/raft-engine") // an empty directory has no data set
			}
			fixtures.SameTree(t, "after undo", undone, before)
			s.run(c.status, "check --quick /data", c.check)
		})
	}
}

func TestConfigChoosesTheEndOfAMove(t *testing.T) {
	t.Parallel()
	s := newMovingStore(t, inRocksDB, "/data/raft")
	s.write("/tikv.toml", "[raft-engine]\nenable = false\n")
	s.run(0, "check --quick --config /tikv.toml /data", "at its next start")
	s.run(0, "clean --yes --config /tikv.toml /data", "stays in /data/raft")
	s.hasOnly(engine.RaftRocks)
}

func TestCleanEncryptsItsCopyOfTheRaftLog(t *testing.T) {
	t.Parallel()
	s := newMovingStore(t, inRocksDB, "/data/raft")
	fixtures.Encrypt(t, s.mem, "/data")
	s.write("/master.key", strings.Repeat("07", 32)+"\n")
	before := s.tree()
	s.run(0, "clean --yes --master-key-file /master.key /data", "copied")
	s.hasOnly(engine.RaftEngine)
	raw, err := fsys.ReadFile(s.fs, "/data/raft-engine/0000000000000002.raftlog", fsys.LargeFile)
	if err != nil || strings.HasPrefix(string(raw), "RAFT-LOG") {
		t.Errorf("the file is not encrypted: %v", err)
	}
	s.run(0, "undo --yes --master-key-file /master.key /data")
	fixtures.SameTree(t, "after undo", s.tree(), before)
}

func TestCleanKeepsNoDoubtfulSideOfAMove(t *testing.T) {
	t.Parallel()
	s := newMovingStore(t, inRocksDB, "/data/raft")
	refuses := func(line string, parts ...string) {
		t.Helper()
		before := s.tree()
		s.run(2, line, parts...)
		fixtures.SameTree(t, line, s.tree(), before)
	}
	refuses("clean --yes --raft-dir /data/raft-engine /data", "is incomplete")

	// A damaged source is not copied. It stays for mend, if the other side is no better.
	damageSource := func() {
		hurt(t, s.mem, "/data/raft/000004.log", func(b []byte) []byte { return b[:len(b)/2] })
	}
	damageSource()
	s.run(0, "clean --yes /data", "stays in /data/raft", "!copied")
	s.run(1, "check --quick /data", "!raft-move")

	// TiKV had finished its copy.
	finished := newMovingStore(t, inRocksDB)
	finished.run(0, "clean --yes /data")
	s = newMovingStore(t, inRocksDB, "/data/raft")
	s.remove("/data/raft-engine")
	if err := fixtures.ClonePath(finished.mem, s.mem, "/data/raft-engine"); err != nil {
		t.Fatal(err)
	}
	damageSource()
	refuses("clean --yes /data", "is damaged", "clean --raft-dir /data/raft-engine /data")
	s.run(0, "clean --yes --raft-dir /data/raft-engine /data", "other side, /data/raft,")
	s.hasOnly(engine.RaftEngine)

	// A volume that is not mounted looks like a finished move.
	s = newMovingStore(t, inRocksDB)
	s.remove("/data/raft")
	refuses("clean --yes /data", "mount all volumes")

	// The copy of a store still names the raft-engine of its original.
	s = newMovingStore(t, inRocksDB)
	s.relocate("/data/raft-engine", "/ssd")
	if err := s.mem.Rename("/data", "/copy"); err != nil {
		t.Fatal(err)
	}
	s.run(2, "clean --yes /copy", "may belong to another store")
}

// TiKV panics at a marker with an old path, so the clean of a moved store must take both files.
func TestCleanEndsTheMoveOfAMovedStore(t *testing.T) {
	t.Parallel()
	s := newMovingStore(t, inRocksDB)
	for _, file := range []string{engine.LastConfig, raftmoves.Marker} {
		hurt(t, s.mem, "/data/"+file, func(b []byte) []byte {
			return []byte(strings.ReplaceAll(string(b), "/data", "/old"))
		})
	}
	before := s.tree()
	s.run(0, "clean --yes /data", "copied", "last_tikv.toml moved")
	s.hasOnly(engine.RaftEngine)
	s.run(0, "undo --yes /data")
	fixtures.SameTree(t, "after undo", s.tree(), before)

	s.remove("/data/" + engine.LastConfig)
	s.run(1, "check --quick /data", "the marker does not match")
}

// TiKV begins a move before it opens its database.
func TestUndoOfAMoveRefusesAfterAStart(t *testing.T) {
	t.Parallel()
	s := newMovingStore(t, inRaftEngine)
	s.run(0, "clean --yes /data")
	raftmoves.Begin(t, s.fs, "/data")
	before := s.tree()
	s.run(12, "undo --yes /data", "exists again")
	fixtures.SameTree(t, "after the refusal", s.tree(), before)
}

// All repairs refuse a store with the marker, so its end comes first, but only if one is needed.
func TestCheckOfAClusterWithAMove(t *testing.T) {
	t.Parallel()
	const check = "check /store0 /store1 /store2"
	sound := withPDs{t, fixtures.Mem(t, "v857-power3")}
	raftmoves.Begin(t, memfs.New(sound.mem), "/store1")
	sound.run(0, check, "raft-move", "start the cluster")

	damaged := withPDs{t, fixtures.Mem(t, "v857-power3-nosst")}
	raftmoves.Begin(t, memfs.New(damaged.mem), "/store0")
	damaged.paste(1, check, "tikv-repair clean /store0")
	damaged.paste(1, check, "tikv-repair recover", "!raft-move")
}
