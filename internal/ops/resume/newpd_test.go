package resume

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// A new PD has replaced one that cannot start, and the data is days ahead of its clock.
func TestNewPDBehindTheData(t *testing.T) {
	pd := fakepd.Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `"[PD:tso:ErrResetUserTimestamp]reset user timestamp failed, the specified `+
			`ts is too larger than now"`, http.StatusForbidden) // as PD 8.5.7 says it
	}))
	defer pd.Close()
	client, err := pdclient.New(fsys.NewOS(), pdclient.Options{URL: pd.URL})
	if err != nil {
		t.Fatal(err)
	}
	steps := restart.Steps(restart.Input{URL: pd.URL, Live: &pdstate.ClusterState{},
		Stores: []restart.KeptStore{{StoreID: 1}},
		Repair: &restart.AfterRepair{FailedStores: []uint64{4}},
		PD: &pdstate.ClusterState{Dead: true, Stores: []pdstate.Store{{ID: 1}, {ID: 4}},
			Window: pdstate.TSFound{Value: 1 << 60}}})
	if slices.ContainsFunc(steps, func(s restart.Step) bool {
		return strings.Contains(s.What, "lost stores")
	}) {
		t.Errorf("the old PD knew store 4, so its id is right: %+v", steps)
	}
	clock := slices.IndexFunc(steps, func(s restart.Step) bool {
		return s.Automatic() && s.Requests[0].Path == "admin/reset-ts"
	})
	err = adviseRerun((&run{pd: client}).send(t.Context(), steps[clock]))
	if !strings.Contains(errs.Next(err), `{"force-use-larger":true,"tso":"`) {
		t.Errorf("%v; next: %s", err, errs.Next(err))
	}
}
