package main

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// otherHosts reads the directories of --pd and --other-store that are not on the host of the store.
// Hosts need not reach each other: the control host fetches the data.
type otherHosts struct{ a *console.App }

func (e otherHosts) Has(place string) bool { return e.a.Beside() || remote.Parse(place).Remote() }

func (e otherHosts) PD(dir string) (*region.PDRecords, error) {
	return pdRecordsErrand.Do(e.a, dir)
}

func (e otherHosts) Report(place string, in *plan.Input) error {
	b, err := reportErrand.Do(e.a, place)
	if err != nil {
		return err
	}
	_, err = console.ReadBytes(place, b, func(fs base.FS, path string) (remote.None, error) {
		return remote.None{}, report.ReadFile(fs, path, in)
	})
	return err
}

var (
	pdRecordsTask = look.NewTask("mend/pd",
		func(j look.Job, _ remote.None) (*region.PDRecords, error) {
			return region.ReadPD(j.FS, j.Dir)
		})
	pdRecordsErrand = console.NewErrand("mend/pd",
		func(ctx context.Context, a *console.App, dir string) (*region.PDRecords, error) {
			stores, err := a.Reach([]string{dir})
			if err != nil {
				return nil, err
			}
			return pdRecordsTask.On(ctx, look.Of(a), stores[0], remote.None{}, nil)
		})
	reportErrand = console.NewErrand("mend/report", reportOf)
)

// reportOf returns the report of a store, or the contents of a file with reports.
func reportOf(ctx context.Context, a *console.App, place string) ([]byte, error) {
	if st, err := a.FS.Stat(place); err == nil && !st.IsDir() {
		return base.ReadFile(a.FS, place)
	}
	stores, err := a.Reach([]string{place})
	if err != nil {
		return nil, err
	}
	a.Say("looking for whole replicas in %s", place)
	var b bytes.Buffer
	_, err = collectTask.On(ctx, look.Of(a), stores[0], collectArgs{Now: a.Now()}, &b)
	return b.Bytes(), err
}
