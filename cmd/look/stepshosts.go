package look

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// StepsReader returns the steps.Reader of directories on any hosts. tablets accepts stores of
// partitioned-raft-kv.
func (a *App) StepsReader(ctx context.Context, tablets bool) steps.Reader {
	return &stepsReader{a: a, ctx: ctx, tablets: tablets}
}

type stepsReader struct {
	a       *App
	ctx     context.Context
	tablets bool
	copies  int // of plans
}

var stepsTask = NewTask("steps/read", func(j Job, tablets bool) (steps.Dir, error) {
	local := steps.Local{FS: j.FS, Scan: j.ScanOptions()}
	if tablets {
		local.Scan = j.ReadOptions()
	}
	d, err := local.ReadDir(j.Dir)
	if d.Store != nil {
		d.Store.Dir = j.Name
	}
	return d, err
})

var planTask = NewTask("steps/plan", func(j Job, planID string) (remote.None, error) {
	path := steps.Local{FS: j.FS}.PlanFile(j.Dir, planID)
	f, err := j.FS.Open(path)
	if err == nil {
		defer f.Close()
		_, err = io.Copy(j.Out, f)
	}
	return remote.None{}, base.IO("read", path, err)
})

func (r *stepsReader) ReadAll(dirs []string) ([]steps.Dir, error) {
	places, err := r.a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	return stepsTask.All(r.ctx, r.a, places, r.tablets, nil)
}

func (r *stepsReader) ReadPD(dir string) (*show.PDMember, error) {
	places, err := r.a.Reach([]string{dir})
	if err != nil {
		return nil, err
	}
	return r.a.ReadPDMember(places[0])
}

// Outline copies a remote plan into a temporary file: it is read more than once, and may not fit
// into memory.
func (r *stepsReader) Outline(dir, planID string) (*repair.Outline, error) {
	fs := r.a.FS
	places, err := r.a.Reach([]string{dir})
	if err != nil {
		return nil, err
	}
	if places[0].Session == nil {
		return steps.Local{FS: fs}.Outline(dir, planID)
	}
	r.copies++
	path := fs.PathJoin(r.a.Temp, fmt.Sprintf("plan-%d.json", r.copies))
	if err := fs.MkdirAll(r.a.Temp, 0o700); err != nil {
		return nil, base.IO("create directory", r.a.Temp, err)
	}
	f, err := fs.Create(path, base.DiskWriteCategory)
	if err != nil {
		return nil, base.IO("create", path, err)
	}
	_, err = planTask.On(r.ctx, r.a, places[0], planID, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, base.IO("write", path, err)
	}
	return repair.ReadOutline(fs, path)
}
