package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file answers CheckOptions.For: would a given release of TiKV open the store? It collects the
// formats and features in the store that not all releases know. compat.Check then decides.

// Target is a release of TiKV that is to open the store.
type Target struct {
	Release compat.Version
	// config is the configuration with which the release would start; zero if none was given.
	config compat.Settings
	// cluster has the demands of PD; zero if PD was not read.
	cluster   compat.Cluster
	clusterID uint64 // of PD; 0: not given
}

// NewTarget reads a release number, and the configuration file that belongs to it; that may be "".
func NewTarget(fs fsys.FS, number, config string, of TargetPD) (*Target, error) {
	v, err := compat.Parse(number)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read the release", Err: err}
	}
	t := &Target{Release: v, cluster: of.Cluster, clusterID: of.ClusterID}
	if config != "" {
		if t.config.Values, err = engine.ReadSettings(fs, config); err != nil {
			return nil, err
		}
		t.config.Path = config
	}
	return t, nil
}

// TargetPD is what the PD of a cluster demands of a release. It is zero if PD was not read.
type TargetPD struct {
	compat.Cluster
	ClusterID uint64
}

// ReadTargetPD takes the demands from a member of PD.
func ReadTargetPD(k *pd.MemberState) (TargetPD, error) {
	t := TargetPD{compat.Cluster{PD: k.Dir}, k.ClusterID.Value}
	if raw, ok := k.Config["cluster-version"]; ok {
		if err := json.Unmarshal(raw, &t.Version); err != nil {
			return t, &errs.Error{Class: errs.ErrCorrupt, Op: "read cluster-version", Path: k.Dir,
				Err: err}
		}
	}
	return t, nil
}

// noteFormat counts one use of a format, and remembers the place of the first use.
func (c *checker) noteFormat(f compat.Format, where string) {
	at := c.formats[f]
	at.Count++
	if at.Count == 1 {
		at.Where = where
	}
	c.formats[f] = at
}

// checkRelease checks whether the release of CheckOptions.For opens the store, or else that of
// CheckOptions.Installed.
func (c *checker) checkRelease(ctx context.Context) error {
	for _, db := range []*rocks.DB{c.store.DB, c.store.RaftDB} {
		if db != nil {
			if err := c.noteSSTFormats(ctx, db); err != nil {
				return err
			}
		}
	}
	if t := c.store.Titan; t != nil {
		for _, f := range t.Manifest().Sorted() {
			if f.V3 {
				c.noteFormat(compat.BlobFileV3, t.Manifest().Path)
				break
			}
		}
	}
	if c.store.RaftReport != nil {
		for _, f := range c.store.RaftReport.Files {
			if f.Version == 2 {
				c.noteFormat(compat.RaftLogV2, f.Path)
			}
		}
	}
	c.noteRegionFormats()
	if err := c.noteSharedLocks(ctx); err != nil {
		return err
	}
	last, err := c.lastSettings()
	if err != nil {
		return err
	}
	if last.Values["security.encryption.data-encryption-method"] == "sm4-ctr" {
		c.noteFormat(compat.SM4, last.Path)
	} else if dict, _ := crypt.Load(c.store.FS, c.store.Layout.Dir); dict != nil &&
		dict.Uses(crypt.SM4CTR) { // a damaged dictionary is reported already
		c.noteFormat(compat.SM4, dict.Path)
	}
	s := compat.Store{Dir: c.store.Layout.Dir, ID: c.storeID(), Formats: c.formats,
		RaftEngine: c.store.Layout.Raft == engine.RaftEngine, Blobs: c.store.Layout.HasTitan,
		APIV2: c.store.Ident.APIVersion == raftstate.APIV2, Last: last,
		MovedFrom: c.store.Layout.MovedFrom, Shown: c.findShownSettings()}
	if c.store.DB != nil {
		s.OnlyTiDB = c.hasOnlyTiDBKeys()
		if rocksDBVersion := c.store.Line().Dialect; rocksDBVersion != "unknown" {
			s.Line = rocksDBVersion
		}
	}
	if o := c.store.Layout.Options; o != nil {
		s.OptionsPath, s.MultiThreadWrite = o.Path, o.MultiThreadWrite
	}
	if last.Values == nil && !s.APIV2 && s.Shown["storage.enable-ttl"] == "" {
		c.noteUnchecked("storage.enable-ttl: no file tells its value at the last start. Keep it " +
			"as it was, because TiKV does not notice a change")
	}
	if c.options.For == nil {
		c.checkInstalled(s)
		return nil
	}
	t := *c.options.For
	if t.clusterID != 0 && t.clusterID != c.store.Ident.ClusterID {
		c.noteUnchecked(fmt.Sprintf("PD: %s is of cluster %d, not of this one", t.cluster.PD,
			t.clusterID))
		t.cluster = compat.Cluster{}
	}
	c.checkMasterKey(t.config)
	problems, unknown := compat.Check(t.Release, s, t.config, t.cluster)
	for _, p := range problems {
		c.add(p)
	}
	for _, u := range unknown {
		c.noteUnchecked(u)
	}
	return nil
}

// findShownSettings returns compat.Store.Shown.
func (c *checker) findShownSettings() map[string]string {
	l, shown := c.store.Layout, map[string]string{}
	api, known := l.LastAPI()
	if c.store.DB != nil {
		if mode, err := c.store.RawMode(); err == nil && mode == scan.RawV1TTL {
			api, known = raftstate.APIV1TTL, true // an SST can show it, too
		}
	}
	if known && api != raftstate.APIV2 {
		shown["storage.enable-ttl"] = strconv.FormatBool(api == raftstate.APIV1TTL)
	}
	if !fsys.SameDir(c.store.FS, l.KVWALDir, l.KVDir) {
		shown["rocksdb.wal-dir"] = l.KVWALDir
	}
	if l.RaftWALDir != "" && !fsys.SameDir(c.store.FS, l.RaftWALDir, l.RaftDir) {
		shown["raftdb.wal-dir"] = l.RaftWALDir
	}
	return shown
}

// hasOnlyTiDBKeys tells whether the store is known to have no data keys but TiDB's. Then TiKV can
// change its API version.
func (c *checker) hasOnlyTiDBKeys() bool {
	// TiDB's keys begin with "zm" or "zt". These ranges have all other data keys; "{" follows "z".
	others := []struct{ lower, upper string }{{"z", "zm"}, {"zn", "zt"}, {"zu", "{"}}
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		for _, other := range others {
			v, err := c.store.DB.CF(cf).NewStream([]byte(other.lower), []byte(other.upper), nil)
			if err != nil {
				return false
			}
			hasKey := v.First()
			err = v.Close()
			if err != nil || hasKey {
				return false
			}
		}
	}
	return true
}

// noteSSTFormats reads the footers of all SSTs. An SST that cannot be read is reported already.
func (c *checker) noteSSTFormats(ctx context.Context, db *rocks.DB) error {
	for cf, f := range sstsOf(db, db.Names()...) {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		r, done, err := cf.Table(f.FileMeta)
		if err != nil {
			continue
		}
		version, checksum := r.Format()
		done()
		switch {
		case version == 5:
			c.noteFormat(compat.TableFormat5, db.TablePath(f.Number))
		case version > 5:
			c.noteFormat(compat.TableFormat6, db.TablePath(f.Number))
		}
		if checksum == sst.ChecksumXXH3 {
			c.noteFormat(compat.TableXXH3, db.TablePath(f.Number))
		}
	}
	return nil
}

// noteRegionFormats notes the regions that are unavailable, are in flashback, or have a witness.
func (c *checker) noteRegionFormats() {
	for _, r := range c.store.Regions {
		where := fmt.Sprintf("region %d", r.ID)
		if r.State.State == raftstate.Tombstone {
			continue
		}
		if r.State.State == raftstate.Unavailable {
			c.noteFormat(compat.Unavailable, where)
		}
		if r.State.Region.IsInFlashback {
			c.noteFormat(compat.Flashback, where)
		}
		isWitness := func(p raftstate.Peer) bool { return p.IsWitness }
		if slices.ContainsFunc(r.State.Region.Peers, isWitness) {
			c.noteFormat(compat.Witness, where)
		}
	}
}

// noteSharedLocks notes each shared lock in the lock column family.
func (c *checker) noteSharedLocks(ctx context.Context) error {
	if c.store.DB == nil {
		return nil
	}
	v, err := c.store.DB.CF(scan.CFLock).NewStream(nil, nil, nil)
	if err != nil {
		c.reportError("column family lock", err)
		return nil
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		if value := v.Value(); len(value) > 0 && value[0] == mvcc.LockShared {
			c.noteFormat(compat.SharedLocks, "column family lock")
		}
	}
	if err := v.Err(); err != nil {
		c.reportError("column family lock", err)
	}
	return nil
}

// lastSettings reads last_tikv.toml. A missing or damaged file is no error here.
func (c *checker) lastSettings() (compat.Settings, error) {
	s := compat.Settings{Path: c.store.FS.PathJoin(c.store.Layout.Dir, engine.LastConfig)}
	b, err := fsys.ReadFile(c.store.FS, s.Path, engine.MaxConfig)
	if err != nil {
		return s, errs.IgnoreUnreadable(err)
	}
	s.Values, err = engine.Settings(s.Path, b)
	if errors.Is(err, errs.ErrCorrupt) { // reported with the damage
		return s, nil
	}
	return s, err
}
