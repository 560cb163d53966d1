package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// incident is one case of the cluster.
type incident struct {
	name   string
	damage func(dir string) error
	harmed int  // number of stores that damage gets
	lost   int  // number of stores that the command does not get
	reset  bool // else the command is recover
	large  bool // runs at ten times the size, too
}

var incidents = []incident{
	{name: "`reset`", reset: true, large: true},
	{name: "nothing wrong"},
	{name: "two stores lost", lost: 2},
	{name: "L6 SST, default", damage: damageSST(scan.CFDefault, 6), harmed: 1, large: true},
	{name: "L0 SST, write", damage: damageSST(scan.CFWrite, 0), harmed: 1},
	{name: "SST, lock", damage: damageSST(scan.CFLock, 0), harmed: 1},
	{name: "SST, raft", damage: damageSST(scan.CFRaft, 0), harmed: 1},
	{name: "one WAL", damage: damageWAL, harmed: 1, large: true},
	{name: "all WALs", damage: damageWAL, harmed: replicas, large: true},
	{name: "MANIFEST lost", damage: deleteManifest, harmed: 1},
}

const clusterHead = "| case | read | written, MB | processor, s | memory, MiB | replicas deleted " +
	"| seconds | cold cache |\n|---|---|---|---|---|---|---|---|\n"

func sizeOf(s shape, scale float64) clusterSize {
	size := clusterSize{regions: clusterRegions, rows: max(10, int(regionRows*scale)),
		peers: replicas, stores: replicas}
	if s.name == largeCluster.name {
		size.regions *= grownBy
	}
	return size
}

// cluster repairs a cluster of three stores after each incident, with a cold and a warm cache.
func (b *runner) cluster(s shape, scale float64) error {
	size := sizeOf(s, scale)
	dir := filepath.Join(b.dir, fmt.Sprintf("%s-%g", s.name, scale))
	t, err := b.generateCluster(dir, size)
	if err != nil || b.only == "generate" {
		return err
	}
	bytes, err := treeBytes(dir)
	if err != nil {
		return err
	}
	out := b.table(fmt.Sprintf("%s: %d regions, %d MB in each of three stores", s.name,
		size.regions, bytes/replicas/1e6), clusterHead)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	for _, in := range incidents {
		if s.name == largeCluster.name && !in.large {
			continue
		}
		r := &clusterRepair{incident: in, binary: b.ours, from: dir, work: work, t: t}
		cold, err := r.run(true)
		if err != nil {
			return fmt.Errorf("%s: %w", in.name, err)
		}
		u, err := r.run(false)
		if err != nil {
			return fmt.Errorf("%s: %w", in.name, err)
		}
		left, err := liveReplicas(r.dirs())
		if err != nil {
			return err
		}
		stores := len(r.dirs())
		b.sheet.Usage(in.name, u.Usage)
		b.sheet.Value(in.name+": replicas deleted", gate.Count, int64(stores*size.regions-left))
		if len(r.force) > 0 {
			in.name += ", with `" + strings.Join(r.force, " ") + "`"
		}
		out.add("| %s | %.2f | %.0f | %.1f | %d | %d | %.1f | %.1f |", in.name,
			float64(u.Read)/float64(bytes/replicas*int64(stores)), float64(u.Written)/1e6, u.cpu,
			u.Memory>>20, stores*size.regions-left, u.wall, cold.wall)
	}
	fmt.Println()
	return nil
}

// generateCluster makes the stores unless they are there, and returns the T for reset.
func (b *runner) generateCluster(dir string, size clusterSize) (string, error) {
	notes := dir + ".ts"
	if t, err := os.ReadFile(notes); err == nil {
		return string(t), nil
	}
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	t, err := b.generateStores(dir, size)
	if err != nil {
		return "", err
	}
	return t.String(), os.WriteFile(notes, []byte(t.String()), 0o644)
}

// storeDirs returns the directories of the first n stores.
func storeDirs(dir string, n int) (out []string) {
	for i := range n {
		out = append(out, filepath.Join(dir, fmt.Sprint(i+1)))
	}
	return out
}

// clusterRepair is the repair of a copy of the cluster after one incident.
type clusterRepair struct {
	incident
	binary, from, work, t string
	force                 []string // flags that the tool has asked for
}

// dirs returns the stores that are not lost.
func (r *clusterRepair) dirs() []string { return storeDirs(r.work, replicas-r.lost) }

var forceFlag = regexp.MustCompile(`--force=[a-z-]+`)

// run damages a new copy and repairs it. If the tool refuses, run accepts the problem.
func (r *clusterRepair) run(cold bool) (usage, error) {
	if err := clone(r.from, r.work); err != nil {
		return usage{}, err
	}
	for _, dir := range r.dirs()[:r.harmed] {
		if err := r.damage(dir); err != nil {
			return usage{}, err
		}
	}
	args := []string{"recover"}
	switch {
	case r.reset:
		args = []string{"reset", "--to-ts", r.t, "--safe-point", "1", savesNoRows}
	case r.lost > 0:
		args = append(args, "--failed-stores", "2,3")
	}
	for {
		if cold {
			if err := evict(r.work); err != nil {
				return usage{}, err
			}
		}
		u, err := run(r.binary, slices.Concat(args, r.force,
			[]string{"--yes", "--progress=none"}, r.dirs())...)
		if err == nil {
			return u, nil
		}
		asked := forceFlag.FindAllString(err.Error(), -1)
		i := slices.IndexFunc(asked, func(f string) bool { return !slices.Contains(r.force, f) })
		if i < 0 {
			return u, err
		}
		r.force = append(r.force, asked[i])
	}
}

// evict removes all files below dir from the page cache.
func evict(dir string) error {
	unix.Sync() // dirty pages would stay
	return eachFile(dir, func(path string, _ int64) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}

// liveReplicas counts the replicas that the stores have.
func liveReplicas(dirs []string) (n int, err error) {
	for _, dir := range dirs {
		s, err := scan.Open(fsys.NewOS(), dir, scan.Options{Mode: fsys.LockShared, NoRaft: true})
		if err != nil {
			return 0, err
		}
		n += len(s.LiveRegions())
		if err := s.Close(); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// damageSST damages the SST that nearestSST finds.
func damageSST(cf string, level int) func(string) error {
	return func(dir string) error {
		path, err := nearestSST(dir, cf, level)
		if err != nil {
			return err
		}
		return flip(path)
	}
}

// nearestSST returns the newest SST of a column family on a level, if there is one. Otherwise, it
// takes the nearest level.
func nearestSST(dir, cf string, level int) (string, error) {
	db, err := rocks.Open(fsys.NewOS(), filepath.Join(dir, "db"), rocks.Options{})
	if err != nil {
		return "", err
	}
	away := func(f rocks.LevelFile) int { return max(f.Level-level, level-f.Level) }
	f := slices.MinFunc(db.CF(cf).Files(), func(a, b rocks.LevelFile) int {
		return cmp.Or(cmp.Compare(away(a), away(b)), cmp.Compare(b.Number, a.Number))
	})
	return db.TablePath(f.Number), db.Close()
}

// damageWAL damages the newest write-ahead log.
func damageWAL(dir string) error {
	logs, err := filepath.Glob(filepath.Join(dir, "db", "*.log"))
	if err != nil {
		return err
	}
	return flip(slices.Max(logs))
}

func deleteManifest(dir string) error {
	paths, err := filepath.Glob(filepath.Join(dir, "db", "MANIFEST-*"))
	for _, p := range paths {
		err = errors.Join(err, os.Remove(p))
	}
	return err
}

// flip damages the middle of a file.
func flip(path string) error { return flipAt(path, 0.5) }

// flipAt flips 64 bytes at a fraction of a file. It makes a new file, because the old one may be a
// hard link.
func flipAt(path string, fraction float64) error {
	if err := errors.Join(copyFile(path, path+".new"), os.Rename(path+".new", path)); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	b, offset := make([]byte, 64), int64(fraction*float64(st.Size()))
	if _, err := f.ReadAt(b, offset); err != nil {
		return err
	}
	for i := range b {
		b[i] = ^b[i]
	}
	_, err = f.WriteAt(b, offset)
	return err
}
