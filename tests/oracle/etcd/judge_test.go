package etcdjudge

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// pdFixtures are the archives that have pd/.
var pdFixtures = []string{"multi3-dr-autosync", "multi3-lost2", "multi3-merging-early",
	"multi3-merging-late", "multi4-dr-learner", "multi5-lost3"}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func open(t *testing.T, dir string) *etcd.State {
	t.Helper()
	s, err := etcd.Open(fsys.NewOS(), filepath.Join(dir, "member"), etcd.Options{})
	must(t, err)
	if len(s.Damage) != 0 {
		t.Errorf("%s: damage %v", dir, s.Damage)
	}
	return s
}

// diffKeys returns the first difference, "" when there is none.
func diffKeys(ours []etcd.KV, judge []KV) string {
	for i := range max(len(ours), len(judge)) {
		switch {
		case i >= len(ours):
			return fmt.Sprintf("only etcd has %q", judge[i].Key)
		case i >= len(judge):
			return fmt.Sprintf("only we have %q", ours[i].Key)
		}
		a, b := ours[i], judge[i]
		if !bytes.Equal(a.Key, b.Key) || !bytes.Equal(a.Value, b.Value) || a.Create != b.Create ||
			a.Mod != b.Mod || a.Version != b.Version || a.Lease != b.Lease {
			return fmt.Sprintf("ours %+v, etcd's %+v", a, b)
		}
	}
	return ""
}

// diffMembers compares the ids of a member list: etcd does not keep the rest up to date in its
// database.
func diffMembers(ours []etcd.Member, judge []Member) string {
	var a, b []string
	for _, m := range ours {
		a = append(a, fmt.Sprintf("%x", m.ID))
	}
	for _, m := range judge {
		b = append(b, fmt.Sprintf("%x", m.ID))
	}
	slices.Sort(a)
	slices.Sort(b)
	if slices.Equal(a, b) {
		return ""
	}
	return fmt.Sprintf("members %q, etcd's %q", a, b)
}

// compareDump holds our reading of the files against that of etcd's libraries.
func compareDump(t *testing.T, s *etcd.State, dir string) {
	t.Helper()
	d, err := Dump(t, dir)
	must(t, err)
	if diff := diffKeys(s.Keys, d.Keys); diff != "" || s.Revision != d.Revision ||
		s.Index != d.ConsistentIndex || s.MemberID != d.MemberID || s.ClusterID != d.ClusterID {
		t.Errorf("%s: %s; revision %d, index %d, member %x of %x; etcd's %d, %d, %x of %x", dir,
			diff, s.Revision, s.Index, s.MemberID, s.ClusterID, d.Revision, d.ConsistentIndex,
			d.MemberID, d.ClusterID)
	}
}

// Every key of the fixtures' PD directories is what etcd reads from the files, and what it serves
// once started on a copy: these PDs were idle when they were killed.
func TestFixtures(t *testing.T) {
	Available(t)
	for _, name := range pdFixtures {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(fixtures.Dir(t, name, fixtures.WithPD()), "pd")
			s := open(t, dir)
			compareDump(t, s, dir)
			// PD's leases live for seconds: on a slow machine they may have run out before the
			// server was asked.
			for attempt := 1; ; attempt++ {
				served, err := Serve(t, Made{Name: "pd", Dir: dir})
				must(t, err)
				if served.Revision > s.Revision && attempt < 5 {
					continue
				}
				if d := diffKeys(s.Keys, served.Keys) + diffMembers(s.Members,
					served.Members); d != "" {
					t.Error(d)
				}
				return
			}
		})
	}
}

// Directories that a killed etcd left: what it reads from the database, and what the database
// lacks.
func TestKilled(t *testing.T) {
	Available(t)
	seed := int64(fixtures.Seed(t))
	for _, scenario := range []string{"segments", "compaction", "members"} {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			made := Make(t, scenario, seed, t.TempDir())
			var s *etcd.State
			for _, m := range made {
				s = open(t, m.Dir)
				compareDump(t, s, m.Dir)
				t.Logf("%s: revision %d, acknowledged %d", m.Name, s.Revision, m.Acked)
			}
			served, err := Serve(t, made...)
			must(t, err)
			if d := diffMembers(s.Members, served.Members); d != "" {
				t.Errorf("seed %d: %s", seed, d)
			}
		})
	}
}

// A member that a leader has sent its database uses this one.
func TestSentDatabase(t *testing.T) {
	Available(t)
	m := Make(t, "sent", 1, t.TempDir())[2]
	s := open(t, m.Dir)
	old, err := Dump(t, m.Dir)
	must(t, err)
	if !strings.HasSuffix(s.Backend, ".snap.db") || s.Index <= old.ConsistentIndex {
		t.Errorf("%s at entry %d, the old one at %d", s.Backend, s.Index, old.ConsistentIndex)
	}
}

// A running server is seen by each of its locks, with its pid, and not any more once it has
// stopped.
func TestLiveServer(t *testing.T) {
	Available(t)
	m := Make(t, "compaction", 1, t.TempDir())[0]
	fs := fsys.NewOS()
	stop := Hold(t, m)
	_, err := etcd.Open(fs, filepath.Join(m.Dir, "member"), etcd.Options{})
	if !errors.Is(err, errs.ErrInUse) || !strings.Contains(err.Error(), "etcd-judge") ||
		!strings.Contains(errs.Next(err), "pd-server") {
		t.Errorf("%v; next: %s", err, errs.Next(err))
	}
	for _, name := range []string{"0000000000000000-0000000000000000.wal", "0.tmp"} {
		c, err := fs.LockFile(filepath.Join(m.Dir, "member", "wal", name), fsys.Fcntl,
			fsys.LockShared)
		if !errors.Is(err, errs.ErrInUse) || !strings.Contains(err.Error(), "etcd-judge") {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			must(t, c.Close())
		}
	}
	stop()
	open(t, m.Dir)
	if _, err := os.Stat(filepath.Join(m.Dir, "member", "snap", "db")); err != nil {
		t.Error(err)
	}
}
