package remotestore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"

	asked "github.com/tikv-repair/tikv-repair/ask"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// The raft logs of any number of regions take two calls, and each ingested SST two more.
const (
	openLogs   call[[]region.LogStart, openedLogs] = "other/logs"
	logEntries items[none, sentEntry]              = "other/entries"
	findImport call[raftstate.SST, importFile]     = "other/find-import"
	readImport remote.Stream[raftstate.SST]        = "other/read-import"
)

type openedLogs struct {
	ClusterID, StoreID uint64
	Fenced             bool
	Damage             []problem.Portable
	Regions            map[uint64]regionLog
}

// regionLog has the results of replay.Source.Log.
type regionLog struct {
	replay.SourceLog
	Absent string
	Order  int    // of its entries in logEntries
	First  uint64 // no earlier entry is sent
}

type sentEntry struct {
	Order int
	Raw   []byte
}

type importFile struct{ Path, Absent string }

func (s *server) serveLogs(o region.Other) {
	var l *region.Logs
	var starts []region.LogStart
	var all map[uint64]regionLog
	openLogs.handle(s, func(ctx context.Context, r []region.LogStart) (a openedLogs, err error) {
		if l, err = o.Logs(ctx, r); err != nil {
			return a, err
		}
		starts, all = r, map[uint64]regionLog{}
		for i, start := range starts {
			log, absent, err := l.Log(start.Region)
			if err != nil {
				return a, err
			}
			all[start.Region] = regionLog{log, absent, i, max(start.Index, log.Before.Index+1)}
		}
		return openedLogs{l.ClusterID, l.StoreID, l.Fenced, problem.Pack(l.Damage), all}, nil
	})
	logEntries.handle(s, func(_ context.Context, _ none, send func(sentEntry) error) error {
		for _, start := range starts {
			log := all[start.Region]
			if log.Absent != "" || log.First > log.Last {
				continue
			}
			if err := l.Entries(start.Region, log.First, log.Last+1, func(e raftstate.Entry) error {
				return send(sentEntry{log.Order, e.Raw})
			}); err != nil {
				return err
			}
		}
		return nil
	})
	findImport.handle(s, func(_ context.Context, m raftstate.SST) (f importFile, _ error) {
		f.Path, f.Absent = l.ImportFile(&m)
		return f, nil
	})
	readImport.Handle(s.Server,
		func(_ context.Context, m raftstate.SST, _ io.Reader, out io.Writer) error {
			path, _ := l.ImportFile(&m)
			f, err := s.FS.Open(path)
			if err == nil {
				defer f.Close()
				_, err = io.Copy(out, f)
			}
			return base.IO("read", path, err)
		})
}

// logs is a replay.Source on another host. It holds the entries of one region at a time.
type logs struct {
	*other
	ctx     context.Context
	result  *region.Logs
	regions map[uint64]regionLog
	fetched map[string]importFile // by UUID and column family

	pull    func() (sentEntry, error, bool)
	stop    func()
	ahead   *sentEntry // pulled, and of a later region
	order   int        // of the region of entries; -1: none
	entries []raftstate.Entry
}

func (o *other) Logs(ctx context.Context, starts []region.LogStart) (*region.Logs, error) {
	a, err := openLogs.do(ctx, o.at, starts, nil)
	if err != nil {
		return nil, err
	}
	l := &logs{other: o, ctx: ctx, regions: a.Regions, fetched: map[string]importFile{}, order: -1}
	l.pull, l.stop = iter.Pull2(logEntries.all(ctx, o.at, none{}))
	l.result = &region.Logs{Source: l, ClusterID: a.ClusterID, StoreID: a.StoreID, Fenced: a.Fenced}
	for _, p := range a.Damage {
		located := []problem.JSON{p.JSON}
		agent.LocateProblems(asked.HostOf(o.Rows()), located)
		p.JSON = located[0]
		l.result.Damage = append(l.result.Damage, p.Unpack())
	}
	o.logs = l
	return l.result, nil
}

func (l *logs) Name() string { return l.at.Dir() }

func (l *logs) Log(id uint64) (replay.SourceLog, string, error) {
	log, ok := l.regions[id]
	if !ok {
		return log.SourceLog, "", fmt.Errorf("%s has not sent region %d", l.Name(), id)
	}
	return log.SourceLog, log.Absent, nil
}

func (l *logs) Entries(id, from, to uint64, fn func(raftstate.Entry) error) error {
	log, ok := l.regions[id]
	if !ok || log.Order < l.order || from < log.First && log.First > log.Before.Index+1 {
		return fmt.Errorf("entry %d of region %d is not among those that %s sends", from, id,
			l.Name())
	}
	if err := l.advance(log.Order); err != nil {
		return err
	}
	for _, e := range l.entries {
		if e.Index >= from && e.Index < to {
			if err := fn(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// advance reads the stream to the end of a region.
func (l *logs) advance(order int) error {
	if order != l.order {
		l.order, l.entries = order, nil
	}
	for ; ; l.ahead = nil {
		if l.ahead == nil {
			next, err, ok := l.pull()
			if !ok || err != nil {
				l.result.Err = cmp.Or(l.result.Err, err)
				return l.result.Err
			}
			l.ahead = &next
		}
		if l.ahead.Order > order {
			return nil
		}
		if l.ahead.Order == order {
			e, err := raftstate.ParseEntry(l.ahead.Raw)
			if err != nil {
				return err
			}
			l.entries = append(l.entries, e)
		}
	}
}

func (l *logs) ImportFile(m *raftstate.SST) (path, absent string) {
	key := string(m.UUID) + m.CF
	f, ok := l.fetched[key]
	if !ok {
		var err error
		if f, err = findImport.do(l.ctx, l.at, *m, nil); err == nil && f.Absent == "" {
			f.Path, err = l.fetch(m)
		}
		if err != nil {
			l.result.Err, f = cmp.Or(l.result.Err, err), importFile{Absent: err.Error()}
		}
		l.fetched[key] = f
	}
	return f.Path, f.Absent
}

// fetch copies an SST. By its suffix, the copy is encrypted if the store is.
func (l *logs) fetch(m *raftstate.SST) (string, error) {
	path := l.fs.PathJoin(l.temp, rand.Text()+base.SpillSuffix)
	if err := l.fs.MkdirAll(l.temp, 0o700); err != nil {
		return "", base.IO("create", l.temp, err)
	}
	f, err := l.fs.Create(path, base.DiskWriteCategory)
	if err != nil {
		return "", base.IO("create", path, err)
	}
	err = readImport.Copy(l.ctx, l.at.Session, *m, nil, f)
	return path, errors.Join(err, base.IO("write", path, f.Close()))
}
