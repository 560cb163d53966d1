package pdclient

import (
	"context"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// server answers all requests with one function, on loopback.
func server(t *testing.T, f http.HandlerFunc) *Client {
	t.Helper()
	s := fakepd.Serve(f)
	t.Cleanup(s.Close)
	c, err := New(fsys.NewOS(), Options{URL: strings.TrimPrefix(s.URL, "http://") + "/"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A refusal is an error, unless it says that there is nothing to do.
func TestRefusal(t *testing.T) {
	c := server(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `"[PD:tso] the specified ts is smaller than now"`, http.StatusForbidden)
	})
	r := pdstate.Request{Method: "POST", Path: "admin/reset-ts", Done: "smaller than now"}
	if _, err := c.Send(t.Context(), r); err != nil {
		t.Error(err)
	}
	r.Done = ""
	_, err := c.Send(t.Context(), r)
	if no := new(Refusal); !errors.As(err, &no) || no.Status != http.StatusForbidden ||
		no.Text != "[PD:tso] the specified ts is smaller than now" ||
		!errors.Is(err, errs.ErrPartial) {
		t.Error(err)
	}
}

// The client reaches no address that it was not given.
func TestNoRedirect(t *testing.T) {
	other := 0
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { other++ }))
	defer s.Close()
	c := server(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, s.URL, http.StatusTemporaryRedirect)
	})
	r := pdstate.Request{Method: "DELETE", Path: "store/1"}
	if _, err := c.Send(t.Context(), r); err == nil {
		t.Error("a redirect is taken for a success")
	}
	if other != 0 {
		t.Error("the client has followed a redirect")
	}
}

func TestURL(t *testing.T) {
	for url, want := range map[string]string{
		"pd-0:2379": "http://pd-0:2379", "https://pd-0:2379/": "https://pd-0:2379",
		"PD-URL": "",
		"":       "", "ftp://pd-0:2379": "", "http://pd-0:2379/pd/api/v1": "", "http://": ""} {
		c, err := New(fsys.NewOS(), Options{URL: url})
		if got := ""; err == nil {
			if got = c.URL(); got != want {
				t.Errorf("%q: %q, want %q", url, got, want)
			}
		} else if want != "" || !errors.Is(err, errs.ErrUsage) {
			t.Errorf("%q: %v", url, err)
		}
	}
	if _, err := New(fsys.NewOS(), Options{URL: "http://pd-0:2379", CACert: "ca.pem"}); err == nil {
		t.Error("certificates without TLS")
	}
}

// With https, the client trusts the given CA only.
func TestTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"leader":{"name":"pd-0"}}`))
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	fs, path := fsys.NewOS(), filepath.Join(t.TempDir(), "ca.pem")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := fsys.WriteFileSync(fs, path, ca, ""); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"", path} {
		c, err := New(fs, Options{URL: s.URL, CACert: file})
		if err != nil {
			t.Fatal(err)
		}
		if ready, err := c.Ready(t.Context()); ready != (file != "") || (err == nil) != ready {
			t.Errorf("CA %q: %v, %v", file, ready, err)
		}
	}
}

// filteredListener closes the connections that it does not pass on.
type filteredListener struct {
	net.Listener
	passes func(*net.TCPConn) bool
}

func (l filteredListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.passes(conn.(*net.TCPConn)) {
			return conn, err
		}
		conn.Close()
	}
}

// A state file has the requests for etcd as its gateway takes them. They must arrive by gRPC.
func TestStoredRequestsForEtcd(t *testing.T) {
	got := make(chan string, 1)
	c := server(t, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r.URL.Path + string(body)
	})
	for path, body := range map[string]string{
		"/v3/kv/put":         `{"key":"aw==","value":"dg=="}`,
		"/v3/kv/deleterange": `{"key":"aw==","range_end":"bA=="}`,
		"/v3/kv/txn":         `{"success":[{"request_put":{"key":"aw==","value":"dg=="}}]}`,
	} {
		_, err := c.Send(t.Context(), pdstate.Request{Method: "POST", Path: path, Body: body})
		if err != nil {
			t.Fatal(err)
		}
		if arrived := <-got; arrived != path+body {
			t.Errorf("%s%s arrives as %s", path, body, arrived)
		}
	}
}

// A port-forward of kubectl can accept a connection, and then drop it.
func TestOnlyReadsAreRepeatedAfterABrokenConnection(t *testing.T) {
	const answer = `{"kvs":[{"value":"AAAAAAAAAAE="}],"count":0}`
	requests := []struct {
		name     string
		attempts int32
		send     func(*Client) error
	}{
		{"API", 3, func(c *Client) error { _, err := c.Ready(t.Context()); return err }},
		{"etcd", 3, func(c *Client) error { _, err := c.ClusterID(t.Context()); return err }},
		{"list", 3, func(c *Client) error { _, _, err := c.Short(t.Context(), 1); return err }},
		{"change", 1, func(c *Client) error { return c.Revoke(t.Context(), 1) }},
	}
	answers := http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) })
	faults := map[string]func(*net.TCPConn){
		"closed": func(*net.TCPConn) {},
		"reset":  func(conn *net.TCPConn) { _ = conn.SetLinger(0) },
		"half an answer": func(conn *net.TCPConn) {
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{")
		},
	}
	var cases sync.WaitGroup // side by side, because they mostly wait
	defer cases.Wait()
	for _, request := range requests {
		for name, beforeClose := range faults {
			for broken := range int32(4) {
				var got atomic.Int32
				s := httptest.NewUnstartedServer(nil)
				fakepd.Configure(s.Config, answers)
				s.Listener = filteredListener{s.Listener, func(conn *net.TCPConn) bool {
					if got.Add(1) > broken {
						return true
					}
					_, _ = conn.Read(make([]byte, 1<<10))
					beforeClose(conn)
					return false
				}}
				s.Start()
				t.Cleanup(s.Close)
				c, _ := New(nil, Options{URL: s.URL})
				cases.Go(func() {
					var want error
					if broken >= request.attempts {
						want = errs.ErrIO
					}
					err := request.send(c)
					if !errors.Is(err, want) || got.Load() != min(broken+1, request.attempts) {
						t.Errorf("%s, %s %d times: %d requests, %v", request.name, name, broken,
							got.Load(), err)
					}
				})
			}
		}
	}
}

func TestTimeoutIsNoInterruption(t *testing.T) {
	c := server(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	limited, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := c.Ready(limited); !errors.Is(err, errs.ErrIO) ||
		!strings.Contains(err.Error(), c.URL()+": the request has timed out") {
		t.Error("after a timeout:", err)
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	if _, err := c.Ready(interrupted); !errors.Is(err, errs.ErrInterrupted) {
		t.Error("after Ctrl-C:", err)
	}
}
