package fleet

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// In the pods, this test binary stands in for the servers.
func TestMain(m *testing.M) {
	serve := map[string]func(dir string) error{"/tikv-server": playTiKV,
		"/pd-server": playPD}[os.Args[0]]
	if serve == nil {
		os.Exit(m.Run())
	}
	fmt.Println(serve(strings.TrimPrefix(os.Args[1], "--data-dir=")))
	os.Exit(1)
}

// crashMark is a file in a data directory. It makes TiKV crash until the store is repaired.
const crashMark = "crashes"

// playTiKV holds the lock of a store, and tells PD that it runs. It writes nothing.
func playTiKV(dir string) error {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	lock, err := syscall.Open(filepath.Join(dir, "db/LOCK"), syscall.O_RDWR, 0)
	if err == nil {
		err = syscall.FcntlFlock(uintptr(lock), syscall.F_SETLK,
			&syscall.Flock_t{Type: syscall.F_WRLCK})
	}
	if err != nil || exists("panic_mark_file") || exists(crashMark) && !exists("tikv-repair") {
		return fmt.Errorf("TiKV does not start: %v", err)
	}
	port, err := net.Listen("tcp", ":20160")
	if err != nil {
		return err
	}
	defer port.Close()
	for ; ; time.Sleep(time.Second) {
		if conn, err := net.Dial("tcp", "basic-pd-0.basic-pd-peer"+heartbeatPort); err == nil {
			conn.Close()
		}
	}
}

const heartbeatPort = ":2380"

// recording has what a real PD has answered after the repair of multi5-lost3.
const recording = "/pd.jsonl"

// swapMark is a file in PD's directory. It lets PD keep store 1, and lose store 8 instead.
const swapMark = "swaps-stores"

var lastHeartbeat = regexp.MustCompile(`("last_heartbeat_ts": ?")[^"]*`)

// playPD holds the lock of a member, and gives the recorded answers. Its stores and regions depend
// on whether the lost stores were deleted, and on whether a TiKV runs.
func playPD(dir string) error {
	lock, err := syscall.Open(filepath.Join(dir, "member/snap/db"), syscall.O_RDWR, 0)
	if err == nil {
		err = syscall.Flock(lock, syscall.LOCK_EX)
	}
	text, unread := os.ReadFile(recording)
	heartbeats, deaf := net.Listen("tcp", heartbeatPort)
	if err := errors.Join(err, unread, deaf); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, swapMark)); err == nil {
		const first = `\"id\":1,\"address\":\"127.0.0.1:24030`
		const eighth = `\"id\":8,\"address\":\"127.0.0.1:24020`
		text = []byte(strings.NewReplacer(first, eighth, eighth, first).Replace(string(text)))
	}
	answers := map[string][]string{"/pd/api/v1/regions/replicated?startKey=&endKey=": {`"REPLICATED"`}}
	for line := range strings.Lines(string(text)) {
		var x struct{ Path, Body, Answer string }
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			return err
		}
		answers[x.Path+x.Body] = append(answers[x.Path+x.Body], x.Answer)
	}
	if _, err := os.Stat(filepath.Join(dir, logBackupMark)); err == nil {
		answers[logBackupRange] = []string{logBackupKeys}
	}
	var deleted, heard atomic.Bool
	go func() {
		_, _ = heartbeats.Accept()
		heard.Store(true)
		heartbeats.Close()
	}()
	server := &http.Server{Addr: ":2379"}
	fakepd.Configure(server, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		all := answers[r.URL.RequestURI()+strings.Replace(string(body), `,"limit":1000`, "", 1)]
		deleted.CompareAndSwap(false, r.Method == http.MethodDelete)
		switch isStores := strings.HasSuffix(r.URL.Path, "/stores"); {
		case len(all) == 0:
			all = []string{"{}"}
		case heard.Load():
		case isStores && deleted.Load():
			all = all[:len(all)-1]
		case isStores || strings.HasSuffix(r.URL.Path, "/regions/key"):
			all = all[:1]
		}
		_, _ = io.WriteString(w,
			lastHeartbeat.ReplaceAllString(all[len(all)-1], "${1}"+time.Now().Format(time.RFC3339)))
	}))
	const certificates = "/var/lib/pd-tls/"
	if _, err := os.Stat(certificates); err != nil {
		return server.ListenAndServe()
	}
	server.TLSConfig = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	return server.ListenAndServeTLS(certificates+"tls.crt", certificates+"tls.key")
}
