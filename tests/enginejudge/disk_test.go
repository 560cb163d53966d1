//go:build linux && amd64

package enginejudge

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

type fault string

const (
	noFault  fault = ""
	kill     fault = "kill"
	noBlock  fault = "no-block"
	noInode  fault = "no-inode"
	powerCut fault = "power-cut"
	// lostFile is a kill, after which a file is deleted or emptied. It alone is real damage.
	lostFile fault = "lost-file"
)

// aim says when a fault strikes: from a step of the script on, it waits for a certain call, and
// then lets some more calls pass.
type aim struct {
	step  int
	after callKind // "": any call
	file  string   // a part of the call's path
	skip  int
}

// disk is a file system of its own in memory, on which a library writes until a fault strikes.
//
// A kill freezes the disk: all later calls fail, so the files stay as a killed process would have
// left them. A disk without a free block or inode really has none.
type disk struct {
	t   *testing.T
	dir string
	// progress is a file outside of the disk. The library appends one byte for each finished step.
	progress string
	// story has all that has happened, for a person who reads a finding.
	story strings.Builder

	mu     sync.Mutex
	rand   *rand.Rand
	fault  fault // noFault once it has struck
	aim    aim
	frozen bool
	// aimedAt is the call that the fault has waited for, in the step aimedStep.
	aimedAt   call
	aimedStep int
	cache     *pageCache // only for a power cut
}

// roomy are the limits of a disk that is not full.
const roomy = "size=200g,nr_inodes=100k"

func newDisk(t *testing.T, r *rand.Rand) *disk {
	work := t.TempDir()
	d := &disk{t: t, dir: filepath.Join(work, "data"), progress: filepath.Join(work, "progress"),
		rand: r}
	must(t, os.Mkdir(d.dir, 0o700))
	must(t, unix.Mount("none", d.dir, "tmpfs", 0, roomy+",mode=700"))
	t.Cleanup(func() { must(t, unix.Unmount(d.dir, unix.MNT_DETACH)) })
	return d
}

func (d *disk) tell(words ...any) { fmt.Fprintln(&d.story, words...) }

// stepsDone counts the steps that the library has acknowledged.
func (d *disk) stepsDone() int {
	info, err := os.Stat(d.progress)
	if err != nil {
		return 0
	}
	return int(info.Size())
}

// allow decides on a call of the library.
func (d *disk) allow(c call) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	// A library whose process lives on creates this file where TiKV would have died.
	if c.path == d.progress+".dead" {
		d.frozen = true
	}
	if c.path != d.dir && !strings.HasPrefix(c.path, d.dir+"/") {
		return true
	}
	if !d.frozen && d.isDue(c) {
		d.tell(d.fault, "before", c, "in step", d.stepsDone())
		d.strike()
	}
	if !d.frozen && d.cache != nil {
		d.cache.note(c)
	}
	return !d.frozen
}

// thaw lets the next process write.
func (d *disk) thaw() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.frozen = false
}

// isDue counts a call, and tells whether the fault strikes before it.
func (d *disk) isDue(c call) bool {
	isInfoLog := strings.HasPrefix(filepath.Base(c.path), "LOG")
	if d.fault == noFault || isInfoLog || d.stepsDone() < d.aim.step {
		return false
	}
	if d.aim.after != "" && d.aim.after != c.kind || !strings.Contains(c.path, d.aim.file) {
		return false
	}
	if d.aimedAt == (call{}) {
		d.aimedAt, d.aimedStep = c, d.stepsDone()
	}
	d.aim.after, d.aim.file = "", ""
	d.aim.skip--
	return d.aim.skip < 0
}

func (d *disk) strike() {
	switch d.fault {
	case noBlock, noInode:
		// Linux refuses a limit below the use, which another thread may just have raised.
		for d.limitToUse() != nil {
		}
	default:
		d.frozen = true
	}
	d.fault = noFault
}

func (d *disk) limitToUse() error {
	var s unix.Statfs_t
	if err := unix.Statfs(d.dir, &s); err != nil {
		return err
	}
	if d.fault == noInode {
		return d.limit(fmt.Sprint("nr_inodes=", s.Files-s.Ffree))
	}
	lastBlocks := uint64(d.rand.IntN(2)) // with one, a write can end halfway
	return d.limit(fmt.Sprint("nr_blocks=", s.Blocks-s.Bfree+lastBlocks))
}

func (d *disk) limit(options string) error {
	return unix.Mount("", d.dir, "", unix.MS_REMOUNT, options)
}

// suffer lets a library play a script into a fault. It returns the number of acknowledged steps.
// Afterwards, the disk has room again.
func (d *disk) suffer(f fault, at aim, l library, script string) int {
	d.mu.Lock()
	d.fault, d.aim = f, at
	if f == powerCut {
		d.cache = &pageCache{disk: d, files: map[uint64]*cachedFile{}}
	}
	d.mu.Unlock()
	_, err := l.play(d, d.dir, script)
	d.mu.Lock()
	hasStruck, cache := d.fault == noFault, d.cache
	d.fault, d.frozen, d.cache = noFault, false, nil
	d.mu.Unlock()
	if err != nil && !hasStruck {
		d.t.Fatalf("before the fault: %v", err)
	}
	done := d.stepsDone()
	d.tell("after", done, "steps, the library ends with:", err)
	switch f {
	case noBlock, noInode:
		if d.rand.IntN(2) == 0 {
			_, err := l.play(d, d.dir, "")
			d.t.Logf("systemd starts the server again on the full disk: %v", err)
		}
		must(d.t, d.limit(roomy))
	case powerCut:
		cache.cutPower()
	}
	return done
}

// loseFile deletes or empties one of the files that match.
func (d *disk) loseFile(matches func(path string) bool) {
	var paths []string
	must(d.t, filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && matches(path) {
			paths = append(paths, path)
		}
		return err
	}))
	path := paths[d.rand.IntN(len(paths))]
	if d.rand.IntN(2) == 0 {
		d.tell("deleted:", path)
		must(d.t, os.Remove(path))
	} else {
		d.tell("emptied:", path)
		must(d.t, os.Truncate(path, 0))
	}
}

// copy returns a new directory with the files of the disk.
func (d *disk) copy() string {
	dir := filepath.Join(d.t.TempDir(), "copy")
	must(d.t, os.CopyFS(dir, os.DirFS(d.dir)))
	return dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
