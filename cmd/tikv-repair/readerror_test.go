package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// If the disk cannot read a file, each command says to copy the files first. No command says that
// the file is missing, or that the same command should run again.
func TestFailingDisk(t *testing.T) {
	fixtures.Long(t)
	const at = "471206511375024129"
	commands := []string{ // with the exit status
		"1 check /data",
		"1 check --quick /data",
		"1 check --checksums /data",
		"8 mend --dry-run /data",
		"8 mend --yes /data",
		"8 recover --dry-run /data",
		"8 reset --to-ts " + at + " --safe-point 1 --yes /data",
		"8 inspect /data",
		"8 compare /data /data",
		"8 verify --to-ts " + at + " /data",
		"8 dump --at " + at + " /data", // needs no raft log
	}
	mem := fixtures.Mem(t, "v857-levels")
	for _, file := range []string{"/data/db/000195.sst", "/data/db/MANIFEST-000005",
		"/data/db/000207.log", "/data/raft-engine/0000000000000001.raftlog"} {
		if strings.HasSuffix(file, ".raftlog") {
			commands = commands[:len(commands)-1]
		}
		for _, line := range commands {
			var out, failures bytes.Buffer
			e := memEnv(mem, &out, &failures)
			e.FS = unreadable(mem, file)
			status := newApp(e).Run(context.Background(),
				append(strings.Fields(line)[1:], "--progress=none"))
			said := out.String() + failures.String()
			if status != int(line[0]-'0') ||
				!strings.Contains(failures.String(), "\n  next: "+errs.FailingDisk.String()) ||
				strings.Contains(said, "is missing") || strings.Contains(said, "command again") {
				t.Errorf("%s: %s: exit status %d\n%s", file, line, status, said)
			}
		}
	}
}

// sector is what one read of a file asks for.
type sector struct {
	path string
	off  int64
}

// onDisk runs a command on a disk that cannot read one sector. It returns everything that the
// command has read, and what it has printed.
func onDisk(mem *vfs.MemFS, line string, bad sector) (read []sector, status int, out, errs string) {
	var o, e bytes.Buffer
	env := memEnv(mem, &o, &e)
	var mu sync.Mutex // tables are read in parallel
	seen := map[sector]bool{}
	env.FS = memfs.New(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		s := sector{op.Path, op.Offset}
		if op.Kind != errorfs.OpFileRead && op.Kind != errorfs.OpFileReadAt {
			return nil
		}
		if st, err := mem.Stat(op.Path); err != nil || op.Offset >= st.Size() {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if !seen[s] {
			seen[s] = true
			read = append(read, s)
		}
		if s == bad {
			return syscall.EIO
		}
		return nil
	})))
	status = newApp(env).Run(context.Background(),
		append(strings.Fields(line), "--progress=none", "--threads=1"))
	return read, status, o.String(), e.String()
}

// eachReadError runs a command once for each of its reads, which fails. The command must name the
// file, and say to copy the files first.
func eachReadError(t *testing.T, mem *vfs.MemFS, line string,
	check func(mem *vfs.MemFS, bad sector, status int, out string) string) {
	t.Helper()
	reads, usual, _, said := onDisk(clone(mem), line, sector{})
	if usual > 2 {
		t.Errorf("%s: exit status %d\n%s", line, usual, said)
		return
	}
	for i := range fixtures.Every(len(reads)/4+1, 0, len(reads)-1) {
		bad := reads[i]
		disk := clone(mem)
		_, status, out, said := onDisk(disk, line, bad)
		why := ""
		switch {
		case status == 0:
			why = "no error"
		case !strings.Contains(said, "\n  next: "+errs.CopyFirst):
			why = "no advice to copy the files"
		case !strings.Contains(said, "\nwarning: the disk cannot read ") &&
			!strings.HasPrefix(said, "warning: the disk cannot read ") ||
			!strings.Contains(said, " bytes of "+bad.path+", from offset "):
			why = "the place is not named"
		default:
			why = check(disk, bad, status, out)
		}
		if why != "" {
			t.Errorf("%s, with %v unreadable: %s: exit status %d\n%s%s", line, bad, why, status,
				out, said)
		}
	}
}

// needed tells whether a file can have the rows that a command is about, their schema, or the
// record of their region: without them, there can be nothing to print.
func needed(path string) bool { return strings.HasSuffix(path, ".sst") }

// Whatever the disk cannot read, each command names it. Those that look print everything else.
func TestReadErrors(t *testing.T) {
	fixtures.Long(t)
	const at, since, until = "470610817843200000", "470609716838400000", "470609874124800000"
	shopped := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, shopped)
	looks := func(_ *vfs.MemFS, _ sector, _ int, out string) string {
		if out == "" {
			return "no output"
		}
		return ""
	}
	for _, line := range []string{
		"inspect /data", "inspect --limits /data", "inspect --space /data",
		"check /data", "check --quick /data", "check --checksums /data", "check --for 8.5.7 /data",
		"region /data", "scan --cf write /data", "mvcc --table 9000 --handle 1 /data",
		"status /data", "mend --dry-run /data", "clean --dry-run /data",
		"clean --space --dry-run /data", "raft-log --region 2 /data", "dump --at " + at + " /data",
		"tables /data", "history --since " + since + " --until " + until + " /data",
		"verify --to-ts " + at + " /data", "collect -o /data/report /data",
		"recover --dry-run /data",
	} {
		eachReadError(t, shopped, line, looks)
	}
	eachReadError(t, fixtures.CrashMem(t, "multi3-dr-autosync"), "compare /store0 /store1", looks)
	for _, line := range []string{
		"dump --at " + at + " --format csv --table shop.orders /data",
		"diff --from " + since + " --to " + until + " /data",
		"diff --from " + since + " --to " + until + " --format sql /data",
		"reset --to-ts " + at + " --safe-point 1 --dry-run /data",
	} {
		eachReadError(t, shopped, line, func(_ *vfs.MemFS, bad sector, _ int, out string) string {
			if out == "" && !needed(bad.path) {
				return "no output"
			}
			return ""
		})
	}
}

// The preview of a rewind has the rows that can be read. Without region records there is none,
// because they say which rows the store has.
func TestPreviewOnFailingDisk(t *testing.T) {
	const line = "reset --to-ts 470609874124800000 --safe-point 1 --dry-run /data"
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	for _, file := range []string{"000016.sst", "000018.sst", "000019.sst", "MANIFEST-000020"} {
		_, status, out, said := onDisk(mem, line, sector{path: "/data/db/" + file})
		if status != 8 || !strings.Contains(out, "\nData loss\n") ||
			!strings.Contains(out+said, file) {
			t.Errorf("%s: exit status %d\n%s%s", file, status, out, said)
		}
	}
}

// A repair writes nothing onto a disk that fails. If it has begun already, a copy of the disk can
// be undone.
func TestReadErrorsInRepair(t *testing.T) {
	fixtures.Long(t)
	const at = "470609716838400000"
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	before := fixtures.Tree(t, mem, "/data", journal.UndoRoot)
	for _, line := range []string{"mend --yes /data", "recover --yes /data",
		"reset --yes --to-ts " + at + " --safe-point 1 /data", "clean --yes /data",
		"tombstone --force=last-replica --yes --regions 2 /data"} {
		eachReadError(t, mem, line, func(disk *vfs.MemFS, bad sector, status int, _ string) string {
			if status == 3 {
				if _, status, out, errs := onDisk(disk, "undo --yes /data", sector{}); status != 0 {
					return "undo: " + out + errs
				}
			}
			return cmp.Diff(before, fixtures.Tree(t, disk, "/data", journal.UndoRoot))
		})
	}
}

// If the disk cannot read our fence, the store is fenced all the same. In a copy by ddrescue, the
// fence is zeros: undo takes the repair back there, and the same command finishes it.
func TestUnreadableFence(t *testing.T) {
	const repair = "tombstone --force=last-replica --yes --regions 2 /data"
	mem := fixtures.CrashMem(t, shop.Fixture)
	before := fixtures.Tree(t, mem, "/data", journal.UndoRoot)
	bad := sector{path: "/data/" + engine.PanicMark}
	for _, line := range []string{"3 " + repair, "8 inspect /data", "1 check /data"} {
		_, status, _, said := onDisk(mem, line[2:], bad)
		if status != int(line[0]-'0') || strings.Contains(said, "mend") ||
			!strings.Contains(said, "on the copy: tikv-repair undo COPY\n") {
			t.Errorf("%s: exit status %d\n%s", line, status, said)
		}
	}
	fs := memfs.New(mem)
	fence, err := fsys.ReadFile(fs, bad.path, fsys.LargeFile)
	err = errors.Join(err, fsys.WriteFileSync(fs, bad.path, make([]byte, len(fence)), ""))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"undo --yes /data", repair} {
		disk := clone(mem)
		if _, status, _, said := onDisk(disk, line, sector{}); status != 0 {
			t.Errorf("%s: exit status %d\n%s", line, status, said)
		}
		if _, err := disk.Stat(bad.path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the fence is still there: %v", line, err)
		}
		diff := cmp.Diff(before, fixtures.Tree(t, disk, "/data", journal.UndoRoot))
		if line != repair && diff != "" {
			t.Error(diff)
		}
	}
}

// If a repair is unfinished, mend would refuse the copy: undo must come first.
func TestFailingDiskInRepair(t *testing.T) {
	args := strings.Fields("reset --to-ts 471206504529133570 --safe-point 1 --yes " +
		"--progress=none /data")
	var writes atomic.Int64
	mem := fixtures.CrashMem(t, "v857-levels")
	run := func(mem *vfs.MemFS, fs fsys.FS) (int, string) {
		var out, errs bytes.Buffer
		e := memEnv(mem, &out, &errs)
		e.FS = fs
		return newApp(e).Run(context.Background(), args), errs.String()
	}
	whole := clone(mem)
	if status, said := run(whole, fixtures.FailFrom(whole, 0, &writes)); status != 0 {
		t.Fatalf("exit status %d\n%s", status, said)
	}
	half := writes.Swap(0) / 2
	if status, said := run(mem, fixtures.FailFrom(mem, half, &writes)); status != 3 {
		t.Fatalf("write %d failed: exit status %d\n%s", half, status, said)
	}
	status, said := run(mem, unreadable(mem, "/data/db/MANIFEST-000005"))
	want := "next: " + errs.CopyFirst + "; then, on the copy: tikv-repair undo COPY\n"
	if status != 3 || !strings.Contains(said, want) {
		t.Errorf("exit status %d\n%s", status, said)
	}
}

// unreadable returns fs with a read error in one file.
func unreadable(fs vfs.FS, file string) fsys.FS {
	return memfs.New(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Path == file && (op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt) {
			return syscall.EIO
		}
		return nil
	})))
}
