// Package pddirs reads the data directories of PD for tests.
package pddirs

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
)

// Read reads and joins the directories of members of one stopped PD cluster.
func Read(fs fsys.FS, dirs []string) (*describe.PD, error) {
	var members []*pd.MemberState
	for _, dir := range dirs {
		m, err := pd.Read(fs, dir)
		if err != nil {
			return nil, err
		}
		members = append(members, m)
	}
	return describe.JoinPD(members)
}
