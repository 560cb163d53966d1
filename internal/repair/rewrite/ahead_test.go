package rewrite

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	stagedDir  = "/staged"
	stagedLike = ".like"
)

// dirSink keeps new files in a directory, with the name of the file that each is like.
type dirSink struct{ fs fsys.FS }

func (s dirSink) Staged(final string) string {
	return s.fs.PathJoin(stagedDir, s.fs.PathBase(final))
}

func (s dirSink) Create(final string) (vfs.File, error) {
	return s.fs.Create(s.Staged(final), fsys.DiskWriteCategory)
}

func (s dirSink) Add(final, like string) error {
	return fsys.WriteFileSync(s.fs, s.Staged(final)+stagedLike, []byte(like), "")
}

func (s dirSink) Link(string, string, string) (bool, error) {
	return false, errors.ErrUnsupported
}

// rewound is everything that comes of a rewind: the effect, the draft and the new files.
type rewound struct {
	Effect map[string]any
	Draft  Draft
	Files  map[string]string
	// ahead counts the tables that were written ahead, empty those of which nothing was left
	ahead, empty int
}

// rewind leaves out the tables of which every record stays if settled is set.
func rewind(t *testing.T, s *scan.Store, o Options, settled bool) (*rewound, error) {
	t.Helper()
	fs := s.FS
	if err := errors.Join(fs.RemoveAll("/spill"), fs.RemoveAll(stagedDir),
		fs.MkdirAll(stagedDir, 0o755)); err != nil {
		t.Fatal(err)
	}
	w, err := New(t.Context(), s, o)
	if err != nil {
		return nil, err
	}
	w.spill = rocks.Spill{Dir: "/spill", Limit: o.Memory >> 10}
	if settled {
		w.settled = unchanged(t, w)
	}
	e, err := w.logicalPass(t.Context())
	if err != nil {
		return nil, err
	}
	out := &rewound{Effect: told(t, e)}
	if w.ahead != nil {
		out.ahead = len(w.ahead.done)
		for _, now := range w.ahead.done {
			if now == nil {
				out.empty++
			}
		}
	}
	d, err := w.Write(t.Context(), dirSink{fs}, e, nil)
	if err != nil {
		return nil, err
	}
	d.Verifying = 0
	out.Draft, out.Files = *d, fixtures.Tree(t, fs, stagedDir, "")
	return out, nil
}

// same wants the results of two rewinds to be equal, byte for byte.
func same(t *testing.T, what string, got, want *rewound) {
	t.Helper()
	if d := gocmp.Diff(want, got, cmpopts.IgnoreUnexported(rewound{}),
		gocmp.AllowUnexported(Draft{})); d != "" {
		t.Fatalf("%s (-want +got):\n%.3000s", what, d)
	}
}

// A table that is written during the logical pass is the same as one that is written after it. The
// stores are those of TestLogicalPassShortcuts.
func TestAheadWritesTheSame(t *testing.T) {
	rng := rand.New(rand.NewPCG(21, 0))
	fs := fixtures.Disk(fixtures.Mem(t, "single-clean-stop"))
	ahead, later, empty, fenced := 0, 0, 0, 0
	for i := range fixtures.Sample(30, 300) {
		o := newOddStore(rng)
		if i < 3 {
			o = everyRow(rng, i == 1)
		}
		o.lowest = 12 * (i % 2)
		if i == 2 { // the first rows are all newer than T
			o.lowest = 12
			o.ops = slices.DeleteFunc(o.ops, func(op oddOp) bool {
				return mvcc.KeyTS(op.User) <= oddT &&
					bytes.Compare(op.User, mvcc.LockKey([]byte("0600"))) < 0
			})
			for i := range o.ops {
				o.ops[i].Seq = uint64(i + 1)
			}
		}
		o.write(t, fs, "/data")
		s := openStore(t, fs, "/data")
		for _, threads := range []int{1, 3} {
			ro := Options{
				T:       oddT,
				Threads: threads,
				Memory:  1 << 30,
				Now:     time.Unix(1_800_000_000, 0),
			}
			want, wantErr := rewind(t, s, ro, threads > 1)
			ro.Ahead = true
			got, err := rewind(t, s, ro, threads > 1)
			if (err == nil) != (wantErr == nil) {
				t.Fatalf("store %d (%s): %v, want %v", i, o.text, err, wantErr)
			}
			if err != nil {
				continue
			}
			same(t, o.text, got, want)
			ahead, later = ahead+got.ahead, later+got.Draft.Rewritten+got.Draft.Dropped-got.ahead
			empty += got.empty
			if got.ahead > 0 {
				fenced += len(got.Effect["gcFenced"].([]uint64))
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d tables ahead, %d later, %d empty, %d with a gc_fence", ahead, later, empty, fenced)
	if ahead == 0 || later == 0 || empty == 0 || fenced == 0 {
		t.Error("a case is missing")
	}
}

// Whatever fails while tables are written ahead, the result is the same: the physical pass writes
// them.
func TestAheadNeverFails(t *testing.T) {
	var fail func(op errorfs.Op) error
	fs := fixtures.Disk(errorfs.Wrap(fixtures.Mem(t, "single-clean-stop"),
		errorfs.InjectorFunc(func(op errorfs.Op) error {
			if fail == nil || !strings.HasPrefix(op.Path, "/spill") {
				return nil
			}
			return fail(op)
		})))
	o := everyRow(rand.New(rand.NewPCG(1, 0)), false)
	o.lowest = 12
	o.write(t, fs, "/data")
	s := openStore(t, fs, "/data")
	defer s.Close()
	ro := Options{T: oddT, Threads: 1, Memory: 1 << 30}
	want, err := rewind(t, s, ro, false)
	if err != nil {
		t.Fatal(err)
	}
	ro.Ahead = true
	if got, err := rewind(t, s, ro, false); err != nil || got.ahead < 2 {
		t.Fatal(got.ahead, err)
	}
	points := 0
	for k, more := 1+fixtures.Offset(13), true; more; k += fixtures.Sample(13, 1) {
		points++
		for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
			for _, stuck := range []bool{false, true} {
				var count atomic.Int64
				fail = func(op errorfs.Op) error {
					if op.Kind == errorfs.OpRemoveAll {
						return nil // of this test
					}
					if n := int(count.Add(1)); n == k || stuck && n > k {
						return cause
					}
					return nil
				}
				got, err := rewind(t, s, ro, false)
				fail = nil
				if err != nil {
					t.Fatalf("operation %d: %v", k, err)
				}
				same(t, cause.Error(), got, want)
				more = int(count.Load()) >= k
			}
		}
	}
	t.Logf("%d operations failed in four ways", points)
}

// reads counts the bytes that are read of each file.
type reads struct {
	fsys.FS
	mu    sync.Mutex
	bytes map[string]int
}

type countedFile struct {
	vfs.File
	name string
	in   *reads
}

func (r *reads) Unwrap() vfs.FS { return r.FS }

func (r *reads) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := r.FS.Open(name, o...)
	return &countedFile{f, name, r}, err
}

func (f *countedFile) ReadAt(b []byte, off int64) (int, error) {
	f.in.mu.Lock()
	f.in.bytes[f.name] += len(b)
	f.in.mu.Unlock()
	return f.File.ReadAt(b, off)
}

// A rewind that nobody has to confirm reads each changed table once, and each new one once.
func TestAheadReadsOnce(t *testing.T) {
	fs := &reads{FS: fixtures.Disk(fixtures.Mem(t, "single-clean-stop")),
		bytes: map[string]int{}}
	o := &oddStore{rng: rand.New(rand.NewPCG(1, 0)), lowest: 8}
	for i := range 16_000 {
		w := mvcc.Write{Type: 'P', StartTS: oddT - 2, HasShortValue: true,
			ShortValue: bytes.Repeat([]byte{byte(i)}, 250)}
		key := mvcc.DataKey(fmt.Appendf(nil, "%05d", i), oddT-1+mvcc.TS(i%3))
		o.ops = append(o.ops, oddOp{ikey.Key{User: key, Seq: uint64(i + 1), Kind: ikey.KindPut},
			w.Append(nil)})
	}
	o.write(t, fs, "/data")
	for _, ahead := range []bool{false, true} {
		s := openStore(t, fs, "/data")
		fs.bytes = map[string]int{}
		got, err := rewind(t, s, Options{T: oddT, Threads: 2, Memory: 1 << 30, Ahead: ahead},
			false)
		if err != nil {
			t.Fatal(err)
		}
		const around = 64 << 10 // index, filter and properties
		for _, d := range got.Draft.Change.Delete {
			n := fs.bytes[s.DB.TablePath(d.Number)]
			if once := n < int(d.Size)+around; once != ahead || n > 2*int(d.Size)+around {
				t.Errorf("ahead %v: %d bytes of a table of %d are read", ahead, n, d.Size)
			}
		}
		for _, a := range got.Draft.Change.Add {
			name := manifest.TableName(a.Meta.Number)
			n := fs.bytes[dirSink{fs}.Staged(name)] + fs.bytes["/spill/"+name]
			if n < int(a.Meta.Size) || n > int(a.Meta.Size)+around {
				t.Errorf("ahead %v: %d bytes of a new table of %d are read", ahead, n, a.Meta.Size)
			}
		}
		if got.Draft.Rewritten < 8 {
			t.Errorf("%d tables", got.Draft.Rewritten)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A table with nothing but versions newer than T is read once, also if somebody confirms the
// rewind. One record that stays keeps the table.
func TestDeletedTableIsReadOnce(t *testing.T) {
	for _, stays := range []bool{false, true} {
		fs := &reads{FS: fixtures.Disk(fixtures.Mem(t, "single-clean-stop")),
			bytes: map[string]int{}}
		o := &oddStore{rng: rand.New(rand.NewPCG(1, 0)), lowest: 1}
		for i := range 2000 {
			w := mvcc.Write{Type: 'P', StartTS: oddT - 2, HasShortValue: true,
				ShortValue: make([]byte, 250)}
			key := mvcc.DataKey(fmt.Appendf(nil, "%05d", i), oddT+1)
			if stays && i == 0 {
				key[0] = 'y' // outside the logical pass
			}
			o.ops = append(o.ops, oddOp{ikey.Key{User: key, Seq: uint64(i + 1), Kind: ikey.KindPut},
				w.Append(nil)})
		}
		o.write(t, fs, "/data")
		s := openStore(t, fs, "/data")
		w, err := New(t.Context(), s, Options{T: oddT, Threads: 1})
		if err != nil {
			t.Fatal(err)
		}
		e, err := w.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if est, err := w.Estimate(t.Context(), e); err != nil || !stays && est.Rewritten > 0 {
			t.Errorf("the estimate has work for deleted tables: %+v, %v", est, err)
		}
		fs.bytes = map[string]int{}
		got, err := w.Write(t.Context(), CountingSink{}, e, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got.Dropped+got.Rewritten == 0 || stays != (got.Rewritten == 1) {
			t.Errorf("a record stays: %v; %+v", stays, got)
		}
		for _, d := range got.Change.Delete {
			if n := fs.bytes[s.DB.TablePath(d.Number)]; !stays && n > 0 {
				t.Errorf("%d bytes of a table of %d are read again", n, d.Size)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// The new tables do not depend on the threads, although these decide which new records go through
// the spill directory.
func TestThreadsWriteTheSame(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-clean-stop"))
	o := everyRow(rand.New(rand.NewPCG(1, 0)), false)
	o.lowest = 12
	o.write(t, fs, "/data")
	s := openStore(t, fs, "/data")
	defer s.Close()
	for memory := int64(1 << 30); memory >= 1<<20; memory /= 4 {
		var want *rewound
		for _, threads := range []int{1, 2, 32} {
			got, err := rewind(t, s, Options{T: oddT, Threads: threads, Memory: memory,
				Ahead: threads > 1}, true)
			if err != nil {
				t.Fatal(err)
			}
			if want == nil {
				want = got
			}
			same(t, fmt.Sprintf("%d threads, %d MiB", threads, memory>>20), got, want)
		}
	}
}

// Each table of the lowest level is read once, even if it is in several shards.
func TestAheadTakesTablesOfSeveralShards(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-clean-stop"))
	o := everyRow(rand.New(rand.NewPCG(1, 0)), false)
	o.lowest = 12
	o.write(t, fs, "/data")
	s := openStore(t, fs, "/data")
	defer s.Close()
	got, err := rewind(t, s, Options{T: oddT, Threads: 32, Memory: 1 << 30, Ahead: true}, false)
	if err != nil || got.ahead != got.Draft.Rewritten {
		t.Fatalf("%d of %d tables were written ahead: %v", got.ahead, got.Draft.Rewritten, err)
	}
}
