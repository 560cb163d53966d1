package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// operator is somebody at the command line of a machine in memory.
type operator struct {
	t     *testing.T
	mem   *vfs.MemFS
	name  string   // of the fixture
	disk  fsys.FS  // nil: mem
	flags []string // for every command
	said  string   // by the commands that have changed the store
}

func newOperator(t *testing.T, fixture string) *operator {
	o := &operator{t: t, name: fixture, mem: fixtures.Mem(t, fixture)}
	o.must(o.mem.MkdirAll("/tmp", 0o755))
	if fixtures.IsEncrypted(fixture) {
		o.flags = []string{"--master-key-file", "/master.key"}
	}
	return o
}

func (o *operator) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) run(args ...string) (status int, stdout, stderr string) {
	var out, errs bytes.Buffer
	args = slices.Concat(args, o.flags, []string{"--progress", "none", "--threads", "2"})
	env := memEnv(o.mem, &out, &errs)
	if o.disk != nil {
		env.FS = o.disk
	}
	status = newApp(env).Run(context.Background(), args)
	return status, out.String(), errs.String()
}

// expect runs a command that must end with a status, and returns all that it prints.
func (o *operator) expect(status int, args ...string) string {
	o.t.Helper()
	got, out, errs := o.run(args...)
	if got != status {
		o.t.Fatalf("%s: exit status %d, want %d\n%s%s", args, got, status, out, errs)
	}
	return out + errs
}

// dump returns the rows of a store by key, and the exit status.
func (o *operator) dump(dir string) (map[string]string, int) {
	history := fixtures.History(o.t, o.name)
	status, out, _ := o.run("dump", "--at", fmt.Sprint(history[len(history)-1].CommitTS), dir)
	rows := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(line, "\t")
		rows[key] = value
	}
	return rows, status
}

// served returns the rows that TiKV would serve: it applies the raft logs first.
func (o *operator) served() map[string]string {
	o.t.Helper()
	o.expect(0, "apply-tail", "--yes", "/data")
	rows, status := o.dump("/data")
	if status != 0 {
		o.t.Fatalf("dump of the repaired store: exit status %d\n%s", status, o.said)
	}
	return rows
}

// obey does what check says until it finds no errors. It returns false if the tool asks for
// something that only people can know: the id of the store, or PD's directory.
func (o *operator) obey() bool {
	o.t.Helper()
	for range 4 {
		status, out, errs := o.run("check", "/data")
		if status == 0 {
			return true
		}
		args := []string{"mend", "/data"}
		if advice := adviceLine.FindStringSubmatch(out); advice != nil {
			args = strings.Fields(advice[1])[1:]
		} else if strings.Contains(out, "mend --raft-lost") {
			args = append(args, "--raft-lost")
		} else if !strings.Contains(out, "the store has no identity") {
			o.t.Fatalf("no advice:\n%s%s", out, errs)
		}
		status, out, errs = o.run(append(args, "--yes")...)
		o.said += out + errs
		if status != 0 && asks.MatchString(out+errs) {
			return false
		} else if status != 0 {
			o.t.Fatalf("%s: exit status %d\n%s%s", args, status, out, errs)
		}
	}
	o.t.Fatalf("the advice leads in a circle:\n%s", o.said)
	return false
}

var (
	asks       = regexp.MustCompile(`--cluster-id|with --pd|the store has no identity`)
	namedRange = regexp.MustCompile(`rows from (?:table (\d+)|other).* to table (\d+)`)
	namedLoss  = regexp.MustCompile(`(?m)^ +(?:certain|possible) .*`)
)

// unnamed returns the rows that differ, and whose table no preview has named as a loss.
func (o *operator) unnamed(got, want map[string]string) (keys []string) {
	named := strings.Join(namedLoss.FindAllString(o.said, -1), "\n") + "\n"
	isNamed := func(user []byte) bool {
		id := mvcc.DescribeUserKey(user).TableID
		for _, m := range namedRange.FindAllStringSubmatch(named, -1) {
			first, _ := strconv.ParseInt(m[1], 10, 64)
			if last, _ := strconv.ParseInt(m[2], 10, 64); first <= id && id <= last {
				return true
			}
		}
		name := fmt.Sprintf("table %d", id)
		if user[0] == 'm' {
			name = "TiDB's schema"
		}
		return strings.Contains(named, name+",") || strings.Contains(named, name+":") ||
			strings.Contains(named, name+" (")
	}
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if user, _ := hex.DecodeString(key); got[key] != want[key] && !isNamed(user) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (o *operator) tree() map[string]string {
	return fixtures.Tree(o.t, o.mem, "/data", "tikv-repair")
}

// Each file of a store is deleted, emptied, or moved to lost+found under a number, and somebody
// follows the advice to its end. A file in lost+found costs no row. Otherwise each row that is
// missing or old was named before, and dump does not hide the loss.
func TestEachFile(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	hurts := map[string]func(o *operator, file string){
		"deleted": func(o *operator, file string) { o.must(o.mem.Remove(file)) },
		"emptied": func(o *operator, file string) { o.write(file, nil) },
		"aside":   func(o *operator, file string) { o.move(file, "/data/lost+found/#131077") },
	}
	n := 0
	for _, name := range []string{"v65-levels", "v857-levels", "single-titan", "single-raftdb"} {
		sound := newOperator(t, name)
		files := storeFiles(t, sound.mem, "/data")
		stored, _ := sound.dump("/data")
		want := sound.served()
		for _, file := range files {
			for _, how := range slices.Sorted(maps.Keys(hurts)) {
				if n++; !fixtures.Takes(n, 13) {
					continue
				}
				t.Run(name+strings.TrimPrefix(file, "/data")+" "+how, func(t *testing.T) {
					o := newOperator(t, name)
					hurts[how](o, file)
					o.costs(how == "aside" && holdsData(file), stored, want)
				})
			}
		}
	}
}

// The same damage, with a flipped byte as one more kind: if recover says that it is done, check
// accepts the store. With a rewind, too.
func TestRecoverEachFile(t *testing.T) {
	t.Parallel()
	hurts := []func(o *operator, file string){
		func(o *operator, file string) { o.must(o.mem.Remove(file)) },
		func(o *operator, file string) { o.write(file, nil) },
		func(o *operator, file string) {
			data, err := fsys.ReadFile(memfs.New(o.mem), file, fsys.LargeFile)
			o.must(err)
			if len(data) > 0 {
				data[len(data)/3] ^= 0x10
				o.write(file, data)
			}
		},
	}
	const every = 19
	n, done := 0, 0
	for _, name := range []string{"v65-levels", "v857-levels", "single-titan", "single-raftdb"} {
		rewind := []string{"--safe-point", "1", "--to-ts", fmt.Sprint(fixtures.Facts(t, name).T2)}
		for _, file := range storeFiles(t, fixtures.Mem(t, name), "/data") {
			for how, hurt := range hurts {
				for _, more := range [][]string{nil, rewind} {
					if n++; n%every != 0 || !fixtures.Takes(n/every, 8) {
						continue
					}
					o := newOperator(t, name)
					hurt(o, file)
					if !o.recovers(more...) {
						continue
					}
					done++
					if status, out, _ := o.run("check", "/data"); status != 0 {
						t.Errorf("%s%s, damage %d, %s:\n%s\n%s", name, file, how, more, o.said, out)
					}
				}
			}
		}
	}
	if done < n/every/2 && !fixtures.Sampled() {
		t.Errorf("recover has ended well in only %d of %d cases", done, n/every)
	}
}

var offeredForce = regexp.MustCompile(`--force=[a-z,-]+`)

// recovers runs recover, accepts the problems that it names, and tells whether it ends well.
func (o *operator) recovers(flags ...string) bool {
	for range 5 {
		status, out, errs := o.run(append([]string{"recover", "--yes", "/data"}, flags...)...)
		o.said = out + errs
		force := offeredForce.FindAllString(errs, -1)
		if status == 0 || len(force) == 0 {
			return status == 0
		}
		flags = slices.Concat(flags, force)
	}
	return false
}

// The oldest log of this store has the only records of its regions, and no row.
func TestOldestLogDeleted(t *testing.T) {
	t.Parallel()
	o := newOperator(t, "v65-levels")
	want, _ := o.dump("/data")
	o.must(o.mem.Remove("/data/db/000005.log"))
	o.says(o.expect(1, "check", "/data"), "error wal-damage, /data/db/000005.log")
	o.says(o.expect(1, "mend", "--yes", "/data"), "tikv-repair recover /data")
	o.expect(0, "recover", "--yes", "--force=empty-region,wal-damage", "/data")
	o.expect(0, "check", "/data")
	if got, _ := o.dump("/data"); !maps.Equal(got, want) || len(want) != 938 {
		t.Errorf("%d rows, want the same %d", len(got), len(want))
	}
}

// RocksDB's own files do not show the loss of a log if the MANIFEST is lost too, nor that of the
// oldest log on RocksDB 6.4. The rows, the apply states and the raft logs do.
func TestLogDeletedWithoutWitness(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	blind := map[string]func(*operator){
		"no MANIFEST": func(o *operator) { o.must(o.mem.Remove(o.version().Path)) },
		"RocksDB 6.4": func(o *operator) { // it records only the log numbers of flushes
			st := o.version()
			st.MinLogToKeep, st.CFs[0].LogNumber = 0, max(st.CFs[0].LogNumber, 1)
			o.writeManifest(st.NextFile+1, st, &manifest.Edit{})
		},
	}
	n := 0
	for _, name := range []string{"v65-levels", "v857-levels", "single-levels"} {
		sound := newOperator(t, name)
		stored, _ := sound.dump("/data")
		want := sound.served()
		logs := slices.DeleteFunc(storeFiles(t, fixtures.Mem(t, name), "/data"),
			func(file string) bool { return !strings.HasSuffix(file, ".log") })
		for i, file := range append([]string{""}, logs...) {
			for _, how := range slices.Sorted(maps.Keys(blind)) {
				if n++; !fixtures.Takes(n, 11) || how == "RocksDB 6.4" && i > 1 {
					continue
				}
				t.Run(name+" "+path.Base(file)+" "+how, func(t *testing.T) {
					o := newOperator(t, name)
					blind[how](o)
					if file != "" {
						o.must(o.mem.Remove(file))
					} else if _, out, _ := o.run("check", "/data"); strings.Contains(out, "wal-") {
						t.Errorf("no log is missing:\n%s", out)
					}
					o.costs(false, stored, want)
				})
			}
		}
	}
}

// Only the raft logs show that the newest log was emptied. If they have all its writes, a power
// failure looks the same.
func TestNewestLogEmptied(t *testing.T) {
	t.Parallel()
	o := newOperator(t, "v65-levels")
	at := fmt.Sprint(fixtures.Facts(t, "v65-levels").T2)
	want, _ := o.dump("/data")
	o.write("/data/db/000034.log", nil)
	if got, status := o.dump("/data"); status != 0 || !maps.Equal(got, want) {
		t.Errorf("dump reads %d of %d rows from the raft logs, status %d", len(got), len(want),
			status)
	}
	o.says(o.expect(0, "scan", "--cf", "lock", "/data"),
		"000034.log is empty, and the last writes of")

	// The same before the last flush: the raft logs were truncated after that log had begun.
	st := o.version()
	st.CF("lock").LogNumber = 31
	o.writeManifest(st.NextFile+1, st, &manifest.Edit{})
	o.must(o.mem.Remove("/data/db/000034.log"))
	o.write("/data/db/000031.log", nil)
	o.says(o.expect(2, "dump", "--at", at, "/data"), "000031.log", "has applied log entry")
	o.expect(1, "check", "/data")
}

// holdsData tells whether a file is of a kind that the tool looks for.
func holdsData(file string) bool {
	return slices.Contains([]string{".sst", ".blob", ".log", ".raftlog"}, path.Ext(file)) ||
		strings.Contains(file, "MANIFEST") && !strings.Contains(file, "titandb")
}

// costs follows the advice for a store that had the rows stored, and would have served want.
func (o *operator) costs(nothing bool, stored, want map[string]string) {
	o.t.Helper()
	before := o.tree()
	rows, status := o.dump("/data")
	if !o.obey() {
		if nothing || status == 0 && !maps.Equal(rows, stored) {
			o.t.Errorf("dump ends with status %d, and mend gives up:\n%s", status, o.said)
		}
		fixtures.SameTree(o.t, "after a refusal", o.tree(), before)
		return
	}
	got := o.served()
	if status == 0 && !maps.Equal(rows, stored) && !maps.Equal(got, want) {
		o.t.Errorf("dump ends with status 0, but rows are lost")
	}
	if nothing && (!maps.Equal(got, want) || namedLoss.MatchString(o.said)) {
		o.t.Errorf("rows are given up, although the file is there:\n%s", o.said)
	}
	if keys := o.unnamed(got, want); len(keys) > 0 {
		o.t.Errorf("%d rows differ without a word, such as %s:\n%s", len(keys), keys[0], o.said)
	}
}
