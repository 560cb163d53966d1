package render

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RunningPD is what inspect shows in place of the directories of running members. Without an
// answer of PD, it has only Dirs.
type RunningPD struct {
	Dirs      []string        `json:"dirs"`
	ClusterID uint64          `json:"cluster_id,omitempty"`
	Stores    []pdstate.Store `json:"stores,omitempty"`
	// SafePoint is nil if PD does not know it, and 0 if GC has never run.
	SafePoint     *mvcc.TS `json:"gc_safe_point,omitempty"`
	SafePointTime string   `json:"gc_safe_point_time,omitempty"`
}

// NewRunningPD describes running members by the answer of PD, which may be nil.
func NewRunningPD(dirs []string, answer *pd.Evidence) *RunningPD {
	p := &RunningPD{Dirs: dirs}
	if answer == nil {
		return p
	}
	p.ClusterID, p.Stores = answer.ClusterID, answer.Stores
	if answer.SafePointKnown {
		p.SafePoint, p.SafePointTime = &answer.SafePoint.TS, answer.SafePoint.Time
	}
	return p
}

// addTo adds the lines of PD. If they follow stores, only --verbose lists the stores of PD.
func (p *RunningPD) addTo(d *term.Doc, followsStores bool) {
	d.Line("PD runs, so these directories were not read: %s", strings.Join(p.Dirs, ", "))
	if p.ClusterID == 0 {
		return
	}
	safePoint := "unknown"
	if p.SafePointTime != "" {
		safePoint = fmt.Sprintf("%s = %s", p.SafePoint, p.SafePointTime)
	} else if p.SafePoint != nil {
		safePoint = "none, because GC has never run"
	}
	d.Line("The running PD has cluster %d, with %s. GC safe point: %s", p.ClusterID,
		humanize.Plural(len(p.Stores), "store", "stores"), safePoint)
	if followsStores {
		d = d.Verbose()
	}
	t := d.Table("store", "address", "state")
	for _, s := range p.Stores {
		t.Add(s.ID, s.Address, s.State)
	}
}
