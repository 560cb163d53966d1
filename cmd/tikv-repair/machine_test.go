package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The tests of this file run the real program under the conditions of a machine: owners and umask,
// links, read-only mounts, few file descriptors.

// eachRepair has every command that changes a store. Its stores are below the current directory.
var eachRepair = []struct{ fixture, prepare, command, stores string }{
	{"single-raftdb", "rm data/db/CURRENT data/db/MANI*", "mend --other-replicas=lost", "data"},
	{"multi5-lost3", "", "cut-tail --regions 61 --force=raft-tail,multi-store", "store1"},
	{"multi3-lost2", "", "recover --pd pd --failed-stores 1,4", "store1"},
	{"v857-power3-commitindex", "", "recover", "store0 store1 store2"},
	{"v857-levels", "rm -r data/raft-engine", "mend --raft-lost", "data"},
	{"v857-levels", "", "reset --safe-point 1 --force=most-rows-lost --to-ts 471206504004845581",
		"data"},
	{"v857-encrypted-sm4", "", "reset --master-key-file master.key --to-ts 471206480230219783 " +
		"--safe-point 1 --force=most-rows-lost,nothing-left", "data"},
	{"multi5-lost3", "", "apply-tail --from store3 --from store4", "store1"},
	{"single-titan", "", "tombstone --regions 4 --force=last-replica", "data"},
	{"single-levels", "", "set-peers --regions 4 --peer 5@1,900@77:learner --force=multi-store",
		"data"},
	{"multi3-lost2", "", "clean", "store0 pd"},
	{"single-levels", "echo >data/db/LOG.old.1", "clean --space", "data"},
	{"multi3-lost2", "tikv-repair collect store1 -o ../report && " +
		"tikv-repair plan ../report --failed-stores 1,4 -o ../plan", "apply --plan ../plan", "store1"},
}

// shell runs a script in a directory, and returns its output.
func shell(t *testing.T, dir, script string, attr *syscall.SysProcAttr) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.SysProcAttr = dir, attr
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// forEachRepair calls test with a directory that has the stores in "original". A short run takes
// the repair with the index sample.
func forEachRepair(t *testing.T, test func(t *testing.T, dir, command, stores string)) {
	t.Parallel()
	for i := range fixtures.Every(len(eachRepair), 0, len(eachRepair)-1) {
		r := eachRepair[i]
		t.Run(fmt.Sprint(i, strings.Fields(r.command)[0]), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			original := filepath.Join(dir, "original")
			var with []fixtures.Option
			if strings.Contains(r.command+" "+r.stores, " pd") {
				with = append(with, fixtures.WithPD())
			}
			fixtures.DirAt(t, r.fixture, original, with...)
			shell(t, original, r.prepare, nil)
			test(t, dir, "tikv-repair "+r.command+" "+r.stores, r.stores)
		})
	}
}

// undoCommand returns the command that takes a repair back; "" if it has no undo files.
func undoCommand(command, stores string) string {
	switch {
	case strings.Contains(command, "--space"):
		return ""
	case strings.Contains(command, "master.key"):
		stores += " --master-key-file master.key"
	}
	return "tikv-repair undo --yes " + stores
}

// Whatever root and its umask do, all files have the owner and the modes of the store.
func TestRepairsKeepOwnerAndModes(t *testing.T) {
	fixtures.Long(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	forEachRepair(t, func(t *testing.T, dir, command, stores string) {
		dir = filepath.Join(dir, "original")
		shell(t, dir, "chown -R 1234:1235 *; chmod -R u=rwX,g=rX,o= *; "+
			"find . -type f -exec chmod a-x {} +", nil)
		back := undoCommand(command, stores)
		if strings.Contains(command, " reset ") {
			back = strings.Replace(back, "undo", "discard --force=rows-not-saved", 1)
		}
		for _, script := range []string{command + " --yes", back} {
			shell(t, dir, "umask 077; export SUDO_UID=1000 SUDO_GID=1000; "+script, nil)
			err := filepath.Walk(dir, func(path string, st fs.FileInfo, err error) error {
				if err != nil || path == dir {
					return err
				}
				want, uid, gid := fs.FileMode(0o640), 1234, 1235
				if st.IsDir() {
					want = 0o750
				} else if n := st.Name(); n == "plan.json" ||
					n == "result.json" || filepath.Base(filepath.Dir(path)) == "deleted-rows" {
					want = 0o600 // they can hold values
				} else if strings.HasPrefix(st.Name(), "deleted-rows-") {
					want, uid, gid = 0o600, 1000, 1000 // beside the store, for the user of sudo
				}
				o, _ := fsys.OwnerOf(st)
				if int(o.UID) != uid || int(o.GID) != gid || st.Mode().Perm() != want {
					t.Errorf("after %s: %s has owner %v and mode %s", script, path, o, st.Mode())
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Neither a repair nor its undo changes the store of which its files are links.
func TestRepairsOfLinkedCopies(t *testing.T) {
	fixtures.Long(t)
	forEachRepair(t, func(t *testing.T, dir, command, stores string) {
		copies := []string{"cp -al"}
		if strings.Contains(command, "cut-tail") || strings.Contains(command, " --pd ") {
			copies = append(copies, "cp -as")
		}
		for _, cp := range copies {
			from := filepath.Join(dir, "original")
			for i, script := range []string{command + " --yes", undoCommand(command, stores)} {
				to := filepath.Join(dir, fmt.Sprint(cp[4:], i))
				sums := "find -L . -type f -exec cksum {} + | sort"
				before := shell(t, from, sums, nil)
				shell(t, dir, fmt.Sprintf("%s %s %s; cd %[3]s; %s", cp, from, to, script), nil)
				if after := shell(t, from, sums, nil); after != before {
					t.Errorf("%s, then %s has changed the original:\n%s\nwas\n%s", cp, script, after,
						before)
				}
				from = to
			}
		}
	})
}

// readOnly runs a script in a mount namespace of its own, in which dir is mounted read-only.
func readOnly(t *testing.T, dir, script string) string {
	t.Helper()
	own := &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	probe := exec.Command("true")
	probe.SysProcAttr = own
	outside, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil || probe.Run() != nil {
		t.Skip("needs a mount namespace")
	}
	return shell(t, "/", fmt.Sprintf(`test "$(readlink /proc/self/ns/mnt)" != '%s'
		mount --bind -o ro '%s' '%[2]s'; cd '%[2]s'; test ! -w .; %s`, outside, dir, script), own)
}

func TestPreviewsOnReadOnlyMounts(t *testing.T) {
	forEachRepair(t, func(t *testing.T, dir, command, _ string) {
		if strings.Contains(command, "tombstone") {
			command += " --memory 20KiB" // records spill to the disk
		}
		readOnly(t, filepath.Join(dir, "original"), command+" --dry-run")
	})
}

// readers are the commands that only read, for the stores $S of a cluster at the time $T.
const readers = `set -- $S
	for c in inspect status region "dump --at $T" "mvcc --key t_70_r_1" "check --checksums" \
		"diff --from $((T-1)) --to $T --key-from 74" "history --since $((T-1)) --until $T"; do
		tikv-repair $c $S >/dev/null
	done
	tikv-repair scan --cf write $1 >/dev/null
	tikv-repair collect $1 --quick -o "$OUT"
`

func TestReadersOnReadOnlyMounts(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	readOnly(t, fixtures.Dir(t, "single-raftdb"), fmt.Sprintf("S=data T=%d OUT=%s/report\n%s",
		fixtures.Facts(t, "single-raftdb").T2, t.TempDir(), readers+
			"tikv-repair check $S; tikv-repair raft-log --region 4 $S"))
}

// All SSTs overlap, so that a merge needs them at once.
func TestFewFileDescriptors(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const name, limit, ssts = "v857-power3", 96, 32
	dir, ts := t.TempDir(), mvcc.TS(fixtures.Facts(t, name).T1)
	stores := []string{"store0", "store1", "store2"}
	mem := fixtures.Mem(t, name)
	for _, s := range stores {
		for i := range ssts {
			var records []report.Record
			for _, key := range []string{"u", "v"} {
				rollback := mvcc.Write{Type: mvcc.WriteRollback, StartTS: ts - mvcc.TS(i)}
				records = append(records, report.Record{CF: scan.CFWrite,
					Key: mvcc.DataKey([]byte(key), rollback.StartTS), Value: rollback.Append(nil)})
			}
			if _, err := many.AddSST(memfs.New(mem), "/"+s, 0, time.Now(), records); err != nil {
				t.Fatal(err)
			}
		}
		fixtures.CopyToDisk(t, mem, "/"+s, filepath.Join(dir, s))
	}
	// The new SSTs look like the work of GC, so read after the newest commit.
	at := mvcc.FromTime(ts.Time().Add(time.Minute), false)
	script := readers + "tikv-repair compare $S; tikv-repair recover --yes $S"
	shell(t, dir, fmt.Sprintf("ulimit -n %d; S='%s' T=%d OUT=report\n%s", limit,
		strings.Join(stores, " "), at, script), nil)
}
