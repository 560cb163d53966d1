package main

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// restoredT is the consistent time of v857-restored3.
const restoredT = mvcc.TS(471206527097896961)

// randomValueSize is that of the values of twoVersionsEach.
const randomValueSize = 100

// twoVersionsEach returns rows with one version before a time, and one after it. Each version is a
// transaction, and its value cannot be compressed.
func twoVersionsEach(rows int, at mvcc.TS) (records []report.Record) {
	random := rand.NewChaCha8([32]byte{})
	for i := range rows {
		const table = "t\x80\x00\x00\x00\x00\x00\x77\x77_r"
		key := binary.BigEndian.AppendUint64([]byte(table), uint64(i))
		for _, start := range []mvcc.TS{at - mvcc.TS(2*i+2), at + mvcc.TS(2*i+1)} {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: start, HasShortValue: true,
				ShortValue: make([]byte, randomValueSize)}
			must(random.Read(w.ShortValue))
			records = append(records, report.Record{CF: scan.CFWrite,
				Key: mvcc.DataKey(key, start+1), Value: w.Append(nil)})
		}
	}
	return records
}

// trafficOf runs commands on three snapshots that have more rows, from twoVersionsEach. It returns
// the cost of the busiest host for each command, and the size of the smallest store.
func trafficOf(t *testing.T, rows int, lines []string) (cost []transport.Traffic, size int64) {
	s := newTwoSides(t, "v857-restored3")
	fs, records := memfs.New(s.far), twoVersionsEach(rows, restoredT)
	size = math.MaxInt64
	for _, dir := range []string{"/store0", "/store1", "/store2"} {
		if err := many.Put(fs, dir, records...); err != nil {
			t.Fatal(err)
		}
		var own int64
		for _, name := range must(fs.List(dir + "/db")) {
			own += must(fs.Stat(dir + "/db/" + name)).Size()
		}
		size = min(size, own)
	}
	for _, line := range lines {
		var out strings.Builder
		n := new(hosts.Net)
		status := newApp(twoSides{s.control, fixtures.Clone(t, s.far)}.env(n, &out, "yes")).Run(
			t.Context(), strings.Fields(line+" h1:/store0 h2:/store1 h3:/store2"))
		calls, _ := n.Wait()
		if status > 1 || strings.HasPrefix(line, "reset") &&
			!strings.Contains(out.String(), "match the plan at") {
			t.Fatalf("%s: status %d\n%s", line, status, &out)
		}
		var most transport.Traffic
		for _, call := range calls {
			one := call.Session.Traffic()
			most = transport.Traffic{Sent: max(most.Sent, one.Sent), Calls: max(most.Calls,
				one.Calls),
				Received: max(most.Received, one.Received)}
		}
		cost = append(cost, most)
	}
	return cost, size
}

// Less than 1 % of a large store crosses the network, and no command takes more round trips than
// for a small one. The deleted-rows file is the exception, because its rows must cross.
func TestTrafficOfClusters(t *testing.T) {
	fixtures.Long(t)
	const flags = " --pd h4:/pd --force=most-rows-lost --deleted-rows=none --to-ts "
	lines := []string{"check", "check --quick", fmt.Sprint("reset", flags, restoredT),
		"reset" + flags + "consistent"}
	few, _ := trafficOf(t, 10, lines)
	more, size := trafficOf(t, 100_000, lines)
	for i, line := range lines {
		bytes := more[i].Sent + more[i].Received
		t.Logf("%s: %d calls, %d of %d bytes; small: %+v", line, more[i].Calls, bytes, size, few[i])
		if line == "check" { // it also sends 0.4 MB of log entries to the replicas that lag
			bytes -= few[i].Sent + few[i].Received
		}
		if bytes*100 >= size || more[i].Calls > few[i].Calls {
			t.Errorf("%s costs too much", line)
		}
	}
}

// Three equal replicas together send about one copy of the deleted rows and their previous values.
// They do so, too, if GC may have passed T, and each replica must look up the previous values.
func TestTrafficOfDeletedRows(t *testing.T) {
	const rows, at = 5000, mvcc.TS(1 << 59) // after all commits of the fixture
	const oneCopy = rows * 2 * randomValueSize
	received := func(rows int, flags string) (bytes int64) {
		s := newTwoSides(t, "tidb-mistakes")
		for _, dir := range []string{"/store0", "/store1", "/store2"} {
			if err := many.Put(memfs.New(s.far), dir, twoVersionsEach(rows, at)...); err != nil {
				t.Fatal(err)
			}
		}
		var out strings.Builder
		n := new(hosts.Net)
		status := newApp(s.env(n, &out, "yes")).Run(t.Context(), strings.Fields(
			fmt.Sprint("reset h1:/store0 h2:/store1 h3:/store2 --force=reused-ids --to-ts ", at,
				flags)))
		if status != 0 || !strings.Contains(out.String(), "The deleted rows are saved") {
			t.Fatalf("status %d\n%s", status, &out)
		}
		calls, _ := n.Wait()
		counted := map[*transport.Session]bool{}
		for _, call := range calls {
			if !counted[call.Session] {
				counted[call.Session], bytes = true, bytes+call.Session.Traffic().Received
			}
		}
		return bytes
	}
	for _, flags := range []string{" --safe-point 1", " --force=unknown-safe-point"} {
		copies := float64(received(rows, flags)-received(1, flags)) / oneCopy
		t.Logf("%s: %.2f copies", flags, copies)
		if copies < 1 || copies > 1.25 { // the keys and the timestamps cross, too
			t.Errorf("%s: %.2f copies of the values have crossed the network", flags, copies)
		}
	}
}
