package real

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// toHosts moves the directory of PD, and that of each store that is left, to a test host with a
// real sshd. From then on, commands get HOST:DIR. The servers find their directories by links.
func (c *cluster) toHosts() {
	c.Helper()
	script, err := filepath.Abs(checkout + "/tests/hosts/hosts.sh")
	check(c.T, err)
	work := c.TempDir()
	run := func(program string, args ...string) {
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			c.Fatalf("%s %s: %v\n%s", program, args[0], err, out)
		}
	}
	c.noteDisks()
	dirs := append(c.dirs(), "pd")
	c.Cleanup(func() { run(script, "down", work) })
	run(script, "up", work, fmt.Sprint(len(dirs)))
	c.far = map[string]string{}
	for i, dir := range dirs {
		host := fmt.Sprint("h", i+1)
		here, there := filepath.Join(c.dir, dir), filepath.Join(work, host, "srv", "data")
		check(c.T, os.Rename(here, there))
		check(c.T, os.Symlink(there, here))
		c.far[dir] = host + ":/srv/data"
	}
	c.giveToOwner()
	// Only ssh runs on the control host of the script: resume must reach PD on this loopback.
	c.env = append(c.env, fmt.Sprintf("TIKV_REPAIR_RSH='%s' on '%s' ctl ssh", script, work))
}

// giveToOwner gives all files on test hosts to the user of these hosts. The servers run as root.
func (c *cluster) giveToOwner() {
	for dir := range c.far {
		if _, stderr, status := c.execute("chown", "-RH", "2379:2379", dir); status != 0 {
			c.Fatalf("chown: %s", stderr)
		}
	}
}

func TestStoresAreLostOnHosts(t *testing.T) {
	if _, err := exec.LookPath("sshd"); err != nil || !isRoot() {
		t.Skip("test hosts need root and sshd")
	}
	c := newBank(t, fiveStores)
	c.freeze(0)
	c.work(60)
	c.lose(2, 3, 4)
	c.toHosts()
	if !c.repair(c.advisedForConsistentBooks()) {
		t.Fatal("no store has changed")
	}
	c.resume()
	c.consistent()
}

// isRoot is false for the root of a user namespace, which has only one user.
func isRoot() bool {
	users, _ := os.ReadFile("/proc/self/uid_map")
	return os.Geteuid() == 0 && !strings.HasSuffix(strings.TrimSpace(string(users)), " 1")
}
