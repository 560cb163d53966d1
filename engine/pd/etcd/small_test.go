package etcd

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// files are the contents of a member directory by path below it.
type files map[string][]byte

// small reads the directory that a killed etcd left in testdata.
func small(tb testing.TB) files {
	tb.Helper()
	f := files{}
	root := filepath.Join("testdata", "small", "member")
	must(tb, filepath.WalkDir(root, func(p string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		f[filepath.ToSlash(rel)], err = os.ReadFile(p)
		return err
	}))
	return f
}

const (
	memberDir    = "/pd/member"
	database     = "snap/db"
	firstSegment = "wal/0000000000000002-0000000000000108.wal"
)

// mem puts the files into memory.
func (f files) mem(tb testing.TB) fsys.FS {
	tb.Helper()
	fs := memfs.New(vfs.NewMem())
	must(tb, fs.MkdirAll(memberDir+"/snap", 0o755))
	for name, content := range f {
		must(tb, fs.MkdirAll(fs.PathDir(memberDir+"/"+name), 0o755))
		must(tb, fsys.WriteFileSync(fs, memberDir+"/"+name, content, ""))
	}
	return fs
}

// with is a copy in which one file has other content; nil removes it.
func (f files) with(name string, content []byte) files {
	c := maps.Clone(f)
	if content == nil {
		delete(c, name)
	} else {
		c[name] = content
	}
	return c
}

func (f files) open(tb testing.TB) *State {
	tb.Helper()
	s, err := Open(f.mem(tb), memberDir, Options{})
	must(tb, err)
	return s
}

// render writes a state in the form of backend.txt.
func render(s *State) string {
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d\n", s.Revision)
	for _, m := range s.Members {
		fmt.Fprintf(&b, "member %x %s %s\n", m.ID, m.Name, strings.Join(m.PeerURLs, " "))
	}
	for _, kv := range s.Keys {
		fmt.Fprintf(&b, "%s\t%s\t%d\t%d\t%d\t%x\n", kv.Key, kv.Value, kv.Create, kv.Mod, kv.Version,
			kv.Lease)
	}
	return b.String()
}

func want(tb testing.TB) string {
	b, err := os.ReadFile(filepath.Join("testdata", "small", "backend.txt"))
	must(tb, err)
	return string(b)
}

const (
	smallMember  = 0xcb64c3c51f4476a
	smallCluster = 11990508535831834253
)

func TestSmall(t *testing.T) {
	s := small(t).open(t)
	if got := render(s); got != want(t) {
		t.Errorf("ours\n%s\nthe log's\n%s", got, want(t))
	}
	if len(s.Damage) != 0 || s.Index != 255 || s.MemberID != smallMember ||
		s.ClusterID != smallCluster {
		t.Errorf("damage %v, index %d, member %x of %x", s.Damage, s.Index, s.MemberID, s.ClusterID)
	}
}

func TestHistory(t *testing.T) {
	s, err := Open(small(t).mem(t), memberDir, Options{History: func(key string) bool {
		return key == "/pd/1/02"
	}})
	must(t, err)
	last, _ := s.Get("/pd/1/02")
	n := len(s.History)
	if n != 2 || s.History[0].Mod >= s.History[1].Mod || s.History[1].Mod != last.Mod {
		t.Errorf("%+v, last %+v", s.History, last)
	}
}

// What a directory that lacks something, or has damage, still tells.
func TestMissingParts(t *testing.T) {
	f := small(t)
	flipped := bytes.Clone(f[firstSegment])
	flipped[30] ^= 1 // in the ids
	const sent = "snap/0000000000000100.snap.db"
	for _, c := range []struct {
		name    string
		files   files
		cluster uint64
		damage  int
		class   error
	}{
		{"no log", f.with(firstSegment, nil), 0, 0, nil},
		{"the log is damaged", f.with(firstSegment, []byte("x")), 0, 0, nil},
		{"the ids are damaged", f.with(firstSegment, flipped), 0, 0, nil},
		{"the newest segment has no records yet",
			f.with("wal/0000000000000003-0000000000000200.wal", make([]byte, 4096)), smallCluster,
			0, nil},
		{"a leader has sent a database, and ours is gone",
			f.with(sent, f[database]).with(database, nil), smallCluster, 0, nil},
		{"what a leader has sent is damaged", f.with(sent, []byte("x")), smallCluster, 1, nil},
		{"the database is damaged", f.with(database, []byte("x")), 0, 0, errs.ErrCorrupt},
		{"nothing", files{}, 0, 0, errs.ErrNotStore},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := Open(c.files.mem(t), memberDir, Options{})
			if c.class != nil {
				if !errors.Is(err, c.class) {
					t.Errorf("%v, want %v", err, c.class)
				}
				return
			}
			must(t, err)
			if render(s) != want(t) || len(s.Damage) != c.damage || s.ClusterID != c.cluster ||
				s.MemberID != smallMember { // the only one, if the log does not tell
				t.Errorf("damage %v, member %x of %x", s.Damage, s.MemberID, s.ClusterID)
			}
		})
	}
}

// A database cut at any length is refused, or tells the truth.
func TestCut(t *testing.T) {
	f := small(t)
	for n := 0; n < len(f[database]); n += 1973 {
		s, err := Open(f.with(database, f[database][:n:n]).mem(t), memberDir, Options{})
		if err == nil && render(s) != want(t) {
			t.Errorf("cut at %d: damage %v, and other content", n, s.Damage)
		}
		if err != nil && !errors.Is(err, errs.ErrCorrupt) && !errors.Is(err, errs.ErrUnsupported) {
			t.Errorf("cut at %d: %v", n, err)
		}
	}
}
