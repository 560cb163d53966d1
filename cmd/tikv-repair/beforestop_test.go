package main

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// At earlyT, multi5-lost3 had less than half of its rows. At lateT, it had most of them.
const earlyT, lateT = "2026-11-21T04:58:35Z", "2026-11-21T04:58:57Z"

const allRegions = "regions/key?key=&limit=1024"

// runningProd is a prod whose stores are locked by TiKV.
type runningProd struct {
	prod
	disk     func(fsys.FS) fsys.FS // changes the file system of the hosts; may be nil
	patience time.Duration
}

// want runs a command, answers no to all questions, and returns the words of its output.
func (p runningProd) want(status int, line string, texts ...string) string {
	p.t.Helper()
	var said *strings.Builder
	wantAt(p.t, afterOutage, func(out *strings.Builder) term.Env {
		network := &hosts.Net{Down: p.down}
		e := p.env(network, out, "no")
		network.Far = func(_ transport.Address, pipes io.ReadWriteCloser) {
			far := memEnv(p.far, nil, nil)
			far.FS = storesInUse{far.FS, []string{"/store"}}
			if p.disk != nil {
				far.FS = p.disk(far.FS)
			}
			term.ServeFar(p.t.Context(), far, addCommands, pipes)
		}
		said, e.Patience = out, p.patience
		return e
	}, status, line, texts...)
	p.wantKilled()
	return strings.Join(strings.Fields(said.String()), " ")
}

// wantPasteable expects a refusal, and then the question from the command that it has printed.
func (p runningProd) wantPasteable(line string, texts ...string) {
	p.t.Helper()
	out := p.want(1, line, append(texts, "no server was stopped")...)
	next := regexp.MustCompile(`no server was stopped next: .*tikv-repair (.*)$`).
		FindStringSubmatch(out)
	if next == nil || strings.Contains(out, "Stop these servers?") {
		p.t.Fatal(out)
	}
	const declined = 32
	p.want(declined, next[1], "Stop these servers?")
}

func TestRewindRefusesBeforeTheStop(t *testing.T) {
	p := runningProd{prod: newServing(t)}
	p.wantPasteable("reset --tiup prod --to-ts "+earlyT, "deletes about", "most-rows-lost")
	p.wantPasteable("recover --tiup prod --to-ts "+earlyT, "most-rows-lost")
	p.wantPasteable("reset --tiup prod --to-ts 2020-01-01T00:00:00Z", "nothing-left")
	if out := p.want(32, "reset --tiup prod --to-ts "+lateT); strings.Contains(out, "checks") {
		t.Error(out)
	}

	p.disk = func(fs fsys.FS) fsys.FS { return smallDisk{fs, 1000} }
	p.want(8, "reset --tiup prod --to-ts "+lateT, "the disk is too full", "no server was stopped")
}

func TestLossRefusesBeforeTheStop(t *testing.T) {
	pd := playPD(t)
	p := runningProd{prod: servedBy(t, pd)}
	// Only this region of PD shows that the cluster has tables.
	pd.answer(allRegions,
		`{"regions":[{"id":9999,"start_key":"7480000000000000FF4600000000000000F8"}]}`)
	const recover = "recover --tiup prod --force=living-store --failed-stores "
	p.wantPasteable(recover+"5,8,9", "Data loss", "empty-region", "lost-schema")
	pd.answer(allRegions, "{}")
	p.want(1, recover+"h2 --without h3", "missing-report", "no server was stopped")
	p.want(32, recover+"h2,h3", "Stop these servers?")

	// PD has the regions of a later moment than the stores.
	later := playPD(t).answers["GET /pd/api/v1/"+allRegions]
	pd.answer(allRegions, later[len(later)-1].Answer)
	p.want(32, recover+"h2,h3", "Stop these servers?")
	p.want(32, recover+"h2,h3 --to-ts consistent --force=most-rows-lost", "Stop these servers?")
}

// addOldRows gives a store an SST, which the fixture lacks.
func (p runningProd) addOldRows() {
	record := report.Record{CF: scan.CFWrite, Key: mvcc.DataKey([]byte("k"), 471206526023106561),
		Value: []byte("P\x01v\x01v")}
	must(many.AddSST(memfs.New(p.far), "/store0", 6, afterOutage, []report.Record{record}))
}

func TestSlowChecksFollowTheStop(t *testing.T) {
	p := runningProd{prod: newServing(t), patience: time.Nanosecond}
	p.addOldRows()
	p.want(32, "reset --tiup prod --to-ts "+earlyT, "some follow only after the stop",
		"Stop these servers?")
}

// A store that is read while TiKV writes can seem to have a damaged log.
type tornLogs struct {
	fsys.FS
	opened *int
}

func (fs tornLogs) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasPrefix(name, "/store0/db/") && strings.HasSuffix(name, ".log") {
		*fs.opened++
		return nil, errs.Corruptf(name, int64(*fs.opened), "the record is incomplete")
	}
	return fs.FS.Open(name, o...)
}

func TestDamageRefusesNoRewindBeforeTheStop(t *testing.T) {
	p, opened := runningProd{prod: newServing(t)}, 0
	p.disk = func(fs fsys.FS) fsys.FS { return tornLogs{fs, &opened} }
	p.want(32, "reset --tiup prod --to-ts "+lateT, "Stop these servers?")

	p.disk = nil
	p.addOldRows()
	for _, name := range must(p.far.List("/store0/db")) {
		if strings.HasSuffix(name, ".sst") {
			b := must(fsys.ReadFile(memfs.New(p.far), "/store0/db/"+name, fsys.LargeFile))
			b[3] ^= 1
			p.write("/store0/db/"+name, string(b))
		}
	}
	for _, command := range []string{"reset", "recover"} { // both heal
		p.want(32, command+" --tiup prod --to-ts "+lateT, "Stop these servers?")
	}
}

func TestQuestionNamesTheBrokenTasks(t *testing.T) {
	pd := playPD(t)
	pd.withTasks()
	p := runningProd{prod: servedBy(t, pd)}
	p.want(32, "reset --tiup prod --to-ts "+lateT, "breaks", `log backup "nightly"`,
		"Stop these servers?")
}

// On Kubernetes, these commands stop the pod of their store.
func TestCommandsForOneStoreRefuseWhileItRuns(t *testing.T) {
	disk := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	env := func(out *strings.Builder) term.Env { return memEnv(disk, out, out) }
	wantAt(t, afterOutage, env, 0, "recover -n -o /plan --failed-stores 1,5,9 --pd /pd"+twoStores)
	fs := storesInUse{memfs.New(disk), []string{"/store"}}
	host := agent.Host{FS: fs, Threads: 1, Running: &scan.Running{Disk: fs, Now: time.Now,
		Over: func(fs fsys.FS) fsys.FS { return fs }}}
	store := rpc.NewLocal("/store0")
	defer store.Close()
	agent.Attach(store, host)
	regionedit.Attach(store, host)

	edit := regionedit.Options{Command: regionedit.Tombstone,
		Args: regionedit.Args{Regions: []uint64{123456}}}
	if _, err := regionedit.Precheck(t.Context(), store, edit); !errors.Is(err, errs.ErrUsage) {
		t.Error("an unknown region:", err)
	}
	s := must(scan.Open(memfs.New(disk), "/store0", scan.Options{Mode: fsys.LockShared}))
	var region raftstate.Region
	for r := range s.RegionFinder().Regions() {
		region = r.State.Region
	}
	own, _ := region.PeerOn(s.Ident.StoreID)
	s.Close()
	edit = regionedit.Options{Command: regionedit.SetPeers,
		Args: regionedit.Args{Regions: []uint64{region.ID}, Peers: append(region.Peers[:0:0], own,
			raftstate.Peer{ID: 999, StoreID: 77})}}
	if found, err := regionedit.Precheck(t.Context(), store, edit); err != nil ||
		len(found) != 1 || found[0].Name != "multi-store" {
		t.Error("other peers:", found, err)
	}

	apply := repair.ClusterOptions{Given: must(agent.ReadPlan(fs, "/plan")), Threads: 1,
		Silent: &repair.Silent{Patience: time.Minute}}
	if err := repair.PrecheckApply(t.Context(), store, apply); err != nil {
		t.Error("an unchanged store:", err)
	}
	if err := many.Start(memfs.New(disk), "/store0"); err != nil {
		t.Fatal(err)
	}
	err := repair.PrecheckApply(t.Context(), store, apply)
	if !errors.Is(err, errs.ErrPlanMismatch) {
		t.Error("a store that was started:", err)
	}
}
