package scan

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// loadIdent reads the store's identity, TiKV's StoreIdent record, into Ident. With SkipDamage, a
// lost record only sets IdentLost; recoverLostIdent then looks for the ids elsewhere.
func (s *Store) loadIdent() error {
	ok, err := s.readIdent()
	if s.options.SkipDamage && errs.Unreadable(err) {
		s.IdentLost = true
		// The identity also has the API version, which readers need to decode the rows.
		s.Ident.APIVersion, _ = s.Layout.LastAPI()
		return nil
	}
	if err != nil {
		return err
	}
	if !ok {
		return &errs.Error{Class: errs.ErrNotStore, Op: "read store identity", Path: s.Layout.KVDir,
			CF: CFDefault,
			Reason: "the store has no identity and holds no data: it was never bootstrapped, or its " +
				"write-ahead log is missing",
			Advice: hint.Say("look for the missing files: `check %D`; if they are lost, leave "+
				"this directory out, and recover asks for the number of the store", s.Layout.Dir)}
	}
	return nil
}

// readIdent decodes the StoreIdent record into s.Ident, and tells whether the record exists.
//
// An absent record is an error in two cases: a write-ahead log is damaged, or the store has
// regions. Otherwise the directory counts as a store that was never bootstrapped.
func (s *Store) readIdent() (exists bool, err error) {
	corrupt := func(cause error) *errs.Error {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "read store identity", Path: s.Layout.KVDir,
			CF: CFDefault, Err: cause}
	}
	v, _, exists, err := s.DB.CF(CFDefault).Get(raftstate.StoreIdentKey())
	if exists {
		var parseErr error
		s.Ident, parseErr = raftstate.ParseStoreIdent(v)
		if parseErr != nil {
			return true, corrupt(parseErr)
		}
		return true, err
	}
	if err != nil {
		return false, err
	}
	if logDamage := s.DB.Log.Err(); logDamage != nil {
		e := corrupt(logDamage)
		e.Reason = "no readable record has it, and part of the write-ahead log is damaged"
		e.Advice = hint.Say("`check %D`", s.Layout.Dir)
		return false, e
	}
	if s.hasRegionRecords() { // TiKV writes the identity first
		return false, corrupt(errors.New("the record is missing"))
	}
	return false, nil
}

// hasRegionRecords tells whether the raft column family has a readable record.
func (s *Store) hasRegionRecords() bool {
	v, err := s.DB.CF(CFRaft).NewStream(nil, nil, nil)
	if err != nil {
		return false
	}
	defer v.Close()
	return v.First()
}

// Identify gives a store its lost identity back, in the view of its database.
func (s *Store) Identify(id raftstate.StoreIdent) error {
	id.Raw = id.Encode()
	s.Ident = id
	ov := s.DB.NewOverlay()
	defer ov.Close()
	return ov.Add(CFDefault, ikey.KindPut, raftstate.StoreIdentKey(), id.Raw)
}

// PossibleIDs returns the ids of the stores that have a peer of every region on this store; nil if
// it has no region. Its own id is one of them.
func (s *Store) PossibleIDs() (ids []uint64, err error) {
	err = s.EachRegion(func(r Region) error {
		if !r.Live() {
			return nil
		}
		isFirstRegion := ids == nil
		common := []uint64{}
		for _, p := range r.State.Region.Peers {
			if isFirstRegion || slices.Contains(ids, p.StoreID) {
				common = append(common, p.StoreID)
			}
		}
		ids = common
		return nil
	})
	return ids, err
}

// recoverLostIdent sets s.Ident if its record is lost. It tries the ids that the caller has given,
// then the undo files of earlier repairs, and then TiKV's log. It is no error if none fits.
//
// A store id fits if it has a peer in every live region of this store. Without a live region,
// nothing can confirm an id, and only the caller's ids are accepted.
func (s *Store) recoverLostIdent() error {
	if !s.IdentLost {
		return nil
	}
	possible, err := s.PossibleIDs()
	if err != nil {
		return err
	}
	o := s.options
	given := o.StoreID != 0 && o.ClusterID != 0
	fits := possible == nil || slices.Contains(possible, o.StoreID)
	if given && fits {
		return s.Identify(raftstate.StoreIdent{ClusterID: o.ClusterID, StoreID: o.StoreID,
			APIVersion: s.Ident.APIVersion})
	}
	for _, recall := range []func() (raftstate.StoreIdent, string, error){s.identOfUndoFiles,
		s.identOfLog} {
		id, from, err := recall()
		if err != nil {
			return err
		}
		if id.ClusterID == 0 || !slices.Contains(possible, id.StoreID) {
			continue
		}
		s.Layout.Warnings = append(s.Layout.Warnings, fmt.Sprintf("%s: the record with the ids of "+
			"the store and the cluster is lost; by %s, this is store %d of cluster %d",
			s.Layout.Dir, from, id.StoreID, id.ClusterID))
		id.APIVersion = s.Ident.APIVersion
		s.Ident = id
		// A reader needs the ids only in s.Ident. A writer must also restore the record.
		if s.options.Mode == fsys.LockShared {
			return nil
		}
		return s.Identify(id)
	}
	return nil
}

// identOfUndoFiles returns the identity in the newest record of a repair that can be read.
func (s *Store) identOfUndoFiles() (id raftstate.StoreIdent, from string, err error) {
	txs, err := journal.List(s.FS, s.Layout.Dir)
	if err != nil && !errs.Unreadable(err) {
		return id, "", err
	}
	for _, tx := range slices.Backward(txs) {
		var r struct {
			ClusterID uint64 `json:"cluster_id"`
			StoreID   uint64 `json:"store_id"`
		}
		if err := tx.Plan(&r); err != nil {
			continue
		}
		if r.ClusterID != 0 && r.StoreID != 0 {
			return raftstate.StoreIdent{ClusterID: r.ClusterID, StoreID: r.StoreID},
				"the undo files in " + tx.UndoDir(), nil
		}
	}
	return id, "", nil
}

// TiKV logs these lines at each start (tikv/tikv release-8.5 components/server/src/common.rs,
// src/server/raft_server.rs).
var (
	clusterLine = regexp.MustCompile(`connect to PD cluster.*cluster_id\W+(\d+)`)
	storeLine   = regexp.MustCompile(`put store to PD.*id: (\d+) address: \\*"([^"\\]+)`)
)

// identOfLog returns the identity in TiKV's log, from the last start that names the address in
// last_tikv.toml. On another machine, the log at the same path can be of another store.
func (s *Store) identOfLog() (id raftstate.StoreIdent, from string, err error) {
	c := s.Layout.Config
	if c == nil || c.LogFile == "" || c.Address == "" {
		return id, "", nil
	}
	for _, path := range s.logFiles(c.LogFile) {
		f, err := s.FS.Open(path)
		if err != nil {
			continue // the log is only a hint
		}
		cluster := ""
		in := bufio.NewReaderSize(f, 1<<16)
		for atEnd := false; !atEnd; {
			line, err := in.ReadBytes('\n')
			atEnd = err != nil // the last line comes with the error
			if !bytes.Contains(line, []byte("to PD")) {
				continue
			}
			if m := clusterLine.FindSubmatch(line); m != nil {
				cluster = string(m[1])
			}
			m := storeLine.FindSubmatch(line)
			if m == nil {
				continue
			}
			store, address := string(m[1]), string(m[2])
			if address == c.Address {
				id.ClusterID, _ = strconv.ParseUint(cluster, 10, 64)
				id.StoreID, _ = strconv.ParseUint(store, 10, 64)
			}
		}
		f.Close()
		if id.ClusterID != 0 {
			return id, "TiKV's log " + path, nil
		}
	}
	return id, "", nil
}

// logFiles returns TiKV's log, and then the older ones, from the newest on. TiKV adds the time to
// their names.
func (s *Store) logFiles(path string) []string {
	dir, ext := s.FS.PathDir(path), filepath.Ext(path)
	older := strings.TrimSuffix(s.FS.PathBase(path), ext) + "-2" // the first digit of the year
	out := []string{path}
	names, _ := s.FS.List(dir)
	slices.Sort(names)
	for _, n := range slices.Backward(names) {
		if strings.HasPrefix(n, older) && strings.HasSuffix(n, ext) {
			out = append(out, s.FS.PathJoin(dir, n))
		}
	}
	return out
}
