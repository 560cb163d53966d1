package region

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Other is a path that a command only reads: another store, a file with reports, or PD. It may be
// on another host. An opened store stays locked until the command ends.
type Other interface {
	PD(context.Context) (*PDRecords, error)
	IsFile(context.Context) (bool, error)
	// Report reads the file, or opens the store. After that, Rows answers the guard.
	Report(context.Context, ReportRequest, report.Lines) error
	Rows() ask.Store
	// Logs opens the store for its raft logs. The caller must ask for the entries of no other
	// regions, and in this order.
	Logs(context.Context, []LogStart) (*Logs, error)
	Close()
}

// ReportRequest is the request of Other.Report.
type ReportRequest struct {
	Name, Version string // of the store; of the tool
	Now           time.Time
}

// LogStart is the first entry of a region's log that apply-tail may need.
type LogStart struct{ Region, Index uint64 }

// Logs are the raft logs of another store.
type Logs struct {
	replay.Source
	ClusterID, StoreID uint64
	Fenced             bool
	Damage             []problem.Problem
	// Err is set if Source.ImportFile has called a file absent that it could not fetch.
	Err error
}

// PDRecords is what mend takes from PD.
type PDRecords struct {
	ClusterID uint64
	// Regions are the live regions; HasRegions is false if PD has no region-meta.
	Regions    []raftstate.Region
	HasRegions bool
	TiFlash    []uint64 // the ids of its stores
}

// Other returns a path of the command's arguments. Edit closes it.
func (e *Edits) Other(place string) (o Other, err error) {
	if reach := e.Options.Reach; reach != nil {
		if o, err = reach(place); err != nil {
			return nil, err
		}
	}
	if o == nil {
		o = LocalOther(e.Store.FS, ask.NewLocal(place), e.Options.Threads, e.Options.Say)
	}
	e.opened = append(e.opened, o)
	return o, nil
}

// closeOthers must wait until the edit is done, because the edit may copy their files.
func (e *Edits) closeOthers() {
	for _, o := range e.opened {
		o.Close()
	}
}

// LocalOther returns a path of this machine.
func LocalOther(fs base.FS, at *ask.Local, threads int, say func(string, ...any)) Other {
	return &localOther{fs: fs, at: at, path: at.Dir(),
		o: agent.CollectOptions{Threads: threads, Say: say}}
}

type localOther struct {
	at     *ask.Local
	fs     base.FS
	path   string
	o      agent.CollectOptions
	opened []*scan.Store
}

func (l *localOther) Rows() ask.Store { return l.at }

func (l *localOther) PD(context.Context) (*PDRecords, error) {
	k, err := pd.Read(l.fs, l.path)
	if err != nil {
		return nil, err
	}
	r := &PDRecords{ClusterID: k.ClusterID.Value, HasRegions: len(k.Tilings) > 0}
	r.TiFlash = k.TiFlashIDs()
	if r.HasRegions {
		r.Regions = k.Tilings[0].Live
	}
	return r, nil
}

func (l *localOther) IsFile(context.Context) (bool, error) {
	st, err := l.fs.Stat(l.path)
	return err == nil && !st.IsDir(), base.IO("open", l.path, err)
}

func (l *localOther) Report(ctx context.Context, r ReportRequest, in report.Lines) error {
	if file, err := l.IsFile(ctx); err != nil {
		return err
	} else if file {
		return report.ReadFile(l.fs, l.path, in)
	}
	l.o.Name, l.o.Now, l.o.Tool = r.Name, r.Now, r.Version
	s, err := agent.Collect(ctx, &plan.LineWriter{Add: in.Add}, scan.Options{
		Mode: base.LockShared, NoRegions: true}, l.o, func(so scan.Options) (*scan.Store, error) {
		return scan.Open(l.fs, l.path, so)
	})
	if s != nil {
		l.opened = append(l.opened, s)
		l.at.Attach(agent.Guarded(s))
	}
	if err == nil {
		err = s.ReadRegions()
	}
	return err
}

func (l *localOther) Logs(context.Context, []LogStart) (*Logs, error) {
	s, err := scan.Open(l.fs, l.path, scan.Options{Mode: base.LockShared})
	if err != nil {
		return nil, err
	}
	l.opened = append(l.opened, s)
	return &Logs{Source: replay.StoreSource(s), ClusterID: s.Ident.ClusterID,
		StoreID: s.Ident.StoreID, Fenced: s.Fenced(), Damage: s.Damage()}, nil
}

func (l *localOther) Close() {
	for _, s := range l.opened {
		s.Close() // read only
	}
}
