package regionedit

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// apply-tail --from lets the replicas of one store catch up with the raft logs of other stores, the
// sources. This file runs beside the store that catches up. The control host reads the sources, and
// makes these calls for each batch of regions:
//   - askTake delivers their logs. An entry that ingests an SST has only the name of the file, so
//     the answer lists the SSTs that this store lacks.
//   - askTakeFile delivers such an SST, or the next part of it.
//   - askPlanTaken plans the changes of these regions.
//
// Each call passes its error through planning.Stopped, which adds the state of the store and the
// next step for the operator.
var (
	askTake      = rpc.New("region/take", (*regionPlanner).take)
	askTakeFile  = rpc.New("region/take-file", (*regionPlanner).takeFile)
	askPlanTaken = rpc.New("region/plan-taken", (*regionPlanner).planTaken)
)

// batch has the raft logs of the next regions to plan. Logs[i][k] is the log that source i has for
// the region regionPlanner.pending[k].
type batch struct {
	Logs   [][]cluster.Log
	Damage []problem.Portable // of the sources
}

// source has the logs and SSTs that the edited store has received from one other store.
type source struct {
	logs  map[uint64]*cluster.SentLog // of the last batch, by region
	files map[string]string           // paths, by fileKey
}

func fileKey(m *raftstate.SST) string { return string(m.UUID) + m.CF }

// regionLog implements replay.Source for one region of a source.
type regionLog struct {
	*cluster.SentLog
	from *source
}

// ImportFile returns the path of a received SST, or in absent the reason why there is none.
func (l regionLog) ImportFile(m *raftstate.SST) (path, absent string) {
	if path = l.from.files[fileKey(m)]; path == "" {
		return "", "the other store is missing the file, too"
	}
	return path, ""
}

// take keeps a batch, and returns the SSTs that its regions may ingest and that the store lacks.
func (h *regionPlanner) take(_ context.Context, b batch) (lacking []raftstate.SST, err error) {
	defer func() { err = h.planning.Stopped(err) }()
	for _, p := range b.Damage {
		h.Problems = append(h.Problems, p.Unpack())
	}
	h.sources = nil
	for _, logs := range b.Logs {
		s := &source{map[uint64]*cluster.SentLog{}, map[string]string{}}
		for i, log := range logs {
			if s.logs[h.pending[i].ID], err = log.Source(h.pending[i].ID); err != nil {
				return nil, err
			}
		}
		h.sources = append(h.sources, s)
	}
	own := replay.StoreSource(h.Store)
	for _, r := range h.pending[:len(b.Logs[0])] {
		if err := h.checkSourceHasLog(r.ID); err != nil {
			return nil, err
		}
		more, err := h.missingSSTs(own, r)
		if err != nil {
			return nil, err
		}
		lacking = append(lacking, more...)
	}
	return lacking, nil
}

// checkSourceHasLog refuses if no source has a log for a region that the operator has named: the
// command could not change that region.
func (h *regionPlanner) checkSourceHasLog(region uint64) error {
	var why string
	for _, s := range h.sources {
		_, absent, _ := s.logs[region].Log(region) // a log in memory has no error
		if absent == "" || len(h.args.Regions) == 0 {
			return nil
		}
		why = s.logs[region].Name() + ": " + absent
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "take log entries", Path: h.Store.Layout.Dir,
		Region: region, Reason: why, Advice: hint.Say("`region %D`", h.args.From[0])}
}

// missingSSTs returns the SSTs that the unapplied entries of a region ingest, in its own log and in
// those of the sources, and that are not in import/.
func (h *regionPlanner) missingSSTs(own replay.Source, r scan.Region) (out []raftstate.SST,
	_ error) {
	logs, seen := []replay.Source{own}, map[string]bool{}
	for _, s := range h.sources {
		logs = append(logs, s.logs[r.ID])
	}
	noteMissing := func(e raftstate.Entry) error {
		// A bad entry yields no requests. The later replay (BringTo) stops there, and says why.
		cmd, _ := raftstate.Decode(e)
		for _, q := range cmd.Requests {
			if q.Op != raftstate.OpIngest || q.SST == nil || seen[fileKey(q.SST)] {
				continue
			}
			seen[fileKey(q.SST)] = true
			if path, _ := own.ImportFile(q.SST); path == "" {
				out = append(out,
					raftstate.SST{UUID: bytes.Clone(q.SST.UUID), CF: q.SST.CF})
			}
		}
		return nil
	}
	for _, log := range logs {
		err := h.eachEntryToApply(log, r, noteMissing)
		if err != nil && !errs.Unreadable(err) { // BringTo meets the damage, too
			return nil, err
		}
	}
	return out, nil
}

// eachEntryToApply calls fn for the entries of a log after the applied index of r, up to Args.To if
// that is set.
func (h *regionPlanner) eachEntryToApply(log replay.Source, r scan.Region,
	fn func(raftstate.Entry) error) error {
	state, absent, err := log.Log(r.ID)
	if err != nil {
		return err
	}
	if absent != "" { // the reason why there is no log
		return nil
	}
	// state.Before is the entry before the first one of the log.
	first := max(raftstate.Derive(nil, r.Apply).Applied, state.Before.Index) + 1
	last := min(cmp.Or(h.args.To, state.Last), state.Last)
	return log.Entries(r.ID, first, max(first, last+1), fn)
}

// filePart is the next bytes of an SST of a source, or its path on this machine.
type filePart struct {
	Source int
	SST    raftstate.SST
	Data   []byte
	Path   string
}

// takeFile receives the path or the next bytes of a source's SST, and keeps the SST until the run
// ends.
func (h *regionPlanner) takeFile(_ context.Context, p filePart) (rpc.Empty, error) {
	s, key := h.sources[p.Source], fileKey(&p.SST)
	if p.Path != "" {
		s.files[key] = p.Path
		return rpc.Empty{}, nil
	}
	return rpc.Empty{}, h.planning.Stopped(h.appendTo(s, key, p.Data))
}

// appendTo appends data to the temporary copy of an SST, and creates the copy if it is new. In an
// encrypted store, fsys.SpillSuffix makes the file system encrypt the copy, too.
// Only one copy is open at a time, so all parts of an SST must come before the next SST.
func (h *regionPlanner) appendTo(s *source, key string, data []byte) (err error) {
	if s.files[key] == "" {
		fs := h.Store.FS
		closeErr := h.endCopy()
		mkdirErr := fs.MkdirAll(h.temp, 0o700)
		if err := cmp.Or(closeErr, mkdirErr); err != nil {
			return errs.IO("write to", h.temp, err)
		}
		s.files[key] = fs.PathJoin(h.temp, rand.Text()+fsys.SpillSuffix)
		if h.copying, err = fs.Create(s.files[key], fsys.DiskWriteCategory); err != nil {
			return errs.IO("create", s.files[key], err)
		}
	}
	_, err = h.copying.Write(data)
	return errs.IO("write", s.files[key], err)
}

// endCopy closes the last copy of an SST.
func (h *regionPlanner) endCopy() (err error) {
	if h.copying != nil {
		err = h.copying.Close()
		h.copying = nil
	}
	return errs.IO("write to", h.temp, err)
}

// planTaken plans the regions of the last batch.
func (h *regionPlanner) planTaken(context.Context, rpc.Empty) (rpc.Empty, error) {
	if err := h.endCopy(); err != nil {
		return rpc.Empty{}, h.planning.Stopped(err)
	}
	regions := len(h.sources[0].logs) // the same for each source
	err := h.planNext(regions)
	return rpc.Empty{}, h.planning.Stopped(err)
}
