package regionedit

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"path"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// With --from, apply-tail brings replicas up to date with raft log entries of other stopped stores:
// the sources. In this file, "the store" is the one that the command changes.
//
// Stores do not talk to each other, so the control host fetches the entries and forwards them. To
// bound its memory, it works in batches. It holds about cluster.LogBudget bytes of each source at a
// time, or the log of one region if that is larger.
//
//	source ── entries, ingested SSTs ──> control host ──> store (received.go)
var (
	askSource = rpc.New("region/source", (*directory).openSource)
	askLogs   = rpc.New("region/logs", openedSource.readLogs).Checked(
		func(q []cluster.LogRange, a []cluster.Log) bool { return 0 < len(a) && len(a) <= len(q) })
	askImport = rpc.NewOutput("region/import", openedSource.importFile)
)

// forwardLogs sends the store the entries that it has asked for: start.Wanted has one range of
// indexes for each region.
//
// A source answers only for as many regions as fit its budget. If source A answers for 5 regions
// and B for 3, the batch has the first 3. The other 2 logs of A wait for the next batch.
func forwardLogs(ctx context.Context, store rpc.Client, start editStart,
	sources []rpc.Client) error {
	next := batch{Logs: make([][]cluster.Log, len(sources))}
	for _, s := range sources {
		damage, err := checkSource(ctx, s, store, start)
		if err != nil {
			return err
		}
		next.Damage = append(next.Damage, damage...)
	}
	// held has, for each source, the logs that are fetched and not yet sent. They belong to the
	// first regions of wanted.
	held := make([][]cluster.Log, len(sources))
	wanted := start.Wanted
	for len(wanted) > 0 || next.Damage != nil {
		n := len(wanted) // the number of regions in this batch
		for i, s := range sources {
			if len(held[i]) == 0 && n > 0 {
				var err error
				if held[i], err = askLogs.Of(ctx, s, wanted); err != nil {
					return err
				}
			}
			n = min(n, len(held[i]))
		}
		for i, s := range sources {
			next.Logs[i], held[i] = held[i][:n], held[i][n:]
			for k := range n {
				next.Logs[i][k].Dir = s.Dir()
			}
		}
		if err := forwardBatch(ctx, store, next, sources); err != nil {
			return err
		}
		wanted = wanted[n:]
		next.Damage = nil // only the first batch has the damage, even if it has no region
	}
	return nil
}

// checkSource opens a source, and returns its damage. It must be another stopped store of the same
// cluster, without an unfinished repair.
func checkSource(ctx context.Context, source, store rpc.Client,
	start editStart) ([]problem.Portable,
	error) {
	const another = "pass the directory of another store of the cluster to --from"
	dir := source.Dir()
	if path.Clean(dir) == path.Clean(store.Dir()) {
		return nil, badSource(dir, "this is the store that the command changes", another)
	}
	switch s, err := askSource.Of(ctx, source, rpc.Empty{}); {
	case err != nil:
		return nil, err
	case s.ClusterID != start.ClusterID:
		return nil, badSource(dir, fmt.Sprintf("the store belongs to cluster %d, not %d",
			s.ClusterID, start.ClusterID), "pass a store of the same cluster to --from")
	case s.StoreID == start.StoreID:
		return nil, badSource(dir, fmt.Sprintf("it is store %d, too: a copy of the store that "+
			"the command changes", s.StoreID), another)
	case s.Fenced:
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "take log entries", Path: dir,
			Reason: "a repair of this store is unfinished", Advice: hint.Say("`status %D`", dir)}
	default:
		return s.Damage, nil
	}
}

func badSource(dir, reason, next string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "take log entries from", Path: dir, Reason: reason,
		Advice: hint.Words(next)}
}

// forwardBatch sends one batch of logs to the store. The store answers with the SSTs that these
// entries ingest, and that it lacks. forwardBatch forwards them from each source that has them.
// Then it lets the store plan the changes of the regions in the batch.
func forwardBatch(ctx context.Context, store rpc.Client, b batch, sources []rpc.Client) error {
	lacking, err := askTake.Of(ctx, store, b)
	if err != nil {
		return err
	}
	for _, sst := range lacking {
		for i, s := range sources {
			if err := forwardSST(ctx, store, filePart{Source: i, SST: sst}, s); err != nil {
				return err
			}
		}
	}
	return askPlanTaken.Do(ctx, store, rpc.Empty{})
}

// forwardSST copies an SST to the store, if the source has it. If both directories are on the
// control host, it sends only the path.
func forwardSST(ctx context.Context, store rpc.Client, f filePart, source rpc.Client) (err error) {
	if store.Host() == "" && source.Host() == "" {
		f.Path, err = askImport.Of(ctx, source, importRequest{SST: f.SST})
		if f.Path == "" { // the question has failed, or the source lacks the file
			return err
		}
		return askTakeFile.Do(ctx, store, f)
	}
	parts := bufio.NewWriterSize(partWriter{ctx, store, f}, 4<<20)
	wanted := importRequest{SST: f.SST, Copy: true}
	if err := askImport.Copy(ctx, source, wanted, parts); err != nil {
		return err
	}
	return parts.Flush()
}

// partWriter hands each write to a store.
type partWriter struct {
	ctx   context.Context
	store rpc.Client
	part  filePart
}

func (w partWriter) Write(p []byte) (int, error) {
	w.part.Data = p
	return len(p), askTakeFile.Do(w.ctx, w.store, w.part)
}

// sourceInfo describes a source.
type sourceInfo struct {
	ClusterID, StoreID uint64
	Fenced             bool
	Damage             []problem.Portable
}

// Locate implements rpc.Located.
func (s *sourceInfo) Locate(h rpc.Host) {
	for i, p := range s.Damage {
		one := []problem.Record{p.Record}
		agent.LocateProblems(h, one)
		s.Damage[i].Record = one[0]
	}
}

// openedSource is the state of a source.
type openedSource struct {
	replay.Source
	fs fsys.FS
}

// openSource opens a store for reading. It ignores flags such as --raft-dir, which belong to the
// edited store.
func (b *directory) openSource(context.Context, rpc.Empty) (sourceInfo, error) {
	s, err := scan.Open(b.FS, b.local.Dir(), scan.Options{Mode: fsys.LockShared})
	if err != nil {
		return sourceInfo{}, err
	}
	b.opened = append(b.opened, s)
	// From now on, this directory can answer askLogs and askImport.
	b.local.Attach(openedSource{replay.StoreSource(s), b.FS})
	return sourceInfo{s.Ident.ClusterID, s.Ident.StoreID, s.Fenced(), problem.Pack(s.Damage())}, nil
}

// readLogs reads the entries of the first ranges, at least one, until they exceed
// cluster.LogBudget.
func (s openedSource) readLogs(_ context.Context, ranges []cluster.LogRange) (out []cluster.Log,
	_ error) {
	for size := 0; len(out) < len(ranges) && size <= cluster.LogBudget; {
		log, err := cluster.ReadLog(s, ranges[len(out)])
		if err != nil {
			return nil, err
		}
		out, size = append(out, log), size+log.Size()
	}
	return out, nil
}

type importRequest struct {
	SST  raftstate.SST
	Copy bool // write the file to the output
}

// importFile returns the path of the file that an entry ingests; "" if the source lacks it.
func (s openedSource) importFile(_ context.Context, r importRequest, out io.Writer) (string,
	error) {
	path, _ := s.ImportFile(&r.SST)
	if path == "" || !r.Copy {
		return path, nil
	}
	f, err := s.fs.Open(path)
	if err != nil {
		return path, errs.IO("read", path, err)
	}
	defer f.Close()
	_, err = io.Copy(out, f)
	return path, errs.IO("read", path, err)
}
