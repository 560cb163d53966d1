package check

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// maxLeftover is how many files the problem about leftover files lists.
const maxLeftover = 50

// checkFilesToIngest checks the files beside the databases that TiKV may still ingest: snapshots,
// and SSTs of imports.
func (c *checker) checkFilesToIngest(ctx context.Context) error {
	if c.store.DB == nil {
		return nil
	}
	if err := c.checkSnapshots(ctx); err != nil {
		return err
	}
	return c.checkImports(ctx)
}

// checkSnapshots checks the snapshots that regions in state Applying need, and sums up the others.
// Each such region needs exactly one snapshot. Without it TiKV starts, and panics later when its
// worker applies the snapshot (worker/region.rs, apply_snap).
func (c *checker) checkSnapshots(ctx context.Context) error {
	all, err := pending.Snapshots(c.store)
	if err != nil {
		c.reportError("snap/", err)
		return nil
	}
	c.result.Counts.Snapshots = len(all)
	needed := map[raftstate.SnapshotKey]bool{}
	for _, r := range c.store.Regions {
		// The apply state names the snapshot. If that record does not decode (badApply), the name
		// is unknown.
		if r.State.State == raftstate.Applying && !c.badApply[r.ID] {
			needed[raftstate.AppliedSnapshot(r.ID, r.Apply)] = true
		}
	}
	unused := &problem.LeftoverFiles{Store: c.storeID(), Dir: c.store.Layout.SnapDir}
	for _, sn := range all {
		c.options.Meter.Total.Add(sn.Bytes)
		var n int64
		reason, err := sn.Incomplete(ctx, !c.options.Quick, func(k int64) {
			n += k
			c.options.Meter.Done.Add(k)
		})
		if err != nil {
			return err
		}
		// Count the bytes that were not read, too, so that the progress reaches its total.
		c.options.Meter.Done.Add(sn.Bytes - n)
		// Take each snapshot that exists out of needed, so that the missing ones remain.
		if sn.Received && needed[sn.Key] {
			delete(needed, sn.Key)
			if reason != "" {
				c.add(&problem.SnapshotFiles{Store: c.storeID(), Snapshot: sn.Key, Path: sn.Path,
					Reason: reason})
			}
			continue
		}
		unused.Count++
		unused.Bytes += sn.Bytes
		if reason != "" {
			unused.Broken++
		}
		if len(unused.Files) < maxLeftover {
			unused.Files = append(unused.Files,
				problem.LeftoverFile{File: c.store.FS.PathBase(sn.Path),
					Region: sn.Key.Region, Reason: reason})
		}
	}
	for key := range needed {
		name := raftstate.SnapshotName{Key: key, Received: true}
		c.add(&problem.SnapshotFiles{Store: c.storeID(), Snapshot: key,
			Path:   c.store.FS.PathJoin(c.store.Layout.SnapDir, name.String()),
			Reason: "all its files are missing"})
	}
	if unused.Count > 0 {
		c.add(unused)
	}
	return nil
}

// unappliedIngest is an ingest in a log entry that TiKV has not applied yet.
type unappliedIngest struct {
	region    scan.Region
	index     uint64
	committed bool
	sst       *raftstate.SST
}

// noteUnappliedEntry remembers the ingests and splits of an unapplied entry, unless TiKV would
// refuse the entry. It returns an error if the entry does not decode.
func (c *checker) noteUnappliedEntry(r scan.Region, d raftstate.Derived, log *raftstate.Follower,
	e raftstate.Entry) error {
	cmd, err := log.Next(e)
	if why := cmd.WhyNotUnderstood(); why != "" && !c.hasUnknownEntry.Swap(true) {
		c.noteUnchecked(fmt.Sprintf("region %d, unapplied log entry %d: %s", r.ID, e.Index, why))
	}
	// Applied tells whether TiKV would execute the command when it reaches the entry.
	if err != nil || !cmd.Applied() {
		return err
	}
	if cmd.Admin != nil && len(cmd.Admin.Splits) > 0 {
		c.result.splitting = append(c.result.splitting, r.State.Region)
	}
	for _, q := range cmd.Requests {
		if q.Op == raftstate.OpIngest {
			c.ingests = append(c.ingests, unappliedIngest{r, e.Index, e.Index <= d.Committed,
				q.SST})
		}
	}
	return nil
}

// checkImports checks the files that unapplied log entries need, and sums up the others.
func (c *checker) checkImports(ctx context.Context) error {
	files, err := pending.Imports(c.store)
	if err != nil {
		c.reportError("import/", err)
		return nil
	}
	c.result.Counts.ImportFiles = len(files)
	wanted := map[string]bool{}
	// Each file that an entry ingests must exist, be readable, and lie within the region.
	for _, ingest := range c.ingests {
		p := &problem.IngestFile{Store: c.storeID(), Region: ingest.region.ID, Index: ingest.index,
			Committed: ingest.committed,
			Others:    ingest.region.State.Region.OtherStores(c.storeID())}
		i := slices.IndexFunc(files, func(f pending.Import) bool { return f.Holds(ingest.sst) })
		if i < 0 {
			p.File = raftstate.UUIDText(ingest.sst.UUID) + "_….sst"
			p.Missing, p.Reason = true, "the file is missing"
			c.add(p)
			continue
		}
		wanted[files[i].File] = true
		p.File = files[i].File
		content, err := c.readImportSST(ctx, files[i], ingest.sst.CF)
		if err != nil {
			return err
		}
		lower, upper := ingest.region.Bounds()
		beyondRegion := bytes.Compare(content.first, lower) < 0 ||
			bytes.Compare(content.last, upper) >= 0
		switch {
		case content.reason != "":
			p.Reason = content.reason
		case content.first != nil && beyondRegion:
			p.Reason = fmt.Sprintf("its keys %s to %s reach beyond the region",
				humanize.Hex(content.first),
				humanize.Hex(content.last))
		default:
			continue
		}
		c.add(p)
	}
	// The other files are leftovers. That is certain only if all unapplied entries were read.
	unused := &problem.LeftoverFiles{Store: c.storeID(), Dir: c.store.Layout.ImportDir,
		Import: true}
	for _, f := range files {
		if wanted[f.File] {
			continue
		}
		content, err := c.readImportSST(ctx, f, f.CF)
		if err != nil {
			return err
		}
		leftover := problem.LeftoverFile{File: f.File, Region: f.Region, Epoch: f.Epoch,
			Start: humanize.Hex(content.first), End: humanize.Hex(content.last),
			Reason: content.reason}
		// The file matches if its region is live here, and still has the epoch that the file was
		// made for. unused.Fit counts these files.
		leftover.Match = slices.ContainsFunc(c.store.Regions, func(r scan.Region) bool {
			return r.Live() && r.ID == f.Region && r.State.Region.Epoch == f.Epoch
		})
		unused.Count++
		unused.Bytes += f.Bytes
		if leftover.Reason != "" {
			unused.Broken++
		}
		if leftover.Match {
			unused.Fit++
		}
		if len(unused.Files) < maxLeftover {
			unused.Files = append(unused.Files, leftover)
		}
	}
	switch {
	case unused.Count == 0:
	case c.unappliedUnread:
		c.noteUnchecked("whether unapplied log entries need the files in import/")
	default:
		c.add(unused)
	}
	return nil
}

// importSST describes an SST in import/.
type importSST struct {
	first, last []byte // database keys; nil: the SST was not read or is empty
	reason      string // why it cannot be ingested
}

// readImportSST reads an SST completely. A quick check does not open it. Damage is reported in
// t.reason, and err is set only if the run is interrupted.
func (c *checker) readImportSST(ctx context.Context, f pending.Import, cf string) (t importSST,
	err error) {
	if c.options.Quick {
		return t, nil
	}
	c.options.Meter.Total.Add(f.Bytes)
	defer c.options.Meter.Done.Add(f.Bytes)
	// No MANIFEST gives this SST a sequence number, but a crash during an ingest may have left one
	// in its properties. MaxSeq means unknown, and lets the reader accept that number.
	r, err := sst.Open(c.store.FS, f.Path, sst.ReaderOptions{CF: cf, LargestSeq: ikey.MaxSeq})
	if err != nil {
		t.reason = "it cannot be read: " + errs.Reason(err)
		return t, nil
	}
	defer r.Close()
	if err := r.VerifyChecksums(); err != nil {
		t.reason = "it cannot be read: " + errs.Reason(err)
		return t, nil
	}
	it := r.NewIter()
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		n++
		if n%4096 == 1 {
			if err := errs.Interrupted(ctx); err != nil {
				return t, err
			}
		}
		if t.first == nil {
			t.first = bytes.Clone(it.Key().User)
		}
		t.last = append(t.last[:0], it.Key().User...)
	}
	if err := it.Err(); err != nil {
		t.reason = "it cannot be read: " + errs.Reason(err)
	}
	return t, nil
}
