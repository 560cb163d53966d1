package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// Admission says how PD must change, so that it serves stores that need no repair.
type Admission struct {
	// Forget are the stores whose records PD must lose.
	Forget []uint64
	// DeleteMarker is about snapshot-recovering, and AcceptAnyLabels about strictly-match-label.
	DeleteMarker, AcceptAnyLabels bool
	// Curl replaces the word curl and its flags for TLS; "": it stays.
	Curl string
}

// Steps returns the steps for people. Those in requests need a PD that runs, and must be followed
// by its restart. Those in later wait until the cluster serves. With Input.MayLose, both also
// replace the copies of the missing commits.
func (a Admission) Steps(in Input) (requests, later []Step) {
	s := newStepBuilder(in)
	if a.DeleteMarker {
		s.addDeleteRecoveringMarker()
	}
	s.addForgetStores(a.Forget)
	if a.AcceptAnyLabels {
		step := Step{What: "Let PD accept all labels. Or correct server.labels of these stores"}
		s.addRequests(&step, strictLabels(false))
		s.add(step)
	}
	taskSteps{s}.addPauseTasks()
	s.explainURL()
	requests, s.steps = s.steps, nil
	if in.MayLose {
		s.addReplaceTiFlash()
		taskSteps{s}.addBackupsAndSinks()
	}
	for _, step := range slices.Concat(requests, s.steps) {
		for i, line := range step.Commands {
			if rest, isCurl := strings.CutPrefix(line, s.program("curl")+" "); isCurl {
				// PD fails a request until it has elected a leader.
				step.Commands[i] = cmp.Or(a.Curl, s.program("curl")) + " -fsS --retry 8 " +
					strings.TrimPrefix(rest, "-fsS ")
			}
		}
	}
	return requests, s.steps
}

// addForgetStores deletes records of stores in PD's etcd. PD's own API would forget all tombstones,
// also those of disks that must never return, and none on which it knows a region.
func (s *stepBuilder) addForgetStores(ids []uint64) {
	step := Step{What: "Let PD forget " + humanize.Stores(ids), Stores: ids,
		Why: "TiKV then registers again, with all its data. Labels that only PD had are lost"}
	for _, id := range ids {
		key := fmt.Appendf(nil, "/pd/%d/raft/s/%020d", s.pd.ClusterID, id)
		s.addRequests(&step, post("/v3/kv/deleterange", map[string][]byte{"key": key}))
	}
	if len(ids) > 0 {
		s.add(step)
	}
}
