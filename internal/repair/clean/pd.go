package clean

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file is the command clean for a directory of PD. PD stores the region descriptors in
// region-meta, a LevelDB beside its etcd. It rejects each heartbeat with an older epoch than the
// stored one, and repaired or restored stores may send such epochs. So clean moves region-meta into
// undo files, and PD learns the regions from the heartbeats again.
//
// A target is one directory of the run. For a PD, its field known has the decoded data; nil if they
// cannot be read.

// RegionMeta is for the preview. It compares a region-meta with etcd and with the given stores, to
// show which knowledge PD loses.
type RegionMeta struct {
	Regions    int `json:"regions"`    // all descriptors
	Superseded int `json:"superseded"` // the part of Regions that PD deletes at its next start
	Holes      int `json:"holes"`      // key ranges without a descriptor
	// BeyondEtcd counts the regions that are missing or older in etcd. These are nearly all,
	// because etcd keeps only the first region.
	BeyondEtcd int `json:"beyond_etcd"`
	// Stores are the ids of the stores that region-meta was compared with. Newer are regions with a
	// later epoch in region-meta than on any of these stores: PD would reject their heartbeats as
	// stale. Elsewhere are regions that live on none of these stores.
	Stores    []uint64 `json:"compared_with_stores"`
	Newer     []Region `json:"newer_than_stores"`
	Elsewhere []Region `json:"on_no_store"`
	Older     int      `json:"older_than_stores"` // PD would learn the rest from heartbeats
	MaxID     uint64   `json:"max_id"`            // of regions and peers
	Damage    []string `json:"damage,omitempty"`
}

// Region is one region with its epochs in region-meta and on the stores.
type Region struct {
	Region uint64           `json:"region_id"`
	Epoch  raftstate.Epoch  `json:"epoch"`
	Stores *raftstate.Epoch `json:"epoch_on_stores,omitempty"`
}

// noFingerprint is the fingerprint in the record of a PD's clean. Only a store's clean has one.
const noFingerprint = ""

// HasRegionMeta tells whether a PD directory has a region-meta for repair id to set aside, or
// whether that repair was interrupted there. After a read error, the result is true:
// RegionMetaOf then tries again, and reports the error.
func HasRegionMeta(fs fsys.FS, dir, id string) bool {
	if tx, err := journal.Open(fs, dir, id); err == nil && tx.J.State != journal.Done {
		return true
	}
	there, err := fsys.Exists(fs, fs.PathJoin(dir, regionmeta.Dir))
	return there || err != nil
}

// RegionMetaOf moves region-meta of a stopped PD into the undo files of repair id, as a part of
// that repair. A call after a crash continues. After the end it does nothing: PD may have been
// started since, and then its region-meta is new.
func RegionMetaOf(fs fsys.FS, dir, id, tool string, now time.Time) error {
	c, err := open(fs, dir, &Options{Now: now, Version: tool, Say: func(string, ...any) {}})
	if err != nil {
		return err
	}
	defer c.locks.Close()
	if tx, err := journal.Open(fs, dir, id); err == nil && tx.J.State == journal.Done {
		return nil
	}
	if err := c.resume(); err != nil {
		return err
	}
	if c.tx == nil {
		if err := c.chooseCaches(); err != nil || len(c.result.SetAside) == 0 {
			return err
		}
		c.begin(id, noFingerprint)
	}
	return c.apply()
}

// chooseCaches names the LevelDBs of PD that clean moves into the undo files: the damaged ones, and
// region-meta. No fence can keep PD from starting. So each moves by a single rename, and a rerun
// finds an interrupted clean by its journal.
//
//	crash before the rename: PD starts as before. A rerun or undo ends the repair.
//	crash after the rename: PD starts with an empty cache. A rerun ends the repair. So does undo,
//	if PD was not started.
func (c *target) chooseCaches() error {
	there, err := fsys.Exists(c.fs, c.fs.PathJoin(c.dir, regionmeta.Dir))
	if err != nil {
		return err
	}
	if there && !c.o.OnlyDamaged {
		c.result.SetAside = []string{regionmeta.Dir}
	}
	damaged, err := pd.DamagedCaches(c.fs, c.dir)
	for _, f := range damaged {
		if name := c.fs.PathBase(f.Path); f.Cure == pdstate.CureClean &&
			!slices.Contains(c.result.SetAside, name) {
			c.result.SetAside = append(c.result.SetAside, name)
		}
	}
	return err
}

// planPD chooses the LevelDBs that clean moves, and describes the regions that PD forgets with
// them. targets are the directories of this run.
func (c *target) planPD(targets []*target) error {
	c.listOtherMembers(targets)
	if err := c.resume(); err != nil {
		return err
	}
	if c.tx != nil { // an interrupted clean has its plan already
		return nil
	}
	if err := c.chooseCaches(); err != nil || len(c.result.SetAside) == 0 {
		return err
	}
	if c.known != nil && slices.Contains(c.result.SetAside, regionmeta.Dir) {
		c.noteOfflineStores()
		if err := c.compareRegionMeta(targets); err != nil {
			return err
		}
	}
	if c.isOnlyLinked() {
		c.result.SetAside, c.result.RegionMeta = nil, nil
		c.result.Notes = []string{regionmeta.Dir + " stays, because it matches the stores. To " +
			"set it aside, too, run clean again"}
		return nil
	}
	c.begin(commit.NewID(Command, noFingerprint, c.dir, c.o.Now), noFingerprint)
	return nil
}

// isOnlyLinked tells whether a linked copy is the only obstacle to the start of a PD: its LevelDBs
// are intact, and no region is newer than on the given stores.
func (c *target) isOnlyLinked() bool {
	m := c.result.RegionMeta
	return c.result.LinkedFiles > 0 && len(c.result.SetAside) == 1 && !c.o.OnlyDamaged &&
		m != nil && len(m.Stores) > 0 && len(m.Newer)+len(m.Damage) == 0
}

// readPD reads the data of a PD. If they cannot be decoded, clean continues: a damaged region-meta
// is a reason to clean it.
func (c *target) readPD() (err error) {
	if c.store != nil {
		return nil
	}
	c.known, err = pd.ReadLocked(c.fs, c.dir)
	if errors.Is(err, errs.ErrCorrupt) || errors.Is(err, errs.ErrUnsupported) ||
		pd.FaultsOf(err) != nil {
		c.known, c.result.Notes = nil,
			append(c.result.Notes, fmt.Sprintf("cannot read the data of this "+
				"PD, so its other members are unknown: %v", err))
		return nil
	}
	return err
}

// listOtherMembers lists the members of the PD cluster whose directories were not given.
func (c *target) listOtherMembers(all []*target) {
	if c.known == nil {
		return
	}
	given := map[uint64]bool{}
	for _, x := range all {
		if x.known != nil {
			given[x.known.Etcd.MemberID] = true
		}
	}
	for _, x := range c.o.Elsewhere {
		given[x.MemberID] = true
	}
	for _, m := range c.known.Etcd.Members {
		if !given[m.ID] {
			c.result.OtherMembers = append(c.result.OtherMembers,
				cmp.Or(m.Name, fmt.Sprintf("member %x", m.ID)))
		}
	}
}

// noteOfflineStores names the stores that PD will take for empty when it has no region-meta.
func (c *target) noteOfflineStores() {
	for _, s := range c.known.Stores {
		if s.State == pdstate.StoreOffline {
			c.result.Notes = append(c.result.Notes,
				fmt.Sprintf("a scale-in of store %d is under way. "+
					"Without region-meta, PD makes a tombstone of it seconds after its start. Do not "+
					"wipe it: inspect --pd-steps prints how to keep it", s.ID))
		}
	}
}

// compareRegionMeta counts the regions that region-meta has, but etcd or the given stores lack.
func (c *target) compareRegionMeta(all []*target) error {
	k := c.known
	if k.RegionMeta == nil {
		c.result.Notes = append(c.result.Notes, "the contents of region-meta are unknown: "+
			k.RegionMetaError)
		return nil
	}
	m := &RegionMeta{Stores: []uint64{}, Newer: []Region{}, Elsewhere: []Region{},
		Damage: k.RegionMeta.Damage}
	// A tiling is the map of regions that PD would build from region-meta at its start.
	for _, t := range k.Tilings {
		m.Superseded += len(t.Superseded)
		m.Holes += len(t.Holes)
	}
	inStores, err := c.storeEpochs(all, m)
	if err != nil {
		return err
	}
	inEtcd := map[uint64]raftstate.Epoch{}
	for _, r := range k.EtcdRegions {
		inEtcd[r.ID] = r.Epoch
	}
	for _, rec := range k.RegionMeta.Records {
		r := rec.Region
		m.Regions++
		m.MaxID = max(m.MaxID, r.ID)
		for _, p := range r.Peers {
			m.MaxID = max(m.MaxID, p.ID)
		}
		if e, ok := inEtcd[r.ID]; !ok || isLater(r.Epoch, e) {
			m.BeyondEtcd++
		}
		if len(m.Stores) == 0 {
			continue
		}
		e, ok := inStores[r.ID]
		switch {
		case !ok:
			m.Elsewhere = append(m.Elsewhere, Region{Region: r.ID, Epoch: r.Epoch})
		case isLater(r.Epoch, e):
			m.Newer = append(m.Newer, Region{Region: r.ID, Epoch: r.Epoch, Stores: &e})
		case isLater(e, r.Epoch):
			m.Older++
		}
	}
	c.result.RegionMeta = m
	return nil
}

// isLater tells whether PD, after it has seen epoch a, would reject a heartbeat with epoch b as
// stale.
func isLater(a, b raftstate.Epoch) bool { return a.Version > b.Version || a.ConfVer > b.ConfVer }

// storeEpochs returns the highest epoch of each region that lives on one of the given stores. It
// adds their ids to m.Stores, and a note for each store that it cannot use.
func (c *target) storeEpochs(all []*target, m *RegionMeta) (map[uint64]raftstate.Epoch, error) {
	var seen []Seen
	for _, x := range all {
		s, err := x.summarize()
		if err != nil {
			return nil, err
		}
		seen = append(seen, s)
	}
	out := map[uint64]raftstate.Epoch{}
	for _, s := range append(seen, c.o.Elsewhere...) {
		switch {
		case s.PD: // no store
		case s.Unread != "":
			c.result.Notes = append(c.result.Notes, "not compared with "+s.Dir+": "+s.Unread)
		case s.ClusterID != c.known.ClusterID.Value:
			c.result.Notes = append(c.result.Notes,
				fmt.Sprintf("not compared with %s: it belongs to cluster %d, this PD to cluster %d",
					s.Dir, s.ClusterID, c.known.ClusterID.Value))
		default:
			m.Stores = append(m.Stores, s.StoreID)
			for id, e := range s.Epochs {
				out[id] = raftstate.Epoch{ConfVer: max(e.ConfVer, out[id].ConfVer),
					Version: max(e.Version, out[id].Version)}
			}
		}
	}
	slices.Sort(m.Stores)
	return out, nil
}
