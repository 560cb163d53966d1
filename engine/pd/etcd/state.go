// Package etcd reads the data directory of a stopped etcd member, as PD embeds it, without etcd.
// Only CommitApplied and Restore write. The keys come from the database (bbolt) alone. What the
// last moment before a kill may have added is only in etcd's log, which is verified but not
// applied: docs/internals/formats/pd-data.md section 6.
//
// Read from the source of etcd v3.5.15 (PD 8.4 and later); the formats of 3.4 (older PD) are the
// same where it matters.
package etcd

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// KV is one key at one revision.
type KV struct {
	Key, Value []byte
	// Create and Mod are the revisions of the key's creation and last change; Version counts its
	// changes since creation, from 1.
	Create, Mod, Version int64
	Lease                int64 // 0: none
}

// Member is one member of the etcd cluster. etcd 3.5.15 does not update PeerURLs and Learner in its
// database when a member gets other URLs or is promoted. Start.Members has the present URLs.
type Member struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name"` // empty: it joined after the cluster was made
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner"`
}

// String is the name, or the id when there is none.
func (m Member) String() string {
	return cmp.Or(m.Name, strconv.FormatUint(m.ID, 16))
}

// State is what one member's database holds. Everything in it was committed.
type State struct {
	Dir     string // member directory
	Backend string // the bbolt file that was read

	MemberID, ClusterID uint64 // etcd's, not PD's; 0 when no segment of the log tells

	ClusterVersion string // as etcd's servers agreed: "3.5.0"; empty: unknown
	Index          uint64 // raft index of the last entry in the database
	Revision       int64  // etcd's revision counter
	Keys           []KV   // ascending
	// History are all revisions of the keys that Options.History chooses, oldest first. Compaction,
	// hourly in PD, removes those that were replaced more than an hour ago.
	History []KV
	Members []Member // ascending by id
	Removed []uint64 // the ids of former members

	// Damage lists the read errors after which the other data was still usable. Each is of
	// class errs.ErrCorrupt.
	Damage []error

	// alarms are the raised alarms in the database. readBackend sets them, for Simulate.
	alarms []alarm
}

// Get returns one key.
func (s *State) Get(key string) (KV, bool) {
	i := sort.Search(len(s.Keys), func(i int) bool { return string(s.Keys[i].Key) >= key })
	if i < len(s.Keys) && string(s.Keys[i].Key) == key {
		return s.Keys[i], true
	}
	return KV{}, false
}

// Options say how to read.
type Options struct {
	// Locked: the caller holds the locks of Lock (also exclusively); Open takes none.
	Locked bool
	// History chooses the keys whose earlier revisions are wanted; nil: none.
	History func(key string) bool
}

// Paths below a member directory.
const (
	snapDir = "snap"
	walDir  = "wal"
	dbName  = "db"
	// sentSuffix ends the name of a database that the leader has sent.
	sentSuffix = ".snap.db"
)

// Open reads the member directory (<PD's data-dir>/member) of a stopped PD. It writes nothing.
// While it reads it holds shared locks, see Lock. Errors: ErrNotStore, ErrInUse with the process
// that holds the directory, ErrCorrupt when the database is unreadable, ErrUnsupported, ErrIO.
func Open(fs fsys.FS, memberDir string, opt Options) (*State, error) {
	if err := checkDir(fs, memberDir); err != nil {
		return nil, err
	}
	if !opt.Locked {
		locks, err := Lock(fs, memberDir, fsys.LockShared)
		if err != nil {
			return nil, err
		}
		defer locks.Close()
	}
	s, err := readNewest(fs, memberDir, opt)
	if err != nil {
		return nil, err
	}
	s.Dir = memberDir
	return s, s.identify(fs)
}

// readNewest reads the member's own database, and those that a leader has sent but etcd has not
// installed yet. It returns the one with the highest index, and adds the errors of corrupt ones to
// its Damage.
func readNewest(fs fsys.FS, memberDir string, opt Options) (*State, error) {
	dir := fs.PathJoin(memberDir, snapDir)
	names, err := list(fs, dir)
	if err != nil {
		return nil, err
	}
	var newest *State
	var damage []error
	for _, n := range names {
		if n != dbName && !strings.HasSuffix(n, sentSuffix) {
			continue
		}
		s, err := readBackend(fs, fs.PathJoin(dir, n), opt)
		switch {
		case errors.Is(err, errs.ErrCorrupt):
			damage = append(damage, err)
		case err != nil:
			return nil, err
		case newest == nil || s.Index > newest.Index:
			newest = s
		}
	}
	if newest != nil {
		newest.Damage = append(newest.Damage, damage...)
		return newest, nil
	}
	if len(damage) > 0 {
		return nil, damage[0]
	}
	return nil, &errs.Error{Class: errs.ErrNotStore, Op: "open PD's etcd", Path: memberDir,
		Reason: "there is no database (snap/db)",
		Advice: hint.Words("name PD's data directory as it was when PD was stopped")}
}

// checkDir returns an error of class ErrNotStore if dir has no snap/, and so is no member
// directory.
func checkDir(fs fsys.FS, dir string) error {
	there, err := fsys.Exists(fs, fs.PathJoin(dir, snapDir))
	if there || err != nil {
		return err
	}
	e := &errs.Error{Class: errs.ErrNotStore, Op: "open PD's etcd", Path: dir,
		Reason: "there is no " + snapDir + "/ in it",
		Advice: hint.Words("name PD's data directory (data-dir) as it was when PD was stopped")}
	if in, err := fsys.Exists(fs, fs.PathJoin(dir, "member", snapDir)); err == nil && in {
		e.Reason = "the etcd member directory is member/ below it"
		e.Advice = hint.Words("name " + fs.PathJoin(dir, "member") + " instead")
	}
	return e
}

// list returns the sorted names in dir.
func list(fs fsys.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	for i, n := range names {
		names[i] = strings.TrimSuffix(n, "/")
	}
	slices.Sort(names)
	return names, nil
}
