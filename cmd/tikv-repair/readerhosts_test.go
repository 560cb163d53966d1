package main

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// readOnHosts is read with each directory on a host of its own. The control host has no files.
func readOnHosts(t *testing.T, mem *vfs.MemFS, n *hosts.Net, line string, dirs ...string) said {
	t.Helper()
	var out, talk bytes.Buffer
	args := strings.Fields(line)
	for i, dir := range dirs {
		args = append(args, fmt.Sprintf("h%d:%s", i, dir))
	}
	env := twoSides{vfs.NewMem(), mem}.env(n, &out, "no")
	env.Stderr = &talk
	status := newApp(env).Run(t.Context(), args)
	return said{status, hostName.ReplaceAllString(out.String(), ""), talk.String()}
}

func sameOnHosts(t *testing.T, mem *vfs.MemFS, dirs []string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		n := new(hosts.Net)
		want, got := read(t, mem, line, dirs...), readOnHosts(t, mem, n, line, dirs...)
		n.Wait()
		if got.out != want.out || got.status != want.status || want.status > 2 {
			t.Errorf("%s %s: exit status %d, locally %d\n%s%s\nlocally:\n%s%s", line, dirs,
				got.status,
				want.status, clipped(got.out), got.talk, clipped(want.out), want.talk)
		}
	}
}

func TestReadersOnHosts(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, name := range clusterFixtures(t) {
		mem, dirs := fixtures.Mem(t, name), fixtures.Stores(t, name)
		if name == "multi3-lost2" {
			shop.ChangeRow(t, memfs.New(mem), dirs[0])
		}
		sameOnHosts(t, mem, dirs, dumpAll+" --format jsonl", diffAll, historyOf+" --json",
			"dump --at consistent", "compare --json", "mvcc --json --table 80 --handle 1")
	}
	mem, at := shop.Mem(t), shop.T2.String()
	lines := []string{"tables --include-dropped", "dump --format sql --table shop.orders --at " +
		at,
		"diff --format sql --transaction " + at, historyOf}
	sameOnHosts(t, mem, []string{"/data"}, lines...)
	hurt(t, mem, "/data/db/000018.sst", nil)
	sameOnHosts(t, mem, []string{"/data"}, "tables", dumpAll)
	for _, name := range fixtures.Some(1, []string{"raw-v1ttl", "raw-v2", "tablets-v2"}) {
		sameOnHosts(t, fixtures.Mem(t, name), fixtures.Stores(t, name), dumpAll)
	}
}

// The master key is a file on the host of the store. PD is on a host of its own.
func TestReadersUseFilesOnTheirHosts(t *testing.T) {
	t.Parallel()
	if status, out := newTwoSides(t, "multi3-lost2").run(t,
		"compare --pd h9:/pd h0:/store0 h2:/store2", "no"); status != 0 {
		t.Errorf("exit status %d\n%s", status, out)
	}
	const name = "single-encrypted"
	mem, n := fixtures.Mem(t, name), new(hosts.Net)
	at := fixtures.Facts(t, name).END
	got := readOnHosts(t, mem, n, fmt.Sprint("dump --master-key-file /master.key --at ", at),
		"/data")
	n.Wait()
	if got.status != 0 || got.out != string(fixtures.ExpectAt(t, name, at)) {
		t.Errorf("exit status %d\n%s", got.status, got.talk)
	}
}

func TestUnreadableRowNamesItsHost(t *testing.T) {
	t.Parallel()
	mem, n := fixtures.Mem(t, "single-titan"), new(hosts.Net)
	hurt(t, mem, "/data/db/titandb/000008.blob", nil)
	got := readOnHosts(t, mem, n, dumpAll, "/data")
	n.Wait()
	suggestion := regexp.MustCompile(`mvcc --db-key \w+ h0:/data\n`)
	if got.status != 2 || !suggestion.MatchString(got.talk) {
		t.Errorf("exit status %d\n%s", got.status, clipped(got.talk))
	}
}

// A cut link never ends with a result that looks whole.
func TestReadersLoseTheLink(t *testing.T) {
	t.Parallel()
	mem := shop.Mem(t)
	for _, line := range []string{dumpAll, "diff --format sql --transaction " + shop.T2.String()} {
		whole := new(hosts.Net)
		want := readOnHosts(t, mem, whole, line, "/data")
		calls, _ := whole.Wait()
		for at := range fixtures.Every(7, 1, len(calls)) {
			n := &hosts.Net{CutAt: at, CutAfter: at%2 == 0}
			got := readOnHosts(t, mem, n, line, "/data")
			if _, cut := n.Wait(); got.status != 8 && (got.out != want.out || cut.Name != "end") {
				t.Errorf("%s, cut at %s: exit status %d\n%s", line, cut.Name, got.status, got.talk)
			}
		}
	}
}

// Each far end is a child process. The stores grow by many rows, and one row differs.
func TestReadersWorkBesideTheData(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const name = "multi3-merging-late"
	dirs := fixtures.Stores(t, name)[:2]
	lines := []string{historyOf, "compare"}
	calls := map[string]int64{}
	for _, rows := range []int{100, 50_000} {
		root, size := fixtures.Dir(t, name), int64(0)
		args := []string{"--rsh", hosts.Rsh, "--remote-path", "tikv-repair", "--threads", "1"}
		for i, dir := range dirs {
			size += addRows(t, fsys.NewOS(), root+dir, rows)
			args = append(args, fmt.Sprintf("h%d:%s%s", i, root, dir))
		}
		shop.ChangeRow(t, fsys.NewOS(), root+dirs[0])
		for i, line := range lines {
			status := []int{2, 1}[i] // no majority tells which of the two rows is right
			var out bytes.Buffer
			var sessions sync.Map
			env := memEnv(vfs.NewMem(), &out, &out)
			env.Remote.Trace = func(s *transport.Session, _ string, _ bool) {
				sessions.Store(s,
					true)
			}
			if got := newApp(env).Run(t.Context(),
				append(strings.Fields(line), args...)); got != status {
				t.Fatalf("%s: exit status %d\n%s", line, got, &out)
			}
			var sum transport.Traffic
			for s := range sessions.Range {
				one := s.(*transport.Session).Traffic()
				sum.Sent, sum.Calls = sum.Sent+one.Sent+one.Received, sum.Calls+one.Calls
			}
			t.Logf("%s: %d bytes of %d in %d round trips", line, sum.Sent, size, sum.Calls)
			if calls[line] == 0 {
				calls[line] = sum.Calls
			} else if sum.Calls != calls[line] || sum.Sent*100 > size {
				t.Errorf("%s: too much; %d round trips with few rows", line, calls[line])
			}
		}
	}
}

// addRows adds rows of 1 KiB, each with a transaction of its own, and returns their size.
func addRows(t *testing.T, fs fsys.FS, dir string, n int) (size int64) {
	random := fixtures.Rand(t)
	shop.Write(t, fs, dir, func(_ *scan.Store, ov *rocks.Overlay) {
		for i := range n {
			key, at := describe.TableRowKey(9000, int64(i)), shop.T1+mvcc.TS(2*i)
			value := make([]byte, 1024)
			for j := range value {
				value[j] = byte(random.Uint32())
			}
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: at}
			err := errors.Join(ov.Add(scan.CFDefault, ikey.KindPut, mvcc.DataKey(key, at), value),
				ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(key, at+1), w.Append(nil)))
			if err != nil {
				t.Fatal(err)
			}
			size += int64(len(value))
		}
	})
	return size
}

func TestRoundTripsDoNotGrowWithRegions(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	calls := map[string]int{}
	for _, regions := range []int{2, 40} {
		mem := fixtures.CrashMem(t, "single-default")
		ts := mvcc.TS(fixtures.Facts(t, "single-default").T3)
		if err := many.Grow(fixtures.Disk(mem), "/data", ts, regions, 0); err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{dumpAll + " --threads 1", diffAll, historyOf} {
			n := new(hosts.Net)
			got := readOnHosts(t, mem, n, line, "/data")
			made, _ := n.Wait()
			if few := calls[line]; got.status != 0 || few > 0 && few != len(made) {
				t.Errorf("%s: %d round trips, and %d with few regions\n%s", line, len(made), few,
					got.talk)
			}
			calls[line] = len(made)
		}
	}
}
