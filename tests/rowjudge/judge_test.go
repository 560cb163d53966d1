package rowjudge

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

var (
	seeds  = flag.String("seeds", "", "cases with spaces between: a seed, FIRST-LAST, or SEED/PARTS")
	mode   = flag.String("mode", "", "only the cases of reenter, unrewound, revert or diff")
	shrink = flag.Int("shrink", 1, "shrink a case of so many kinds of findings")
)

// freeAddress returns an address on loopback at which nobody listens, and its port.
func freeAddress(t *testing.T) (address, port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String(), fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func TestOnMariaDB(t *testing.T) {
	address, port := freeAddress(t)
	// Nothing must survive a crash, and most of the time is that of DDL.
	mariadb.Start(t, "--skip-networking=0", "--bind-address=127.0.0.1", "--port="+port,
		"--skip-name-resolve", "--innodb-file-per-table=0", "--innodb-flush-method=nosync",
		"--debug-no-sync", "--innodb-stats-persistent=0")
	play(t, address)
}

// TIDB_SERVER names a tidb-server, which runs on its own storage.
func TestOnLoneTiDB(t *testing.T) {
	program := os.Getenv("TIDB_SERVER")
	if program == "" {
		t.Skip("TIDB_SERVER is not set")
	}
	dir := t.TempDir()
	address, port := freeAddress(t)
	server := exec.CommandContext(t.Context(), program, "--path", dir, "--temp-dir", dir,
		"--socket=", "--host=127.0.0.1", "-P", port, "--report-status=false", "-L=fatal")
	server.Dir = dir
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			break
		}
	}
	play(t, address)
}

// play judges the program that TIKV_REPAIR_TOOL names, or that of this checkout.
func play(t *testing.T, address string) {
	tool := os.Getenv("TIKV_REPAIR_TOOL")
	if tool == "" {
		tool = filepath.Join(t.TempDir(), "tikv-repair")
		build := exec.Command("go", "build", "-buildvcs=false", "-o", tool, "../../cmd/tikv-repair")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	// The seeds above these blocks stay unseen, for counts that are published.
	const blocks, whole, sample = 13_000, 1000, 100
	first := int((fixtures.Seed(t)-1)%blocks)*whole + fixtures.Offset(whole/sample)*sample + 1
	cases, err := ParseCases(cmp.Or(*seeds,
		fmt.Sprint(first, "-", first+fixtures.Sample(sample, whole)-1)))
	if err != nil {
		t.Fatal(err)
	}
	cases = slices.DeleteFunc(cases,
		func(c Case) bool { return *mode != "" && generate(c, dialect{}).mode != *mode })
	(&Judge{T: t, Tool: tool, Address: address}).Test(cases, *shrink)
}
