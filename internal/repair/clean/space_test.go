package clean

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var now = time.Unix(1_790_000_000, 0)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// content returns a digest of all rows, and the problems that are more than a note.
func content(t *testing.T, fs fsys.FS, dir string) string {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{})
	must(t, err)
	defer s.Close()
	rows, err := s.NewestRows(nil, []byte{0xFF})
	must(t, err)
	defer rows.Close()
	h, n := sha256.New(), 0
	for rows.Next() {
		v, err := rows.Value()
		must(t, err)
		n++
		fmt.Fprintf(h, "%X %X\n", rows.UserKey(), v)
	}
	must(t, rows.Err())
	res, err := check.Check(context.Background(), fs, dir, check.CheckOptions{})
	must(t, err)
	var bad []string
	for _, p := range res.Problems {
		if p.Severity() > problem.Info {
			bad = append(bad, p.Name()+": "+problem.What(p))
		}
	}
	return fmt.Sprintf("%d rows %X %q", n, h.Sum(nil), bad)
}

// put writes files with some content, and returns their paths.
func put(t *testing.T, fs fsys.FS, dir string, names ...string) []string {
	t.Helper()
	var out []string
	for _, n := range names {
		p := path.Join(dir, n)
		must(t, fs.MkdirAll(path.Dir(p), 0o755))
		must(t, fsys.WriteFileSync(fs, p, []byte("junk"), ""))
		out = append(out, p)
	}
	return out
}

// Every file that the list names can be deleted: the store then has the same rows and problems.
// Files that TiKV may still need are not in the list.
func TestSpace(t *testing.T) {
	const uuid = "import/00000000-29b9-26ba-18f2-09277c753077_%d_%d_%d_write.sst"
	for _, c := range []struct{ fixture, dir, raft string }{
		{"multi3-ingest", "/store2", "raft-engine"},
		{"single-levels", "/data", "raft-engine"},
		{"single-raftdb", "/data", "raft"},
		{"single-titan", "/data", "raft-engine"},
	} {
		fs := fixtures.Disk(fixtures.Mem(t, c.fixture))
		s, err := scan.Open(fs, c.dir, scan.Options{})
		must(t, err)
		r := s.Regions[0].State.Region
		must(t, s.Close())
		want := put(t, fs, c.dir, "space_placeholder_file", c.raft+"/space_placeholder_file",
			"db/LOG.old.1790000000000000", "db/000099.dbtmp", "db/999999.sst",
			"import/.temp/a.sst", "snap/gen_4_6_7.meta", "snap/rev_4_6_7_write.sst.tmp",
			fmt.Sprintf(uuid, r.ID, r.Epoch.ConfVer, r.Epoch.Version-1),
			"db/999998.sst.tikv-repair", scan.SpillDirName+"/1")
		if c.raft == "raft" {
			want = append(want, put(t, fs, c.dir, "raft/999999.sst", "raft/LOG.old.1")...)
		}
		// An import of the present epoch can continue. The last one is of a region that other
		// stores may have split off already.
		kept := put(t, fs, c.dir, "db/LOG", "notes.txt",
			fmt.Sprintf(uuid, r.ID, r.Epoch.ConfVer, r.Epoch.Version),
			fmt.Sprintf(uuid, 999, 1, 1))
		before := content(t, fs, c.dir)

		dry, err := Space(fs, []string{c.dir}, SpaceOptions{DryRun: true})
		must(t, err)
		var got []string
		for _, g := range dry.Stores[0].Groups {
			for _, f := range g.Files {
				got = append(got, f.Path)
			}
		}
		for _, p := range want {
			if !slices.Contains(got, p) {
				t.Errorf("%s: %s is not in the list (%s)", c.fixture, p, dry.Stores[0].Skipped)
			}
		}
		for _, p := range kept {
			if slices.Contains(got, p) {
				t.Errorf("%s: %s is in the list", c.fixture, p)
			}
		}
		res, err := Space(fs, []string{c.dir}, SpaceOptions{})
		must(t, err)
		if res.State != commit.StateDone || res.Bytes != dry.Bytes {
			t.Errorf("%s: %+v", c.fixture, res)
		}
		for _, p := range got {
			if there, err := fsys.Exists(fs, p); there || err != nil {
				t.Errorf("%s: %s is still there: %v", c.fixture, p, err)
			}
		}
		if after := content(t, fs, c.dir); after != before {
			t.Errorf("%s: the store has changed\nbefore %s\nafter  %s", c.fixture, before, after)
		}
		if res, err = Space(fs, []string{c.dir}, SpaceOptions{}); err != nil ||
			res.State != commit.StateUnchanged {
			t.Errorf("%s: a second time: %+v, %v", c.fixture, res, err)
		}
	}
}

// While a repair is unfinished, or the database is damaged, only files without data are listed.
func TestSpaceKeepsWhatMayBeNeeded(t *testing.T) {
	junk := []string{"space_placeholder_file", "db/999999.sst", "db/1.sst.tikv-repair"}
	for name, spoil := range map[string]func(fs fsys.FS){
		"unfinished": func(fs fsys.FS) {
			_, err := journal.Begin(fs, "/data", "reset-1", "reset", struct{}{}, nil, now)
			must(t, err)
		},
		"damaged": func(fs fsys.FS) {
			l, err := engine.Discover(fs, "/data", engine.Overrides{})
			must(t, err)
			names, err := fs.List(l.KVDir)
			must(t, err)
			slices.Sort(names)
			i := slices.IndexFunc(names, func(n string) bool {
				return strings.HasSuffix(n, ".sst")
			})
			must(t, fs.Remove(path.Join(l.KVDir, names[i])))
		},
	} {
		fs := fixtures.Disk(fixtures.Mem(t, "single-levels"))
		spoil(fs)
		want := put(t, fs, "/data", junk...)[:1]
		r, err := FindSpace(fs, "/data", diskusage.Options{})
		must(t, err)
		var got []string
		for _, g := range r.Groups {
			for _, f := range g.Files {
				got = append(got, f.Path)
			}
		}
		if !slices.Equal(got, want) || r.Skipped == "" {
			t.Errorf("%s: %q, %q", name, got, r.Skipped)
		}
	}
	if _, err := Space(fixtures.Disk(fixtures.Mem(t, "multi3-lost2", fixtures.WithPD())),
		[]string{"/pd"}, SpaceOptions{}); !errors.Is(err, errs.ErrUsage) {
		t.Errorf("PD: %v", err)
	}
}

// Old versions count only below the GC safe point.
func TestSpaceOfOldVersions(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-levels"))
	for _, safe := range []mvcc.TS{0, mvcc.MaxTS} {
		r, err := FindSpace(fs, "/data", diskusage.Options{Estimate: true, SafePoint: safe})
		must(t, err)
		if c := r.Compaction; (c.Old > 0) != (safe > 0) {
			t.Errorf("safe point %d: %+v", safe, c)
		}
	}
}
