package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// This file stands in for the servers that resume talks to. Each does its work in no time, so the
// figures are those of the tool alone. tests/real has the race on real servers.

// inNamespace is a variable that is set if this process has a network namespace of its own.
const inNamespace = "BENCH_IN_NAMESPACE"

// enterOwnNetwork returns only in a new network namespace. There, the address of the generated PD
// cannot lead to a real one.
func enterOwnNetwork() error {
	if os.Getenv(inNamespace) != "" {
		return raiseLoopback()
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inNamespace+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	if a := cmd.SysProcAttr; os.Geteuid() != 0 {
		a.Cloneflags |= unix.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	runtime.LockOSThread() // Pdeathsig follows the thread
	if err := cmd.Run(); cmd.ProcessState == nil {
		return fmt.Errorf("these shapes need a network namespace: %w", err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
	return nil
}

func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK | unix.IFF_RUNNING)
	return os.NewSyscallError("bring up lo", unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo))
}

// standInPD answers like the PD of an outage after its start. It accepts each change of its
// settings, and forgets it.
type standInPD struct {
	*http.Server
	stores  int
	records map[string][]byte
	// removed has the ids of the stores that resume has deleted, as strings.
	removed sync.Map
	// lease is that of the leader. Revoking it elects the next one.
	lease atomic.Int64
	// tikvRuns is set when resume has asked for the start of TiKV.
	tikvRuns atomic.Bool
}

type object = map[string]any

func startPD(stores int) (*standInPD, error) {
	p := &standInPD{stores: stores, records: pdRecords(stores)}
	p.lease.Store(1)
	mux := http.NewServeMux()
	answer := func(pattern string, with func(*http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(with(r)) // resume reports a broken answer
		})
	}
	fixed := func(pattern string, value any) {
		answer(pattern, func(*http.Request) any { return value })
	}
	member := object{"name": "pd", "member_id": pdMember, "peer_urls": []string{pdPeerURL}}
	fixed("GET /pd/api/v1/members", object{"members": []object{member}, "leader": member})
	fixed("GET /pd/api/v1/config", json.RawMessage(pdConfig(stores)))
	fixed("GET /pd/api/v1/regions/replicated", "REPLICATED")
	fixed("POST /pd/api/v1/", "done")
	mux.Handle("GET /pd/api/v1/", http.NotFoundHandler())
	answer("GET /pd/api/v1/stores", p.listStores)
	answer("GET /pd/api/v1/regions/key", p.listRegions)
	answer("DELETE /pd/api/v1/store/{id}", func(r *http.Request) any {
		p.removed.Store(r.PathValue("id"), true)
		return "done"
	})
	answer("POST /v3/kv/range", p.readKeys)
	answer("POST /v3/lease/revoke", func(*http.Request) any { p.lease.Add(1); return object{} })
	listener, err := net.Listen("tcp", pdAddress)
	if err != nil {
		return nil, err
	}
	p.Server = new(http.Server)
	fakepd.Configure(p.Server, mux)
	go func() {
		if err := p.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			fmt.Fprintln(os.Stderr, "bench: the stand-in for PD:", err)
		}
	}()
	return p, nil
}

func (p *standInPD) kept() (ids []int) {
	for id := 1; id <= p.stores; id++ {
		if _, isRemoved := p.removed.Load(fmt.Sprint(id)); !isRemoved {
			ids = append(ids, id)
		}
	}
	return ids
}

func (p *standInPD) listStores(*http.Request) any {
	state, capacity := "Disconnected", "0B"
	if p.tikvRuns.Load() {
		state, capacity = "Up", "1TiB"
	}
	var all []object
	for _, id := range p.kept() {
		all = append(all, object{"store": object{"id": id, "state_name": state},
			"status": object{"capacity": capacity}})
	}
	return object{"stores": all}
}

// listRegions shows no region before the start of TiKV, and then one that has all keys.
func (p *standInPD) listRegions(*http.Request) any {
	if !p.tikvRuns.Load() {
		return object{}
	}
	var peers []object
	for _, id := range p.kept() {
		peers = append(peers, object{"id": id, "store_id": id, "role_name": "Voter"})
	}
	return object{"regions": []object{{"id": 1, "peers": peers, "leader": peers[0]}}}
}

// readKeys answers like the JSON gateway of etcd.
func (p *standInPD) readKeys(r *http.Request) any {
	var q struct {
		Key []byte
		End []byte `json:"range_end"`
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		return err.Error()
	}
	var found []object
	for _, key := range slices.Sorted(maps.Keys(p.records)) {
		if key == string(q.Key) || string(q.Key) < key && key < string(q.End) {
			found = append(found, object{"key": []byte(key), "value": p.records[key],
				"version": "1", "lease": fmt.Sprint(p.lease.Load())})
		}
	}
	return object{"kvs": found}
}
