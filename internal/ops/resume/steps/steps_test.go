package steps

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// The steps learn from the directories alone whether a repair has happened.
func TestReadFindsTheRepair(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi3-lost2", fixtures.WithPD()))
	in, outline, err := stepsDirs(fs, "/pd", "/store2").Read(t.Context())
	if err != nil || in.PD == nil || len(in.Stores) != 1 || in.Repair != nil || outline != nil {
		t.Fatalf("before the repair: %+v, %v, %v", in, outline, err)
	}
	res, err := repair.Cluster(t.Context(), repairs.Local(fs, []string{"/store2"}, scan.Options{}),
		repair.ClusterOptions{Command: "recover", Threads: 1, Plan: plan.Options{
			PlanID: "recover-test", FailedStores: []uint64{1, 5},
			Forced: []string{"certain-loss"}}})
	if err != nil {
		t.Fatal(err)
	}
	in, outline, err = stepsDirs(fs, "/store2").Read(t.Context())
	if err != nil || in.Repair == nil || outline == nil || in.Stores[0].StoreID != 4 {
		t.Fatalf("after the repair: %+v, %v, %v", in, outline, err)
	}
	if in.MaxTS.Value != res.Plan.Floors.TSO {
		t.Errorf("the steps have the timestamp %s, the plan %s", in.MaxTS.Value,
			res.Plan.Floors.TSO)
	}
}

// A host must not fill the disk of the control host with a plan that never ends.
func TestPlanOfAHostIsBounded(t *testing.T) {
	const limit = 1 << 20
	defer func() { limitPlan = agent.LimitPlanFile }()
	limitPlan = func(w io.Writer) io.Writer { return &fullWriter{w, limit} }

	far := memfs.New(vfs.NewMem())
	file := planFile(far, "/data", "recover-1")
	err := errors.Join(far.MkdirAll(far.PathDir(file), 0o755),
		fsys.WriteFileSync(far, file, make([]byte, 4*limit), ""))
	if err != nil {
		t.Fatal(err)
	}
	net := &hosts.Net{Far: func(at transport.Address, pipes io.ReadWriteCloser) {
		rpc.Serve(transport.NewServer(t.Context()), pipes, func() *rpc.Local {
			return rpc.NewLocal(at.Dir, local{fs: far, dir: at.Dir})
		})
	}}
	session := transport.NewSession(transport.Parse("h1:/data"), net.Options())
	if err := session.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer session.Close()

	near := vfs.NewMem()
	d := Dirs{FS: memfs.New(near), Temp: "/tmp", Stores: []rpc.Client{rpc.Remote(session)}}
	_, err = d.Outline(t.Context(), 0, "recover-1")
	if err == nil || !strings.Contains(err.Error(), "more than 1 MiB") {
		t.Errorf("the error does not name the limit: %v", err)
	}
	err = fsys.Walk(d.FS, d.Temp, func(name string, info vfs.FileInfo) {
		if info.Size() > limit {
			t.Errorf("%s has %d bytes", name, info.Size())
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// fullWriter is agent.LimitPlanFile with a limit that a test can reach.
type fullWriter struct {
	io.Writer
	left int
}

func (w *fullWriter) Write(b []byte) (int, error) {
	if w.left -= len(b); w.left < 0 {
		return 0, errors.New("the plan has more than 1 MiB")
	}
	return w.Writer.Write(b)
}

// stepsDirs returns directories of this machine.
func stepsDirs(fs fsys.FS, dirs ...string) Dirs {
	d := Dirs{FS: fs}
	for _, dir := range dirs {
		l := rpc.NewLocal(dir)
		Attach(l, fs, scan.Options{})
		d.Stores = append(d.Stores, l)
	}
	return d
}
