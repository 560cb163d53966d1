package check_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func checksums(t *testing.T, p *patient) *check.CheckResult {
	t.Helper()
	r, err := check.Check(context.Background(), p.base(), p.dir,
		check.CheckOptions{Checksums: true, Threads: 2})
	p.must(err)
	return r
}

// Every flipped byte of a table or blob file is a problem of its file, whoever points to it, and
// nothing else is one.
func TestChecksumsFindFlips(t *testing.T) {
	fixtures.Long(t)
	rng := fixtures.Rand(t)
	for _, fixture := range []string{"single-levels", "single-titan", "single-lz4-ranges"} {
		t.Run(fixture, func(t *testing.T) {
			p := admit(t, fixture)
			sound := checksums(t, p)
			for _, f := range sound.Problems {
				if f.Severity() > problem.Info {
					t.Errorf("in the sound store: %s: %s", f.Name(), problem.What(f))
				}
			}
			if v := sound.Verified; v == nil || v.Files != sound.Counts.Files+
				sound.Counts.BlobFiles || v.Bytes == 0 {
				t.Fatalf("%+v of %+v", v, sound.Counts)
			}
			var files []string
			p.look(func(s *scan.Store) {
				for _, name := range s.DB.Names() {
					for _, f := range s.DB.CF(name).Files() {
						files = append(files, s.DB.TablePath(f.Number))
					}
				}
				if s.Titan != nil {
					for _, f := range s.Titan.Manifest().Sorted() {
						files = append(files, s.Titan.Path(f.Number))
					}
				}
			})
			for range 60 {
				path := files[rng.IntN(len(files))]
				b := p.read(path)
				damaged, off := slices.Clone(b), rng.IntN(len(b))
				damaged[off] ^= byte(1 << rng.IntN(8))
				p.write(path, damaged)
				found := 0
				for _, f := range checksums(t, p).Problems {
					if d, ok := f.(*problem.DamagedFile); ok && d.Path == path {
						found++
					} else if f.Severity() > problem.Info {
						t.Errorf("a flip at %d of %s: %s: %s", off, path, f.Name(), problem.What(f))
					}
				}
				const footer = 53 // of a table; a part of it is padding
				if found != 1 && (found > 0 || !strings.HasSuffix(path, ".sst") ||
					off < len(b)-footer) {
					t.Errorf("a flip at %d of %s: %d findings of the file", off, path, found)
				}
				p.write(path, b)
			}
		})
	}
}

// The block size in the header of a blob file has no checksum.
func TestChecksumsFindABlockSize(t *testing.T) {
	p := admit(t, "single-titan")
	var path string
	p.look(func(s *scan.Store) { path = s.Titan.Path(s.Titan.Manifest().Sorted()[0].Number) })
	b := p.read(path)
	for bit := range 64 {
		damaged := slices.Clone(b)
		damaged[12+bit/8] ^= 1 << (bit % 8)
		p.write(path, damaged)
		if r := checksums(t, p); r.Worst() < problem.Error {
			t.Errorf("bit %d: nothing was found", bit)
		}
	}
}

// A damaged block of raft-engine's entries is found without regions.
func TestChecksumsOfRaftEntries(t *testing.T) {
	i := slices.IndexFunc(damages, func(d damage) bool {
		return d.name == "an entries block of the raft log is damaged"
	})
	p := admit(t, damages[i].fixture)
	damages[i].hurt(p)
	names := map[string]int{}
	for _, f := range checksums(t, p).Problems {
		names[f.Name()]++
	}
	if names["raft-log-damage"] == 0 {
		t.Errorf("found %v", names)
	}
}

func TestChecksumsInterrupted(t *testing.T) {
	p := admit(t, "single-levels")
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	r, err := check.Check(ctx, p.base(), p.dir, check.CheckOptions{Checksums: true})
	if !errors.Is(err, errs.ErrInterrupted) {
		t.Fatalf("%v, %v", r, err)
	}
	m := new(scan.Meter)
	if _, err := check.Check(context.Background(), p.base(), p.dir,
		check.CheckOptions{Checksums: true, Meter: m}); err != nil {
		t.Fatal(err)
	}
	if d, n := m.Done.Load(), m.Total.Load(); d == 0 || d > n || d < n*9/10 {
		t.Errorf("the meter ends with %d of %d bytes", d, n)
	}
}
