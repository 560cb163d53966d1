package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/badinput"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// sick is a kind of file that is damaged.
type sick struct {
	name  string
	tries int // flipped bytes; a third as many cuts
	// What no reader can know, because a killed process leaves the same. cuts: the file grows at
	// its end, and one that was cut short lacks what was being written. flips: raft-engine takes a
	// batch that does not check for the end of its newest file. Both are told of as a note, with
	// exit status 0.
	cuts, flips bool
	// spare: no other file knows that this one should be there.
	spare bool
}

// readAll are the commands that read, with DIR for the store.
var readAll = []string{
	"inspect DIR", "check DIR", "check --quick DIR", "region DIR", "raft-log --region REGION DIR",
	"scan --cf write DIR", "scan --cf default DIR", "scan --cf raft DIR", "dump --at T DIR",
	"mvcc --key KEY DIR", "verify --to-ts END DIR", "collect DIR -o /report",
}

// ward is a store that is damaged in memory, and what every command says about it when it is sound.
type ward struct {
	t    *testing.T
	mem  *vfs.MemFS
	dir  string
	args [][]string
	good []said
	runs int // of all commands on damaged files
}

type said struct {
	status    int
	out, talk string
}

var speed = regexp.MustCompile(`in [0-9.]+ s, [0-9.]+ MB/s`)

func (w *ward) run(args []string) said {
	var stdout, stderr bytes.Buffer
	status := newApp(memEnv(w.mem, &stdout, &stderr)).Run(context.Background(), args)
	if args[0] == "collect" && status == 0 {
		b, err := fsys.ReadFile(memfs.New(w.mem), "/report", fsys.LargeFile)
		if err != nil {
			w.t.Fatal(err)
		}
		stdout.Write(b)
	}
	return said{status, speed.ReplaceAllString(stdout.String(), ""), stderr.String()}
}

func admit(t *testing.T, mem *vfs.MemFS, dir string, at, end uint64, region int, key string) *ward {
	t.Helper()
	w := &ward{t: t, mem: mem, dir: dir}
	fill := strings.NewReplacer("DIR", dir, "REGION", fmt.Sprint(region), "KEY", key,
		"T", fmt.Sprint(at), "END", fmt.Sprint(end))
	for _, c := range readAll {
		args := strings.Fields(fill.Replace(c))
		w.args = append(w.args, append(args, "--threads", "1", "--progress", "none"))
		w.good = append(w.good, w.run(w.args[len(w.args)-1]))
	}
	return w
}

// try damages one file, runs every command, and puts the file back.
func (w *ward) try(f sick, label string, hurt []byte) {
	name := path.Join(w.dir, f.name)
	fs := memfs.New(w.mem)
	whole, err := fsys.ReadFile(fs, name, fsys.LargeFile)
	if err != nil {
		w.t.Fatal(err)
	}
	put := func(b []byte) {
		if err := fsys.WriteFileSync(fs, name, b, ""); err != nil {
			w.t.Fatal(err)
		}
	}
	if hurt == nil {
		err = fs.Remove(name)
	} else {
		put(hurt)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	defer put(whole)
	for i, args := range w.args {
		if w.runs++; !fixtures.Takes(w.runs, 5) {
			continue // each file gets other commands
		}
		got, good := w.run(args), w.good[i]
		args = args[:len(args)-4]
		fail := func(what string) {
			w.t.Errorf("%s: %s: exit %d%s\n%s%s", label, args, got.status, what, clipped(got.out),
				got.talk)
		}
		named := strings.Contains(got.out+got.talk, path.Base(f.name)) ||
			hurt == nil && strings.Contains(got.out+got.talk, path.Dir(name))
		switch {
		case got.status == good.status && got.out == good.out:
		case hurt == nil && f.spare:
		case args[0] == "collect" && got.status == 0 && named:
			// The report has the damage, too, and plan refuses it by name.
		case got.status == 0 && named && (f.cuts && len(hurt) < len(whole) || f.flips):
		case got.status == 0:
			fail(" and other output")
		case got.status != 1 && got.status != 2:
			fail("")
		case !named:
			fail(", and the damaged file is not named")
		}
	}
}

func clipped(s string) string { return s[:min(len(s), 300)] }

// Whatever is damaged: a command that reads either says what it says about the sound store, or it
// names the damage and does not exit with 0. Only collect does: the plan decides what to do.
func TestReadersNameDamage(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct {
		fixture, dir string
		region       int
		files        []sick
	}{
		{badinput.Fixture, badinput.DataDir, 6, []sick{
			{name: "db/CURRENT", tries: 9},
			{name: "db/MANIFEST-000005", tries: 30},
			{name: "db/OPTIONS-000015", tries: 12, spare: true},
			{name: "db/IDENTITY", tries: 3},
			{name: "db/000004.log", tries: 24, cuts: true, spare: true},
			{name: "db/000018.log", tries: 24, cuts: true, spare: true},
			{name: "db/000020.sst", tries: 24},
			{name: "db/000021.sst", tries: 24},
			{name: "db/000022.sst", tries: 24},
			{name: "raft-engine/0000000000000001.raftlog", tries: 24, cuts: true, flips: true},
			{name: "raft-engine/0000000000000001.rewrite", tries: 9, cuts: true},
		}},
		{"single-titan", "/data", 14, []sick{
			{name: "db/titandb/000005.blob", tries: 9},
			{name: "db/titandb/000008.blob", tries: 9},
			{name: "db/titandb/CURRENT", tries: 2},
			{name: "db/titandb/MANIFEST-000001", tries: 6, cuts: true},
			{name: "db/000060.sst", tries: 6},
		}},
		{"single-raftdb", "/data", 14, []sick{
			{name: "raft/000004.log", tries: 6, cuts: true, spare: true},
			{name: "raft/CURRENT", tries: 2},
			{name: "raft/MANIFEST-000005", tries: 3, cuts: true},
			{name: "raft/OPTIONS-000007", tries: 1, spare: true},
		}},
	} {
		t.Run(c.fixture, func(t *testing.T) {
			mem := fixtures.Mem(t, c.fixture)
			if c.fixture == badinput.Fixture {
				mem = badinput.SmallStore(t)
			}
			facts := fixtures.Facts(t, c.fixture)
			w := admit(t, mem, c.dir, uint64(facts.T2), uint64(facts.END), c.region, "72")
			for i, g := range w.good {
				if g.status != 0 {
					t.Logf("the sound store: %s: exit %d\n%s", w.args[i], g.status, g.talk)
				}
			}
			const seed = 1
			r := rand.New(rand.NewPCG(seed, 0))
			for _, f := range c.files {
				w.damage(f, r)
			}
		})
	}
}

// damage hurts a file in many places, one at a time.
func (w *ward) damage(f sick, r *rand.Rand) {
	whole, err := fsys.ReadFile(memfs.New(w.mem), path.Join(w.dir, f.name), fsys.LargeFile)
	if err != nil {
		w.t.Fatal(err)
	}
	w.try(f, f.name+" is missing", nil)
	end := len(bytes.TrimRight(whole, "\x00")) // behind it is preallocated space
	for n := range f.tries {
		off, bit := r.IntN(end), r.IntN(8)
		cut := r.IntN(end)
		for whole[cut] == 0 && cut < end-1 {
			cut++ // an end of zeros is preallocated space
		}
		if !fixtures.Takes(n, min(12, f.tries)) {
			continue
		}
		hurt := slices.Clone(whole)
		hurt[off] ^= 1 << bit
		w.try(f, fmt.Sprintf("%s, byte %d of %d ^ %02x", f.name, off, len(whole), 1<<bit), hurt)
		if n%3 == 0 {
			w.try(f, fmt.Sprintf("%s cut to %d of %d bytes", f.name, cut+1, len(whole)),
				slices.Clone(whole[:cut+1]))
		}
	}
}

var costs = regexp.MustCompile(`; (it has data of|\d+ visible value).*`)

// check and verify say the same about a damaged file. verify reads on behind it, and adds which
// rows are missing. reset repairs the file, or refuses. collect names what is lost: apply repairs
// the store.
func TestDamageHasOneName(t *testing.T) {
	fixtures.Long(t)
	const dir = "/data"
	at := fmt.Sprint(fixtures.Facts(t, "single-titan").T2)
	flipped := func(at int) func([]byte) []byte {
		return func(b []byte) []byte { b[at] ^= 1; return b }
	}
	for _, c := range []struct {
		file, name  string
		hurt        func([]byte) []byte // nil: the file is gone
		needsRepair bool
	}{
		{"db/000065.log", "error wal-damage", flipped(70_000), true},
		{"db/000064.sst", "error damaged-file", nil, true},
		{"db/titandb/000008.blob", "error damaged-file", nil, true},
		{"db/OPTIONS-000015", "error damaged-file", func([]byte) []byte {
			return []byte("[Version")
		}, true},
	} {
		t.Run(path.Base(c.file), func(t *testing.T) {
			w := &ward{t: t, mem: fixtures.Mem(t, "single-titan"), dir: dir}
			fs, name := memfs.New(w.mem), path.Join(dir, c.file)
			b, err := fsys.ReadFile(fs, name, fsys.LargeFile)
			if err == nil {
				err = fs.Remove(name)
			}
			if err == nil && c.hurt != nil {
				err = fsys.WriteFileSync(fs, name, c.hurt(b), "")
			}
			if err != nil {
				t.Fatal(err)
			}
			checked := w.run([]string{"check", "--verbose", dir}).out
			_, found, ok := strings.Cut(checked, c.name+", "+name)
			if !ok {
				t.Fatalf("check does not name it:\n%s", checked)
			}
			// check has read everything and adds behind a semicolon what the damage costs.
			what, _, _ := strings.Cut(found, "\n  next: ")
			where, why, _ := strings.Cut(costs.ReplaceAllString(what, ""), "\n  ")
			if got := w.run([]string{"verify", "--verbose", "--to-ts", at, dir}); got.status == 0 ||
				!strings.Contains(got.talk, ", "+name+where+"\n") ||
				!strings.Contains(got.talk, why) {
				t.Errorf("verify: exit %d, want%s\n%s", got.status, what, got.talk)
			}
			if got := w.run([]string{"collect", dir, "-o", "/report"}); got.status != 0 ||
				!strings.Contains(got.talk, name) || strings.Contains(got.talk, "next: ") {
				t.Errorf("collect: exit %d\n%s", got.status, got.talk)
			}
			reset := w.run([]string{"reset", "--to-ts", at, "--safe-point", "1", "-n", dir})
			isHandled := reset.status == 1 || strings.Contains(reset.out, "\nDamage in ")
			if c.needsRepair && !isHandled ||
				!strings.Contains(reset.out+reset.talk, path.Base(name)) {
				t.Errorf("reset: exit %d\n%s%s", reset.status, reset.out, reset.talk)
			}
		})
	}
}

// The commands that read TiDB's tables keep to the same rule. The statements of diff are run on a
// cluster that serves, so damage must not add one.
func TestTablesNameDamage(t *testing.T) {
	w := &ward{t: t, mem: shop.Mem(t), dir: "/data"}
	const times = "--from 470609716838400000 --to 470609874124800000 "
	for _, c := range []string{"tables",
		"dump --format sql --at 470609874124800000 --table shop.orders", "diff " + times, "diff --format sql " + times} {
		args := append(strings.Fields(c), "/data", "--threads", "1", "--progress", "none")
		w.args, w.good = append(w.args, args), append(w.good, w.run(args))
	}
	r := rand.New(rand.NewPCG(1, 0))
	for _, f := range []sick{{name: "db/000016.sst", tries: 6},
		{name: "db/000018.sst", tries: 12}} {
		w.damage(f, r)
	}
}

// TestDamagedLastConfig: TiKV stops at each start if it cannot parse last_tikv.toml, as after a
// power failure. mend moves the file away, and TiKV writes a new one.
func TestDamagedLastConfig(t *testing.T) {
	const file = "/data/last_tikv.toml"
	for name, content := range map[string]string{"empty": "", "zeros": "\x00", "cut": "a = tr"} {
		mem := fixtures.Mem(t, "single-default")
		fs := memfs.New(mem)
		if err := fsys.WriteFileSync(fs, file, []byte(content), ""); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			status     int
			line, says string
		}{
			{1, "check --quick /data", "error damaged-file, " + file},
			{0, "mend --yes /data", "~ " + file},
			{0, "check --quick /data", "no errors were found"},
			{0, "undo --yes /data", ""},
			{1, "check --quick /data", "error damaged-file, " + file},
		} {
			status, said, errs := runWithKey(t, mem, c.line)
			if status != c.status || !strings.Contains(said, c.says) {
				t.Errorf("%s: %s: exit status %d\n%s%s", name, c.line, status, said, errs)
			}
		}
	}
}

// TestRegionsLostWithManifest: a table with region records is missing, and so is the MANIFEST that
// named it. TiKV would delete all data, so mend refuses.
func TestRegionsLostWithManifest(t *testing.T) {
	mem := fixtures.Mem(t, "v857-levels")
	for _, name := range []string{"MANIFEST-000005", "000195.sst", "000196.log", "000215.log"} {
		if err := mem.Remove("/data/db/" + name); err != nil {
			t.Fatal(err)
		}
	}
	status, _, errs := runWithKey(t, mem, "mend --other-replicas=lost --yes /data")
	if status != 1 || !strings.Contains(errs, "lost-regions: the records of 12 regions are lost") {
		t.Errorf("exit status %d\n%s", status, errs)
	}
}

// The lost end of the MANIFEST has named SSTs whose rows no write-ahead log has.
func TestQuickCheckFindsATruncatedManifest(t *testing.T) {
	t.Parallel()
	w := withPDs{t, badinput.SmallStore(t)}
	hurt(t, w.mem, "/store0/db/MANIFEST-000005", func(b []byte) []byte { return b[:579] })
	w.run(1, "check --quick /store0", "error unlisted-sst", "mend /store0")
}
