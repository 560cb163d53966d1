package real

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// This file has the steps that the scenarios with TiCDC share.

// changefeedNamespace is not the default one, so that a command without it fails.
const changefeedNamespace, changefeedName = "eu", "warehouse"

// replicatedBank is a bank in SQL that a TiCDC copies to a MariaDB. The sink has no table "notes",
// because TiCDC skips a table without a key.
type replicatedBank struct {
	*sqlBank
	sink       *sqlBank
	cdc        *process
	cdcAddress string
}

// findBesidePD returns the path of a program in the folder of pd-server; "" if it is missing.
func findBesidePD(program string) string {
	path, _ := exec.LookPath(filepath.Join(filepath.Dir(installed.pd), program))
	return path
}

// newReplicatedBank returns a bank without load, whose sink has the accounts.
func newReplicatedBank(t *testing.T, l layout) *replicatedBank {
	need(t, "cdc", findBesidePD("cdc"))
	if mariadb.Installed() != nil {
		need(t, "MariaDB", "")
	}
	c := &replicatedBank{sqlBank: newEmptyTiDB(t, l), cdcAddress: freeAddress()}
	c.skipsLeases = true
	c.sink = c.startMariaDB("sink")
	c.startTiCDC()
	c.pasteLine(fmt.Sprintf("cdc cli changefeed create --server %s --namespace %s -c %s "+
		"--no-confirm --sink-uri 'mysql://root@%s/?worker-count=2&time-zone='",
		"http://"+c.cdcAddress, changefeedNamespace, changefeedName, c.sink.address), ".+")
	c.createBooks(100)
	c.awaitCheckpoint(c.now())
	return c
}

// startMariaDB starts a server that outlives the crashes of the cluster.
func (c *replicatedBank) startMariaDB(name string) *sqlBank {
	m := &sqlBank{cluster: c.cluster, address: freeAddress()}
	flags := []string{"--no-defaults", "--datadir=" + c.path(name),
		"--innodb-flush-log-at-trx-commit=0"}
	if os.Getuid() == 0 {
		flags = append(flags, "--user=root")
	}
	if out, talk, status := c.execute("mariadb-install-db", append(flags, "--skip-test-db",
		"--auth-root-authentication-method=normal")...); status != 0 {
		c.Fatalf("mariadb-install-db: %s%s", out, talk)
	}
	c.spawn(name, "mariadbd", append(flags, "--bind-address=127.0.0.1", "--port="+port(m.address),
		"--socket=socket")...)
	m.login("tcp", m.address)
	return m
}

func (c *replicatedBank) startTiCDC() {
	c.Helper()
	c.cdc = c.spawn("cdc", findBesidePD("cdc"), "server", "--pd=http://"+c.pdAddress,
		"--addr="+c.cdcAddress, "--data-dir="+c.path("cdc"))
	c.users = append(c.users, c.cdc)
	c.await("TiCDC has an owner", func() bool {
		return c.askTiCDC("health", new(object)) == nil
	})
}

func (c *replicatedBank) askTiCDC(path string, into any) error {
	answer, err := request(http.MethodGet, "http://"+c.cdcAddress+"/api/v2/"+path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

// changefeedStatus is what TiCDC says about a changefeed.
type changefeedStatus struct {
	State      string
	Checkpoint uint64 `json:"checkpoint_ts"`
}

func (c *replicatedBank) readChangefeed() (s changefeedStatus) {
	c.Helper()
	var err error
	if !c.within(patience, func() bool {
		err = c.askTiCDC("changefeeds/"+changefeedName+"?namespace="+changefeedNamespace, &s)
		return err == nil
	}) {
		c.Fatal(err)
	}
	return s
}

// awaitCheckpoint waits until the sink has all commits up to ts.
func (c *replicatedBank) awaitCheckpoint(ts mvcc.TS) {
	c.Helper()
	c.await(fmt.Sprint("the changefeed has reached ", ts), func() bool {
		time.Sleep(time.Second / 2)
		return c.readChangefeed().Checkpoint >= uint64(ts)
	})
}

// makeTransfers commits n transfers, one after the other.
func (c *sqlBank) makeTransfers(n int) {
	c.Helper()
	for range n {
		check(c.T, c.transfer(c.Context(), c.rand))
	}
	c.tell("%d more transfers", n)
}

// readKeyedRows returns the rows of all tables that TiCDC replicates.
func (c *sqlBank) readKeyedRows() (rows []string) {
	c.Helper()
	for table, columns := range map[string]string{"accounts": "id, name, balance, version",
		"transfers": "id, account, version", "receipts": "id, amount"} {
		rows = append(rows, column[string](c,
			fmt.Sprintf("SELECT CONCAT_WS(',', '%s', %s) FROM %[1]s", table, columns))...)
	}
	return slices.Sorted(slices.Values(rows))
}

// wantKeyedRows compares the result of readKeyedRows with other rows.
func (c *sqlBank) wantKeyedRows(when string, want []string) {
	c.Helper()
	got := c.readKeyedRows()
	if !slices.Equal(got, want) {
		extra, missing := without(got, want...), without(want, got...)
		c.Fatalf("%s: %d rows are wrong, such as %q, and %d are missing, such as %q", when,
			len(extra), extra[:min(3, len(extra))], len(missing), missing[:min(3, len(missing))])
	}
	c.Logf("%s: all %d rows are right", when, len(got))
}

// sinkFollows makes more transfers. The sink must then equal the cluster.
func (c *replicatedBank) sinkFollows() {
	c.Helper()
	c.makeTransfers(20)
	c.awaitCheckpoint(c.now())
	c.sink.wantKeyedRows("the sink after new transfers", c.readKeyedRows())
}

// stopClients kills TiDB and TiCDC before a crash. PD forgets them at once, so that resume need not
// wait for their leases.
func (c *replicatedBank) stopClients() {
	kill(c.users...)
	c.revokeLeasesOfTiDB()
	time.Sleep(time.Second) // the followers receive the last commits, and etcd commits its database
}

// serveAgain types resume, and starts TiKV and TiDB. It returns the steps that resume leaves.
func (c *replicatedBank) serveAgain() string {
	c.Helper()
	left := c.resumeForSteps()
	c.reconnect()
	return left
}

// reconnect starts TiDB, and replaces the client that a crash has closed.
func (c *sqlBank) reconnect() {
	c.bank = &clients{Client: c.connect(), stop: func() {}, acked: c.bank.ledger()}
	c.startTiDB()
}

// fillIn replaces the placeholders in the commands of a screen or a runbook.
func (c *replicatedBank) fillIn(text string) string {
	return strings.NewReplacer("tikv-repair reenter", *tool+" reenter", "USER", "root",
		"SINK-HOST", "127.0.0.1", "SINK-PORT", port(c.sink.address),
		"TIDB-HOST", "127.0.0.1", "TIDB-PORT", port(c.address),
		"PORT", port(c.sink.address)).Replace(text)
}

// gcWorker is the service of TiDB's own GC.
const gcWorker = "gc_worker"

// serviceSafePoint keeps GC from passing a timestamp, until it expires.
type serviceSafePoint struct {
	ID        string `json:"service_id"`
	TS        uint64 `json:"safe_point"`
	ExpiresAt int64  `json:"expired_at"`
}

func (c *cluster) readSafePoints() []serviceSafePoint {
	var all struct {
		Services []serviceSafePoint `json:"service_gc_safe_points"`
	}
	check(c.T, c.get("gc/safepoint", &all))
	return all.Services
}

// expireSafePoints deletes the safe points that would expire within some time.
func (c *cluster) expireSafePoints(within time.Duration) {
	for _, s := range c.readSafePoints() {
		if s.ExpiresAt <= time.Now().Add(within).Unix() {
			_, err := request(http.MethodDelete, c.api("gc/safepoint/"+s.ID), nil)
			check(c.T, err)
			c.tell("the safe point %s has expired", s.ID)
		}
	}
}

// listServicesBefore returns the services whose safe points keep GC from reaching ts.
func (c *cluster) listServicesBefore(ts mvcc.TS) (ids []string) {
	for _, s := range c.readSafePoints() {
		if s.ID != gcWorker && s.TS < uint64(ts) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// askForGC asks PD how far GC may advance now. TiDB sends the same request every ten minutes.
func (c *cluster) askForGC() mvcc.TS {
	conn, err := grpc.NewClient(c.pdAddress, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(c.T, err)
	defer conn.Close()
	answer, err := pdpb.NewPDClient(conn).UpdateServiceGCSafePoint(c.Context(),
		&pdpb.UpdateServiceGCSafePointRequest{
			Header:    &pdpb.RequestHeader{ClusterId: c.bank.GetClusterID()},
			ServiceId: []byte(gcWorker), TTL: math.MaxInt64, SafePoint: uint64(c.now())})
	check(c.T, err)
	c.tell("PD lets GC advance to %d, the safe point of %s", answer.MinSafePoint, answer.ServiceId)
	return mvcc.TS(answer.MinSafePoint)
}
