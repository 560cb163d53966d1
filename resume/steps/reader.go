package steps

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Reader reads data directories, on this machine or on other hosts. It holds no lock between calls.
type Reader interface {
	// ReadAll returns the result of Local.ReadDir for each directory.
	ReadAll(dirs []string) ([]Dir, error)
	// ReadPD is pd.Read.
	ReadPD(dir string) (*pd.Knowledge, error)
	// Outline reads the plan in the backup of a repair. It works while TiKV runs.
	Outline(dir, planID string) (*repair.Outline, error)
}

// Dir is what the steps need of one data directory. It survives JSON.
type Dir struct {
	Store     *restart.KeptStore      // nil: the directory is PD's
	Destroyed []restart.DestroyedPeer // that field of Store
	// PlanID names the last repair with a plan, and EditID the last mend, tombstone or other edit
	// of this store alone. Both are empty if TiKV has run since.
	PlanID, EditID string
	RepairDirs     []string // of PlanID; see repair.Result
	Started        string   // of PlanID; see edit.Journal
}

// Local is the Reader of this machine.
type Local struct {
	FS   base.FS
	Scan scan.Options
}

// ReadAll implements Reader.
func (l Local) ReadAll(dirs []string) (all []Dir, err error) {
	all = make([]Dir, len(dirs))
	for i := 0; i < len(dirs) && err == nil; i++ {
		all[i], err = l.ReadDir(dirs[i])
	}
	return all, err
}

// ReadDir reads one directory.
func (l Local) ReadDir(dir string) (Dir, error) {
	if pd.Is(l.FS, dir) || pd.Inside(l.FS, dir) {
		return Dir{}, nil
	}
	l.Scan.NoRaft = false
	s, err := scan.Open(l.FS, dir, l.Scan)
	if err != nil {
		return Dir{}, err
	}
	defer s.Close()
	m, err := s.Maxima()
	if err != nil {
		return Dir{}, err
	}
	d := Dir{Store: &restart.KeptStore{Dir: dir, ClusterID: s.Ident.ClusterID,
		StoreID: s.Ident.StoreID, MaxID: pdstate.IDFound{Value: m.ID, Where: m.IDWhere},
		MaxTS: pdstate.TSFound{Value: m.TS, Where: m.TSWhere}, Moved: s.Layout.StaleConfig()}}
	if err := d.readRepairs(s); err != nil {
		return Dir{}, err
	}
	return d, s.Close()
}

// ReadPD implements Reader.
func (l Local) ReadPD(dir string) (*pd.Knowledge, error) { return pd.Read(l.FS, dir) }

// Outline implements Reader.
func (l Local) Outline(dir, planID string) (*repair.Outline, error) {
	return repair.ReadOutline(l.FS, l.PlanFile(dir, planID))
}

// PlanFile returns the path of the file that Outline reads.
func (l Local) PlanFile(dir, planID string) string {
	return l.FS.PathJoin(edit.BackupDir(l.FS, dir, planID), "plan.json")
}
