package real

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// The stores of these scenarios have volumes of their own.

func TestAllDisksRunFull(t *testing.T) {
	if !hasOwnMounts(t) {
		return
	}
	// With small files, all three raft logs need their next block at the same commit.
	c := newCluster(t, layout{zones: "a b c", tikv: "[raft-engine]\ntarget-file-size = '4KB'\n"})
	for _, dir := range c.dirs() {
		c.mountVolume(dir)
	}
	c.startServers(layout{})
	c.openBank()
	for _, s := range c.stores {
		s.mayEnd = true
	}
	for _, dir := range c.dirs() {
		c.fillVolume(dir)
	}
	c.await("all stores have died", func() bool {
		return !slices.ContainsFunc(c.stores, func(s *store) bool { return s.runs() })
	})
	for _, s := range c.stores {
		c.tell("%s: %s", s.dir, s.lastWords())
	}
	c.crash()
	c.noteDisks()

	found := c.checkAll()
	if !strings.Contains(found, "error disk-full") {
		c.Error("check does not name the full disks")
	}
	c.pasteReaders(found)
	for _, dir := range c.dirs() {
		check(t, unix.Mount("", c.path(dir), "", unix.MS_REMOUNT, volumeSize))
	}
	c.pasteReaders(c.run(0, append([]string{"check", "pd"}, c.dirs()...)...))
	for _, dir := range c.dirs() {
		c.run(0, "mend", "--other-replicas=whole", "--yes", dir)
		if _, err := os.Stat(c.path(dir, "tikv-repair")); err == nil {
			c.Errorf("mend has changed %s", dir)
		}
	}
	c.restart()
	c.nothingLost()
}

var printedLine = regexp.MustCompile(`(?m)tikv-repair (\w+.*)$`)

// pasteReaders types the commands of a screen, and demands that none of them is a repair. The
// caller types the next check, when the disks have room.
func (c *cluster) pasteReaders(screen string) {
	for _, line := range printedLine.FindAllStringSubmatch(screen, -1) {
		if args := strings.Fields(line[1]); args[0] == "inspect" {
			c.run(0, args...)
		} else if args[0] != "check" {
			c.Errorf("check prints %s", line[0])
		}
	}
}

func TestRaftRocksDBOnAVolumeMovesToRaftEngine(t *testing.T) {
	if !hasOwnMounts(t) {
		return
	}
	const oldEngine = "[raft-engine]\nenable = false\n"
	c := newCluster(t, layout{zones: "a", tikv: oldEngine})
	c.mountVolume("store0/raft")
	c.startServers(layout{})
	c.openBank()
	c.crash()
	c.noteDisks()

	c.write("tikv.toml", strings.TrimSuffix(c.tikvConfig, oldEngine))
	c.restart()
	upgraded := c.stores[0]
	upgraded.mayEnd = true
	c.await("the store has died", func() bool { return !upgraded.runs() })
	c.tell("%s", upgraded.lastWords())
	kill(c.pd)

	c.run(0, append(c.advisedFor("store0"), "--yes")...)
	c.run(0, "check", "store0")
	c.restart()
	c.nothingLost()
}

const volumeSize = "size=4g"

func (c *cluster) mountVolume(dir string) {
	check(c.T, os.MkdirAll(c.path(dir), 0o755))
	check(c.T, unix.Mount("none", c.path(dir), "tmpfs", 0, volumeSize))
	c.Cleanup(func() { _ = unix.Unmount(c.path(dir), unix.MNT_DETACH) })
}

// fillVolume leaves a volume without a free block.
func (c *cluster) fillVolume(dir string) {
	c.await(dir+" is full", func() bool {
		var s unix.Statfs_t
		check(c.T, unix.Statfs(c.path(dir), &s))
		// Linux refuses this if the store has just taken another block.
		return unix.Mount("", c.path(dir), "", unix.MS_REMOUNT,
			fmt.Sprint("nr_blocks=", s.Blocks-s.Bfree)) == nil
	})
}

const withOwnMounts = "TIKV_REPAIR_REAL_OWN_MOUNTS"

// hasOwnMounts tells whether a scenario runs in a mount namespace of its own. If not, it plays the
// scenario in a process that has one.
func hasOwnMounts(t *testing.T) bool {
	if testing.Short() || os.Getenv(withOwnMounts) != "" {
		return true // a short run is skipped by newCluster
	}
	t.Parallel()
	cmd := exec.Command("/proc/self/exe", append(os.Args[1:], "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), withOwnMounts+"=1", inNamespace+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		Pdeathsig: unix.SIGKILL}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	check(t, err)
	return false
}
