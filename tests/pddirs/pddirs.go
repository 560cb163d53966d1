// Package pddirs reads the data directories of PD for tests.
package pddirs

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
)

// Read reads and joins the directories of members of one stopped PD cluster.
func Read(fs fsys.FS, dirs []string) (*describe.PD, error) {
	members, err := pd.ReadAll(fs, dirs)
	if err != nil {
		return nil, err
	}
	return describe.JoinPD(members)
}
