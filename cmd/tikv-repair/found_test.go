package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func (o *operator) read(file string) []byte {
	o.t.Helper()
	b, err := fsys.ReadFile(memfs.New(o.mem), file, fsys.LargeFile)
	o.must(err)
	return b
}

func (o *operator) write(file string, content []byte) {
	o.t.Helper()
	o.must(o.mem.MkdirAll(path.Dir(file), 0o755))
	o.must(fsys.WriteFileSync(memfs.New(o.mem), file, content, ""))
}

func (o *operator) move(file, to string) {
	o.t.Helper()
	o.write(to, o.read(file))
	o.must(o.mem.Remove(file))
}

// rotate does to a file what logrotate does with copytruncate and compress.
func (o *operator) rotate(file string) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write(o.read(file))
	o.must(err)
	o.must(z.Close())
	o.write(file+".1.gz", b.Bytes())
	o.write(file, nil)
}

// each calls fn for the files of a directory with an ending.
func (o *operator) each(dir, ending string, fn func(i int, file string)) {
	for i, file := range storeFiles(o.t, o.mem, dir) {
		if strings.HasSuffix(file, ending) {
			fn(i, file)
		}
	}
}

func (o *operator) says(text string, parts ...string) {
	o.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			o.t.Fatalf("no %q in:\n%s", part, text)
		}
	}
}

// writeManifest gives the store a new MANIFEST with the version st, and then the changes.
func (o *operator) writeManifest(number uint64, st *manifest.State, changes ...*manifest.Edit) {
	records := [][]byte{}
	for _, cf := range st.CFs {
		head := &manifest.Edit{CF: cf.ID, Comparator: new(manifest.Comparator)}
		if cf.ID != 0 {
			head.AddCF = &cf.Name
		}
		e := &manifest.Edit{CF: cf.ID, LogNumber: &cf.LogNumber, LastSequence: &st.LastSeq,
			MinLogNumberToKeep: &st.MinLogToKeep}
		for level, files := range cf.Levels {
			for _, f := range files {
				e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: level, File: f})
			}
		}
		records = append(records, head.Encode(), e.Encode())
	}
	for _, e := range changes {
		e.NextFileNumber, e.LastSequence = new(max(st.NextFile, number+1)), &st.LastSeq
		records = append(records, e.Encode())
	}
	name := manifest.ManifestName(number)
	o.must(manifest.Write(memfs.New(o.mem), "/data/db/"+name, records, "/data/db/CURRENT"))
	o.write("/data/db/CURRENT", []byte(name+"\n"))
}

func (o *operator) version() *manifest.State {
	st, err := manifest.Load(memfs.New(o.mem), "/data/db")
	o.must(err)
	return st
}

// rewind rewinds v857-levels.
func (o *operator) rewind() {
	o.expect(0, "reset", "--to-ts", "471206504004845581", "--safe-point", "1", "--yes", "/data")
}

// halfRepair leaves a store as ldb repair does if it fails: the MANIFEST and the logs are in lost/,
// and a new MANIFEST has no log numbers and lacks the SSTs of some column families.
func (o *operator) halfRepair() {
	st := o.version()
	o.move(st.Path, "/data/db/lost/"+path.Base(st.Path))
	o.each("/data", ".log", func(_ int, file string) {
		o.move(file, "/data/db/lost/"+path.Base(file))
	})
	for _, cf := range st.CFs {
		cf.LogNumber, st.MinLogToKeep = 0, 0
		if cf.Name != "lock" {
			clear(cf.Levels[:])
		}
	}
	o.write("/data/db/IDENTITY", []byte("00000000-0000-4000-8000-000000000000"))
	o.writeManifest(3, st, &manifest.Edit{})
}

// unsafeRemove does what ldb unsafe_remove_sst_file does.
func (o *operator) unsafeRemove(number uint64) {
	st := o.version()
	cf, level, _, _ := st.File(number)
	o.writeManifest(st.NextFile+1, st, &manifest.Edit{CF: cf.ID,
		DeletedFiles: []manifest.DeletedFile{{Level: level, Number: number}}})
}

// Whoever has moved the files, check names them, mend takes them back, and undo works without them.
func TestFoundFiles(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	aside := func(dir string, endings ...string) func(o *operator) {
		return func(o *operator) {
			for j, ending := range endings {
				o.each("/data", ending, func(i int, file string) {
					o.move(file, fmt.Sprintf("%s/#%d", dir, 9000-100*j-i))
				})
			}
		}
	}
	cases := []struct {
		name, fixture string
		hurt          func(o *operator)
		flags         []string
	}{
		{"ldb repair", "v857-levels", (*operator).halfRepair, nil},
		{"logrotate", "v65-levels", func(o *operator) {
			o.each("/data", ".log", func(_ int, file string) { o.rotate(file) })
		}, nil},
		{"another folder", "single-titan", func(o *operator) {
			o.each("/data", ".blob", func(i int, file string) {
				o.write(fmt.Sprint("/aside/deep/", i), o.read(file))
				o.write(file, nil)
			})
		}, []string{"--look-in", "/aside"}},
		{"ldb repair of an older release", "v65-levels", (*operator).halfRepair, nil},
		{"all logs", "v65-levels", aside("/data/lost+found", ".log", ".raftlog"), nil},
		{"top of the file system", "v857-levels", aside("/lost+found", ".sst", ".log"), nil},
		{"encrypted", "v857-encrypted", aside("/data/lost+found", "24.sst", "28.log", "5.raftlog",
			"MANIFEST-000029"), nil},
		{"flipped bit", "v857-levels", func(o *operator) {
			b := o.read("/data/db/000213.sst")
			o.write("/aside/copy", b)
			b[100] ^= 1
			o.write("/data/db/000213.sst", b)
		}, []string{"--look-in", "/aside"}},
	}
	for _, c := range fixtures.Some(3, cases) {
		t.Run(c.name, func(t *testing.T) {
			want := newOperator(t, c.fixture).served()
			o := newOperator(t, c.fixture)
			c.hurt(o)
			before := o.tree()
			said := o.expect(1, append([]string{"check", "/data"}, c.flags...)...)
			carried := slices.Concat(c.flags, o.flags, []string{"--threads 2 /data\n"})
			o.says(said, "error found-file", "  tikv-repair mend "+strings.Join(carried, " "))
			for _, command := range []string{"recover", "mend"} {
				said = o.expect(0, append([]string{command, "--yes", "/data"}, c.flags...)...)
				if namedLoss.MatchString(said) {
					t.Errorf("%s names a loss:\n%s", command, said)
				}
				if command == "recover" {
					o.expect(0, "check", "/data")
					o.expect(0, "clean", "--space", "--yes", "/data")
					o.must(o.mem.MkdirAll("/aside", 0o755))
					o.must(o.mem.Rename("/aside", "/unmounted"))
					o.expect(0, "undo", "--yes", "/data")
					o.must(o.mem.Rename("/unmounted", "/aside"))
					fixtures.SameTree(t, "after undo", o.tree(), before)
				}
			}
			// The files are still where they were, but they are of an earlier time now.
			o.expect(0, append([]string{"check", "/data"}, c.flags...)...)
			if !maps.Equal(o.served(), want) {
				t.Errorf("the rows differ:\n%s", said)
			}
		})
	}
}

// A mend that takes files back fails at some file operation. Then the same command finishes it, or
// undo restores the store.
func TestFoundFilesInterrupted(t *testing.T) {
	t.Parallel()
	want := newOperator(t, "v65-levels").served()
	mend := func(from int64) (o *operator, before map[string]string, operations int64) {
		o = newOperator(t, "v65-levels")
		o.rotate("/data/db/000030.sst")
		o.move("/data/db/000031.log", "/data/lost+found/#1")
		o.move("/data/db/MANIFEST-000004", "/data/lost+found/#2")
		o.move("/data/raft-engine/0000000000000005.raftlog", "/data/lost+found/#3")
		var count atomic.Int64
		before, o.disk = o.tree(), fixtures.FailFrom(o.mem, from, &count)
		o.run("mend", "--yes", "/data")
		o.disk = nil
		return o, before, count.Load()
	}
	_, _, all := mend(math.MaxInt64)
	const steps = 40
	for i := range fixtures.Every(19, int64(0), steps-1) {
		o, before, _ := mend(all - 1 - (i+1)*all/2/steps)
		if _, err := o.mem.Stat("/data/panic_mark_file"); i%2 == 0 || err != nil {
			o.expect(0, "mend", "--yes", "/data")
			o.expect(0, "check", "/data")
			if !maps.Equal(o.served(), want) {
				t.Fatalf("step %d: the rows differ", i)
			}
			continue
		}
		o.expect(0, "undo", "--yes", "/data")
		fixtures.SameTree(t, "after undo", o.tree(), before)
	}
}

// Files of another replica, and of the same store at an earlier time, do not pass for missing ones.
func TestForeignFilesAreNotTaken(t *testing.T) {
	t.Parallel()
	refuses := func(o *operator, dir string, flags ...string) {
		t.Helper()
		if said := o.expect(1, append([]string{"check", dir}, flags...)...); strings.Contains(said,
			"found-file") {
			t.Errorf("a wrong file is taken:\n%s", said)
		}
	}
	const fixture = "v857-power3"
	files := storeFiles(t, fixtures.Mem(t, fixture), "/store0")
	for i, file := range files {
		if !holdsData(file) || !fixtures.Takes(i, 5) {
			continue
		}
		o := newOperator(t, fixture)
		o.must(o.mem.Remove(file))
		for _, other := range []string{"/store1", "/store2"} {
			o.each(other, "", func(i int, f string) {
				o.write(fmt.Sprintf("/store0/lost+found/#%s%d", other[6:], i), o.read(f))
			})
		}
		refuses(o, "/store0", "--look-in", "/store1")
	}

	// The newest raft log file has no neighbour that shows its end.
	o := newOperator(t, "v857-levels")
	o.move("/data/raft-engine/0000000000000001.raftlog", "/old/log")
	o.says(o.expect(1, "check", "--look-in", "/old", "/data"), "found-file", "may be an older copy")

	o = newOperator(t, "v857-levels")
	o.each("/data", "", func(i int, f string) { o.write(fmt.Sprint("/old/", i), o.read(f)) })
	o.rewind()
	o.must(o.mem.Remove(o.version().Path))
	refuses(o, "/data", "--look-in", "/old")
}

// clean --space keeps an SST that has the only copy of rows, and mend takes them back.
func TestUnlistedSST(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := newOperator(t, "v857-levels").served()
	forgotten := func(o *operator, number uint64) { // no MANIFEST has ever named it
		old := o.version().Path
		o.unsafeRemove(number)
		st := o.version()
		o.writeManifest(st.NextFile+1, st, &manifest.Edit{LogNumber: &st.CFs[0].LogNumber})
		o.must(o.mem.Remove(st.Path))
		o.must(o.mem.Remove(old))
	}
	cases := []struct {
		number uint64
		hurt   func(*operator, uint64)
		says   string
	}{
		{213, (*operator).unsafeRemove, "in table 83"},
		{213, forgotten, "in table 83"},
		{195, (*operator).unsafeRemove, "column family raft"},
		{203, (*operator).unsafeRemove, "column family default"},
		{203, forgotten, "column family default"},
		{217, (*operator).unsafeRemove, "column family lock"},
	}
	for _, c := range fixtures.Some(2, cases) {
		o := newOperator(t, "v857-levels")
		c.hurt(o, c.number)
		file := "/data/db/" + manifest.TableName(c.number)
		o.says(o.expect(0, "clean", "--space", "--yes", "/data"), "error unlisted-sst, "+file,
			c.says)
		o.says(o.expect(1, "check", "/data"), "error unlisted-sst, "+file, c.says)
		before := o.tree()
		o.expect(0, "mend", "--yes", "/data")
		o.expect(0, "undo", "--yes", "/data")
		fixtures.SameTree(t, "after undo", o.tree(), before)
		o.expect(0, "discard", "--yes", "/data") // by the clock of the test, the id is the same
		if !o.obey() || !maps.Equal(o.served(), want) {
			t.Errorf("%s: the rows differ:\n%s", file, o.said)
		}
	}
}

// The outputs of an unfinished compaction are no problem, not even after a rewind. Neither are
// versions that GC has deleted.
func TestLeftoversOfCompactions(t *testing.T) {
	t.Parallel()
	for _, rewind := range []bool{false, true} {
		o := newOperator(t, "v857-levels")
		for f := range o.version().Files() {
			o.write("/data/db/"+manifest.TableName(f.Number+1000),
				o.read("/data/db/"+manifest.TableName(f.Number)))
		}
		o.writeOlderVersions("/data/db/000213.sst", "/data/db/002000.sst")
		if rewind {
			o.rewind()
		}
		o.expect(0, "check", "/data")
		said := o.expect(0, "clean", "--space", "--yes", "/data")
		if strings.Contains(said, "kept") || !strings.Contains(said, "(19 files)") {
			t.Errorf("rewind %t:\n%s", rewind, said)
		}
	}
}

// writeOlderVersions writes an SST that has the write records of another one, at an earlier time.
func (o *operator) writeOlderVersions(from, to string) {
	fs := memfs.New(o.mem)
	r, err := sst.Open(fs, from, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
	o.must(err)
	defer r.Close()
	f, err := fs.Create(to, fsys.DiskWriteCategory)
	o.must(err)
	w, it := sst.NewWriter(f, sst.OptionsLike(r)), r.NewIter()
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		k := it.Key().Clone()
		k.User[len(k.User)-8]++ // timestamps are stored inverted
		o.must(w.Add(k, it.Value()))
	}
	_, err = w.Finish()
	o.must(fsys.Finish(f, err))
}
