package quorum

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	readers "github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// holey is a store whose reports make a proof of the planner wrong.
type holey struct {
	rpc.Client
	right *regexp.Regexp
	wrong string
	blind bool // the next examination sees no replica
}

func (h *holey) Ask(ctx context.Context, c rpc.Call) error {
	var b bytes.Buffer
	out := c.Out
	c.Out = &b
	if err := h.Client.Ask(ctx, c); err != nil {
		return err
	}
	if info, ok := c.Answer.(**readers.Info); ok && h.blind {
		(*info).Replicas, h.blind = nil, false
	}
	if out == nil {
		return nil
	}
	text := b.Bytes()
	if c.Name == agent.Report.Name() {
		text = h.right.ReplaceAll(text, []byte(h.wrong))
	}
	_, err := out.Write(text)
	return err
}

// One store has lost old rows, which no raft log has. Each hole lets the planner prove its replica
// intact. The examination finds it before the plan. If it does not, it keeps the fence.
func TestExaminationFindsHolesInProofs(t *testing.T) {
	t.Parallel()
	s, _ := withOldRows(t)
	ssts := slices.DeleteFunc(listed(t, s.mem, "/store0/db", ""),
		func(path string) bool { return !strings.HasSuffix(path, ".sst") })
	flip(slices.Max(ssts), .2)(t, s.mem) // that of the old write records
	for _, hole := range []struct{ name, right, wrong string }{
		{"the raft log has given all records back", `"gaps":"[^"]*"`, `"gaps":""`},
		{"the sums cover only the locks", `"doubt":\{[^}]*\}`, `"doubt":{}`},
		{"all sums are equal", `"sum":"[0-9a-f]*"`, `"sum":""`},
	} {
		for _, blind := range []bool{false, true} {
			mem := s.copyOf(t)
			var stores []rpc.Client
			for _, store := range repairs.Local(fixtures.Disk(mem), s.survive, scan.Options{}) {
				stores = append(stores,
					&holey{store, regexp.MustCompile(hole.right), hole.wrong, blind})
			}
			res, err := repair.Cluster(t.Context(), stores, repair.ClusterOptions{
				Command: "recover", Now: now, Threads: 2, Version: "test", Plan: s.options(0)})
			fence, bad := engine.ReadFence(fixtures.Disk(mem), "/store0")
			must(t, bad)
			switch {
			case blind && (!errors.Is(err, errs.ErrPartial) || fence == nil ||
				!strings.Contains(err.Error(), "the replicas of region")):
				t.Errorf("%s, not examined first: fence %v, %v", hole.name, fence, err)
			case !blind && (err != nil || fence != nil || len(res.Plan.Stores[0].Actions) != 1):
				t.Errorf("%s: fence %v, %v", hole.name, fence, err)
			}
		}
	}
}
