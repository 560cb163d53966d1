package pd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Read reads a PD data directory whose PD is stopped. It holds shared locks while it reads and
// writes nothing. Errors: ErrNotStore when dir is something else, ErrInUse while PD runs,
// ErrCorrupt when etcd's backend is unreadable, ErrUnsupported, ErrIO. Lesser damage is listed in
// the result: Faults, Etcd.Damage, RegionMetaError, Bad, Warnings.
func Read(fs fsys.FS, dir string) (*MemberState, error) {
	if err := check(fs, dir); err != nil {
		return nil, err
	}
	locks, err := LockAs(fs, dir, fsys.LockShared)
	if err != nil {
		return nil, err
	}
	k, err := read(fs, dir)
	if err := errors.Join(err, locks.Close()); err != nil {
		return nil, err
	}
	return k, nil
}

// ReadLocked is Read for a caller that holds the locks.
func ReadLocked(fs fsys.FS, dir string) (*MemberState, error) {
	if err := check(fs, dir); err != nil {
		return nil, err
	}
	return read(fs, dir)
}

func read(fs fsys.FS, dir string) (*MemberState, error) {
	st, err := etcd.Open(fs, fs.PathJoin(dir, memberDir),
		etcd.Options{Locked: true, History: hasHistory})
	if errors.Is(err, errs.ErrCorrupt) || errors.Is(err, errs.ErrNotStore) {
		return nil, cannotRead(fs, dir, nil, err, nil)
	}
	if err != nil {
		return nil, err
	}
	k, err := decode(dir, st)
	if err != nil {
		badKey := errs.Corruptf(st.Backend, 0, "%v", err)
		return nil, cannotRead(fs, dir, st, badKey, badKey)
	}
	k.Etcd = k.etcdOf(st)
	// etcdOf knows only the leader's client URLs, and no name of another member that has joined
	// later. Each member publishes both through etcd when it starts.
	lacksName := slices.ContainsFunc(k.Etcd.Members,
		func(m EtcdMember) bool { return m.Name == "" })
	if k.Leader == nil || k.Leader.ID != st.MemberID || lacksName {
		k.Etcd.addPublished(etcd.Published(fs, fs.PathJoin(dir, memberDir)))
	}
	if err := k.findFaults(fs, st); err != nil {
		return nil, err
	}
	file, warning, err := readDRState(fs, dir)
	if err != nil {
		return nil, err
	}
	if file != nil {
		k.DR.add(*file)
	}
	if warning != "" {
		k.warn("%s", warning)
	}
	k.readRegionMeta(fs)
	k.decideSafePoint()
	k.addWarnings(fs)
	return k, nil
}

// cannotRead returns the error of Read for a database that cannot be read. The error carries the
// directory's faults for FaultsOf. If the database did not open, st and badKey are nil. Otherwise
// badKey is the error of the key that does not decode.
func cannotRead(fs fsys.FS, dir string, st *etcd.State, cause, badKey error) error {
	var found []pdstate.Fault
	start, err := etcd.Simulate(fs, fs.PathJoin(dir, memberDir), st, badKey)
	if err == nil {
		found, err = findStartFaults(fs, dir, start)
	}
	if err != nil {
		return err
	}
	class := errs.ErrCorrupt
	if errors.Is(cause, errs.ErrNotStore) {
		class = errs.ErrNotStore
	}
	return &errs.Error{Class: class, Op: "read PD's database", Path: dir,
		Err: &unreadableError{cause, found},
		Advice: hint.Say("`check %D` tells how PD starts again. Until then, pass the directory "+
			"of another PD member, or omit --pd", dir)}
}

// findFaults sets k.Faults, the damage that PD would meet at its start. It judges the placement
// rules only if the member can start again and its database is intact. A damaged database may lack
// rules that the other members have.
func (k *MemberState) findFaults(fs fsys.FS, st *etcd.State) (err error) {
	var badKey error
	if k.badKey != "" {
		badKey = errs.Corruptf(st.Backend, 0, "%s", k.badKey)
	}
	start, err := etcd.Simulate(fs, fs.PathJoin(k.Dir, memberDir), st, badKey)
	if err != nil {
		return err
	}
	k.Etcd.takePeerURLs(start.Members)
	k.Faults, err = findStartFaults(fs, k.Dir, start)
	if err != nil {
		return err
	}
	if !k.isLost() && len(k.Etcd.Damage) == 0 { // else rules may be missing only here
		k.Faults = append(k.Faults, k.ruleFaults()...)
	}
	for i := range k.Faults {
		f := &k.Faults[i]
		f.Members = len(k.Etcd.Members)
		for _, m := range k.Etcd.Members {
			if m.ID == k.Etcd.MemberID {
				f.Member = m.Name
			}
		}
	}
	return nil
}

// etcdOf describes the embedded etcd. Its database has no client URLs, and no names of members that
// joined later: PD's own record of the leader has both.
func (k *MemberState) etcdOf(s *etcd.State) Etcd {
	e := Etcd{Line: s.ClusterVersion, Backend: s.Backend, MemberID: s.MemberID,
		ClusterID: s.ClusterID, Index: s.Index, Revision: s.Revision, Removed: s.Removed,
		Members: []EtcdMember{}, Damage: []string{}}
	for _, m := range s.Members {
		x := EtcdMember{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.Learner}
		if k.Leader != nil && k.Leader.ID == m.ID {
			x.Name, x.ClientURLs = k.Leader.Name, k.Leader.ClientURLs
		}
		e.Members = append(e.Members, x)
	}
	for _, d := range s.Damage {
		e.Damage = append(e.Damage, d.Error())
	}
	return e
}

// Addresses returns the client URLs of all members that a PD directory knows. It takes no locks.
func Addresses(fs fsys.FS, dir string) []string {
	var out []string
	for _, a := range etcd.Published(fs, fs.PathJoin(dir, memberDir)) {
		out = append(out, a.ClientURLs...)
	}
	return out
}

// takePeerURLs replaces the peer URLs of the database, which can be outdated.
func (e *Etcd) takePeerURLs(present []etcd.Member) {
	for _, p := range present {
		i := slices.IndexFunc(e.Members, func(m EtcdMember) bool { return m.ID == p.ID })
		if i >= 0 {
			e.Members[i].PeerURLs = p.PeerURLs
		}
	}
}

// addPublished adds the names and client URLs that the members published.
func (e *Etcd) addPublished(all map[uint64]etcd.Attributes) {
	for i := range e.Members {
		m := &e.Members[i]
		a := all[m.ID]
		m.Name = cmp.Or(m.Name, a.Name)
		if len(m.ClientURLs) == 0 {
			m.ClientURLs = a.ClientURLs
		}
	}
}

func (k *MemberState) warn(format string, args ...any) {
	k.Warnings = append(k.Warnings, fmt.Sprintf(format, args...))
}

// readRegionMeta reads PD's cache of region descriptors. It only records an error in
// RegionMetaError, because the rest of the directory is still usable.
func (k *MemberState) readRegionMeta(fs fsys.FS) {
	m, err := regionmeta.Read(fs, k.Dir)
	if err != nil {
		k.RegionMetaError = err.Error()
		return
	}
	k.RegionMeta = m
	if m == nil {
		return
	}
	for _, f := range m.Families() {
		k.Tilings = append(k.Tilings, m.Tile(f))
	}
	for _, d := range m.Damage {
		k.warn("region-meta: %s", d)
	}
	for _, u := range m.Unknown {
		k.warn("region-meta: unknown key %s", u)
	}
}

// decideSafePoint sets GC.SafePoint, the timestamp up to which GC may have deleted versions. That
// is the highest saved safe point, GC.All[0], or 0 if there is none.
//
// It sets GC.Known if the value can be relied on, and GC.Reason in every case. After damage, a
// higher safe point may be lost. The absence of a safe point shows that GC never ran, but only in a
// bootstrapped PD that pd-recover has not made. Even a known value can miss a write just before a
// kill, so its reason says "at least".
func (k *MemberState) decideSafePoint() {
	g := &k.GC
	if len(g.All) > 0 {
		g.SafePoint = g.All[0]
	} else {
		g.SafePoint = stamp(0, Source{Dir: k.Dir,
			Key: fmt.Sprintf("/pd/%d/gc/safe_point", k.ClusterID.Value), Certainty: Absent})
	}
	switch {
	case len(k.Etcd.Damage) > 0:
		g.Reason = "etcd's database is damaged: a newer safe point may be lost"
	case slices.ContainsFunc(k.Bad, func(s string) bool {
		return strings.Contains(s, "safe") && strings.Contains(s, "point")
	}):
		g.Reason = "a safe point does not decode"
	case len(g.All) > 0:
		g.Known, g.Reason = true, "at least: PD may have raised it in its last 100 ms"
	case k.Recovered != "":
		g.Reason = "there is none, but this PD was made by pd-recover (" + k.Recovered +
			"), which does not restore safe points"
	case !k.Bootstrapped:
		g.Reason = "there is none, and this PD was never bootstrapped"
	default:
		g.Known, g.Reason = true, "no safe point was ever written: GC has not run in this cluster"
	}
}

// locksResolved returns the timestamp below which GC has resolved all locks. That is the lowest
// safe point, the last of GC.All. In two cases nothing is certain, and the result is 0:
//   - PD's own safe point is missing. TiDB first saves a safe point under its own key, then
//     resolves the locks, and then tells PD. So TiDB's key alone proves nothing.
//   - There is a keyspace besides the default one (id 0). It can have a GC of its own, which may
//     never have run.
func (k *MemberState) locksResolved() mvcc.TS {
	own := fmt.Sprintf("/pd/%d/gc/safe_point", k.ClusterID.Value)
	if !slices.ContainsFunc(k.GC.All, func(t Timestamp) bool { return t.Source.Key == own }) ||
		slices.ContainsFunc(k.Keyspaces, func(s Keyspace) bool { return s.ID != 0 }) {
		return 0
	}
	return k.GC.All[len(k.GC.All)-1].TS
}

// addWarnings warns of unusual states of the directory (docs/internals/formats/pd-data.md section
// 12.4).
func (k *MemberState) addWarnings(fs fsys.FS) {
	if k.ClusterID.Value == 0 {
		k.warn("there is no %s: this PD never started up completely", clusterIDKey)
	}
	if k.Recovered != "" {
		k.warn("pd-recover made this PD: %s; what was lost with the old one (safe points, rules, "+
			"configuration) is not here", k.Recovered)
	}
	if k.Bootstrapped && k.BootstrapTime == "" {
		k.warn("the bootstrap time is missing, as after pd-recover -from-old-member: stores that " +
			"have not registered again are missing too")
	}
	for _, m := range k.Markers {
		k.warn("marker %s is set", m)
	}
	if m := k.RegionMeta; m != nil && len(m.Families()) > 1 {
		k.warn("region-meta holds keys of PD up to 8.5 and of later ones; only those of the " +
			"running version count")
	}
	if there, err := fsys.Exists(fs, fs.PathJoin(k.Dir, joinFile)); err == nil && there {
		k.warn("there is a file join: if member/ is ever removed, remove it too")
	}
}
