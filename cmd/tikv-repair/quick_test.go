package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/livestore"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

const idleRowBytes = 1000

// withIdleRows returns a fixture with more rows in one region, all of them years old.
func withIdleRows(t *testing.T, fixture string, dirs []string, rows int,
	options ...fixtures.Option) *many.SSTReads {
	t.Helper()
	fs := memfs.New(fixtures.Mem(t, fixture, options...))
	written := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	ts, rng := mvcc.FromTime(written, false), rand.NewChaCha8([32]byte{})
	var writes, values []report.Record
	for i := range rows {
		key, value := fmt.Appendf(nil, "y%07d", i), make([]byte, idleRowBytes)
		_, _ = rng.Read(value) // it has no end
		write := mvcc.Write{Type: mvcc.WritePut, StartTS: ts}
		writes = append(writes,
			report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, ts+1), Value: write.Append(nil)})
		values = append(values,
			report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, ts), Value: value})
	}
	for _, dir := range dirs {
		s, err := scan.Open(fs, dir, scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		_, here := s.RegionFinder().Find(writes[0].Key)
		s.Close()
		if !here {
			continue
		}
		for _, records := range [][]report.Record{writes, values} {
			if _, err := many.AddSST(fs, dir, 6, written, records); err != nil {
				t.Fatal(err)
			}
		}
	}
	return &many.SSTReads{FS: fs}
}

func TestQuickSkipsIdleRows(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const few, more = 1000, 10_000
	for _, c := range fixtures.Some(1, []struct{ fixture, dirs, flags string }{
		{"bank-lost2-catching-up-1", "/store0", "--failed-stores 1,2"},
		{"bank-lost2-catching-up-1", "/store0", "--failed-stores 1,2 --to-ts consistent"},
		{"multi5-lost3", "/store0 /store1", "--failed-stores 1,5,9"},
	}) {
		read := func(command string, rows int) int64 {
			var out strings.Builder
			fs := withIdleRows(t, c.fixture, strings.Fields(c.dirs), rows)
			env := memEnv(nil, &out, &out)
			env.FS = fs
			line := command + " --yes --threads 2 " + c.flags + " " + c.dirs
			if status := newApp(env).Run(t.Context(), strings.Fields(line)); status != 0 {
				t.Fatalf("%s: status %d\n%s", line, status, &out)
			}
			return fs.Bytes.Load()
		}
		small, large := read("recover --quick", few), read("recover --quick", more)
		all := read("recover", more)
		t.Logf("%s: %d and %d bytes, without --quick %d", c.flags, small, large, all)
		if 2*large > 3*small || large-small > (more-few)*idleRowBytes/10 {
			t.Errorf("%s: %d bytes of SSTs, with ten times the idle rows %d", c.flags, small, large)
		}
		if small > 10<<20 {
			t.Errorf("%s: %d bytes of SSTs: blocks are read again and again", c.flags, small)
		}
		if all-large < more*idleRowBytes*9/10 {
			t.Errorf("%s: --quick reads %d bytes, and recover only %d", c.flags, large, all)
		}
	}
}

// Two survivors have the same old rows, and a recent write beside them. The examination before the
// repair reads these rows, and the one after it does not read them again. With --quick, neither
// reads them.
func TestEqualReplicasAreReadOnce(t *testing.T) {
	t.Parallel()
	const rows, fixture = 5000, "multi5-lost3"
	dirs := []string{"/store0", "/store1"} // both have the last region
	ts := mvcc.FromTime(time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC), false)
	write := mvcc.Write{Type: mvcc.WriteDelete, StartTS: ts}
	recent := report.Record{CF: scan.CFWrite, Key: mvcc.DataKey([]byte("y"), ts+1),
		Value: write.Append(nil)}
	read := func(flags string, rows int) int64 {
		fs := withIdleRows(t, fixture, dirs, rows)
		for _, dir := range dirs {
			if err := many.Put(fs.FS, dir, recent); err != nil {
				t.Fatal(err)
			}
		}
		var out strings.Builder
		env := memEnv(nil, &out, &out)
		env.FS = fs
		line := "recover --yes --safe-point 1 " + flags + " " + strings.Join(dirs, " ")
		if status := newApp(env).Run(t.Context(), strings.Fields(line)); status != 0 {
			t.Fatalf("%s: status %d\n%s", line, status, &out)
		}
		return fs.Bytes.Load()
	}
	wanted := map[string]float64{"": 1, "--quick": 0, "--quick --to-ts consistent": 0}
	for flags, want := range wanted {
		flags += " --failed-stores 1,5,9"
		times := float64(read(flags, rows)-read(flags, 1)) / (2 * rows * idleRowBytes)
		if times < want || times > want+0.3 {
			t.Errorf("%q reads the old rows %.2f times, want %v", flags, times, want)
		}
	}
}

// The forecast comes once, before the old data is read, and knows what --quick reads all the same.
func TestForecastComesFirst(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const rows = 5000
	dirs := []string{"/store0", "/store1"}
	foresee := func(quick, consistent bool) (all []repair.Forecast) {
		fs := withIdleRows(t, "multi5-lost3", dirs, rows)
		_, _ = repair.Cluster(t.Context(), repairs.Local(fs, dirs, scan.Options{}),
			repair.ClusterOptions{Command: "recover", DryRun: true, Quick: quick, Threads: 1,
				Plan: plan.Options{FailedStores: []uint64{1, 5, 9}, Consistent: consistent},
				Foresee: func(f repair.Forecast) {
					all = append(all, f)
					if fs.Bytes.Load() > rows*idleRowBytes/10 {
						t.Errorf("%d bytes are read before the forecast", fs.Bytes.Load())
					}
				}})
		return all
	}
	if f := foresee(false, false); len(f) != 1 || f[0].Bytes < rows*idleRowBytes ||
		f[0].Quick == 0 || f[0].Quick >= f[0].All {
		t.Errorf("without T: %+v", f)
	}
	if f := foresee(false, true); len(f) != 1 || f[0].Quick == 0 {
		t.Errorf("with T: %+v", f)
	}
	if f := foresee(true, false); f != nil {
		t.Errorf("with --quick: %+v", f)
	}
}

func TestResumeMakesUpForQuick(t *testing.T) {
	fixtures.Long(t)
	for _, flag := range []string{"--quick", "--quick=false"} {
		dir := fixtures.Dir(t, "multi5-lost3", fixtures.WithPD())
		dirs := filepath.Join(dir, "store0") + " " + filepath.Join(dir, "store1")
		run := func(format string, args ...any) string {
			status, out := runApp(t, strings.Fields(fmt.Sprintf(format, args...))...)
			if status != 0 {
				t.Fatal(status, out)
			}
			return out
		}
		run("recover --yes %s --failed-stores=1,5,9 --pd %s/pd %s", flag, dir, dirs)
		pd := playPD(t)
		for range 2 { // the second run has only the state file
			out := run("resume --yes --pd-url %s --state %s/state %s", pd.URL, dir, dirs)
			_, left, _ := strings.Cut(out, "Left for you:")
			for _, command := range []string{"check --checksums ", "compare "} {
				if strings.Contains(left, "tikv-repair "+command+dirs+"\n") != (flag == "--quick") {
					t.Errorf("recover %s, and %s:\n%s", flag, command, out)
				}
			}
		}
	}
}

func TestChecksumsOfRunningStore(t *testing.T) {
	fixtures.Long(t)
	dir := filepath.Join(t.TempDir(), "data")
	fixtures.CopyToDisk(t, shop.Mem(t), "/data", dir)
	sst, err := many.AddSST(fsys.NewOS(), dir, 6, time.Now(), []report.Record{{CF: scan.CFDefault,
		Key: mvcc.DataKey([]byte("u"), 1), Value: make([]byte, idleRowBytes)}})
	if err != nil {
		t.Fatal(err)
	}
	livestore.Start(t, dir, shop.T3)
	check := func(args ...string) (int, string) { // this process has the lock
		cmd := exec.Command("tikv-repair", append([]string{"check", dir}, args...)...)
		out, _ := cmd.CombinedOutput()
		return cmd.ProcessState.ExitCode(), string(out)
	}
	if status, out := check(); status != 11 {
		t.Errorf("check: status %d\n%s", status, out)
	}
	if status, out := check("--checksums"); status != 0 {
		t.Errorf("intact: status %d\n%s", status, out)
	}
	b, err := os.ReadFile(sst)
	if err == nil {
		b[10] ^= 1
		err = os.WriteFile(sst, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`(?s)` + filepath.Base(sst) + `.*stop its TiKV.*tikv-repair check`)
	if status, out := check("--checksums"); status != 1 || !found.MatchString(out) {
		t.Errorf("damaged: status %d\n%s", status, out)
	}
}
