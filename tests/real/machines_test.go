package real

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// control is the host of the operator and of tiup.
const control = 9

var (
	serverHosts = []int{1, 2, 3}
	allHosts    = []int{1, 2, 3, control}
)

// machines are containers with real systemd and sshd, on a bridge without a way out. They have
// fixed addresses, so their scenarios run alone.
type machines struct {
	*sqlBank
	scripts, cache string
	programs       []string // which each host has in its PATH
	cgroups        string   // plus the number of a host, this is the folder of its cgroup
	powered        map[int]*process
}

func hostName(n int) string    { return fmt.Sprint("h", n) }
func hostAddress(n int) string { return fmt.Sprint("10.77.0.", n) }

// newMachines makes the image and the network. No host has a disk yet.
func newMachines(t *testing.T) *machines {
	if testing.Short() {
		t.Skip("needs real servers: make real")
	}
	root, err := filepath.Abs(checkout)
	check(t, err)
	c := &machines{scripts: root + "/tests/real/drill", cache: root + "/.cache/drill",
		powered: map[int]*process{}, sqlBank: &sqlBank{cluster: &cluster{T: t, dir: t.TempDir(),
			began: time.Now(), bank: &clients{stop: func() {}}}}}
	c.findRequirements()
	t.Cleanup(c.end)
	// The suite's own network has no way out, so Debian is downloaded in that of its parent.
	c.must("nsenter", "--net", "--target", fmt.Sprint(os.Getppid()), c.scripts+"/machine.sh",
		"image", c.image())
	key := c.must("chroot", c.image(), "sh", "-c", "cat ~dba/.ssh/id_rsa")
	check(t, os.WriteFile(c.path("key"), []byte(key+"\n"), 0o600))
	// Without an address of its own, a bridge takes that of a host, and loses it with the host.
	c.must("ip", "link", "add", "drill", "address", "02:77:00:00:00:fe", "up", "type", "bridge")
	t.Cleanup(func() {
		c.cutAllPower()
		c.must("ip", "link", "delete", "drill")
		if t.Failed() {
			c.copyDisks(c.dir, c.cache+"/failed")
		}
	})
	c.must("ip", "address", "add", hostAddress(254)+"/24", "dev", "drill")
	return c
}

// findRequirements skips the scenario if this machine cannot run it.
func (c *machines) findRequirements() {
	if !isRoot() || os.Getenv(inNamespace) == "" {
		need(c.T, "root with a network namespace", "")
	}
	find := func(name string) string {
		beside, _ := exec.LookPath(filepath.Join(filepath.Dir(installed.tikv), name))
		inPath, _ := exec.LookPath(name)
		need(c.T, name, cmp.Or(beside, inPath))
		return cmp.Or(beside, inPath)
	}
	need(c.T, "tidb-server", installed.tidb)
	c.programs = []string{installed.pd, installed.tikv, installed.tidb, find("tiup"),
		find("tiup-cluster")}
	for _, name := range []string{"debootstrap", "ip", "nsenter", "ssh"} {
		find(name)
	}
	mount, _, _ := c.execute("findmnt", "-nf", "-t", "cgroup2", "-o", "TARGET")
	need(c.T, "cgroup2", string(mount))
	c.cgroups = filepath.Join(strings.TrimSpace(string(mount)),
		c.must("sed", "-n", "s/^0:://p", "/proc/self/cgroup"),
		fmt.Sprint("drill-", os.Getpid(), "-"))
}

func (c *machines) image() string { return c.cache + "/image" }

// must runs a program that has to succeed, and returns its output. It works in a cleanup, too.
func (c *machines) must(program string, args ...string) string {
	c.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = c.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// rebuild gives hosts that are off an empty system, with a new host key.
func (c *machines) rebuild(hosts ...int) {
	for _, n := range hosts {
		disk := c.path(hostName(n))
		check(c.T, os.RemoveAll(disk))
		c.must(c.scripts+"/machine.sh", "install", c.image(), disk, fmt.Sprint(n))
	}
	c.tell("hosts %v are new machines", hosts)
}

// copyDisks replaces the disks in a folder. The hosts must be off.
func (c *machines) copyDisks(from, to string) {
	check(c.T, os.MkdirAll(to, 0o700))
	for _, n := range allHosts {
		check(c.T, os.RemoveAll(filepath.Join(to, hostName(n))))
		c.must("cp", "-a", "--sparse=always", filepath.Join(from, hostName(n)), to)
	}
}

func (c *machines) boot(hosts ...int) {
	c.Helper()
	for _, n := range hosts {
		args := []string{"boot", c.image(), c.path(hostName(n)), fmt.Sprint(c.cgroups, n)}
		c.powered[n] = c.spawn(hostName(n), c.scripts+"/machine.sh", append(args, c.programs...)...)
	}
	for _, n := range hosts {
		c.await(hostName(n)+" has booted", func() bool {
			time.Sleep(time.Second)
			_, _, status := c.execute("ssh", c.sshArgs(n, "true")...)
			return status == 0
		})
	}
}

// cutPower first cuts the links, so that no other host sees a connection close.
func (c *machines) cutPower(hosts ...int) {
	for _, n := range hosts {
		// A host that has failed to boot has no link.
		_ = exec.Command("ip", "link", "delete", "vb-"+hostName(n)).Run()
	}
	for _, n := range hosts {
		kill(c.powered[n])
		delete(c.powered, n)
	}
	for _, n := range hosts {
		cgroup := fmt.Sprint(c.cgroups, n)
		c.await(hostName(n)+" is off", func() bool {
			events, _ := os.ReadFile(cgroup + "/cgroup.events")
			return !strings.Contains(string(events), "populated 1")
		})
		c.must("find", cgroup, "-depth", "-type", "d", "-delete")
	}
}

func (c *machines) cutAllPower() { c.cutPower(slices.Sorted(maps.Keys(c.powered))...) }

func (c *machines) sshArgs(host int, line string) []string {
	return []string{"-F", "none", "-i", c.path("key"), "-o", "IdentityAgent=none",
		"-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no", "-o", "LogLevel=quiet",
		"-o", "UserKnownHostsFile=/dev/null", "-o", "ConnectTimeout=20",
		"dba@" + hostAddress(host), line}
}

// on runs a line for the set-up or the verdict. The operator uses paste.
func (c *machines) on(host int, line string) string {
	c.Helper()
	return c.must("ssh", c.sshArgs(host, line)...)
}

// screen is what a command has left on the terminal.
type screen struct {
	line, text string
	status     int
}

// answers has the questions of tikv-repair, ssh and tiup. The operator agrees to all.
var answers = map[*regexp.Regexp]string{
	regexp.MustCompile(`Type yes to continue: `):       "yes",
	regexp.MustCompile(`\(yes/no/\[fingerprint]\)\? `): "yes",
	regexp.MustCompile(`\(default=N\)`):                "y",
	regexp.MustCompile(`\(Type "(.+)" to continue\)`):  "$1",
}

var (
	cursorUp    = regexp.MustCompile(`\n.*?\x1b\[A`)
	escapes     = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)
	overwritten = regexp.MustCompile(`(?m)\r+$|^.*\r([^\r\n])`)
)

// render returns the text that stays on a terminal, without colours and lines of progress.
func render(output string) string {
	for cursorUp.MatchString(output) {
		output = cursorUp.ReplaceAllString(output, "")
	}
	return escapes.ReplaceAllString(overwritten.ReplaceAllString(output, "$1"), "")
}

// paste runs a line on a terminal of the control host, and answers its questions at once.
func (c *machines) paste(line string) screen {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), 3*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ssh", append([]string{"-tt"},
		c.sshArgs(control, "stty cols 100 rows 50; export TERM=xterm\n"+line)...)...)
	keyboard, err := cmd.StdinPipe()
	check(c.T, err)
	terminal, err := cmd.StdoutPipe()
	check(c.T, err)
	began := time.Now()
	check(c.T, cmd.Start())
	var shown []byte
	for chunk, answered := make([]byte, 1<<16), 0; err == nil; {
		var n int
		n, err = terminal.Read(chunk)
		shown = append(shown, chunk[:n]...)
		c.write("terminal", string(shown)) // for a person who watches a command that hangs
		unread := escapes.ReplaceAllString(string(shown[answered:]), "")
		if strings.HasSuffix(unread, "password: ") {
			cancel() // no user has one
		}
		for question, answer := range answers {
			if asked := question.FindString(unread); asked != "" {
				fmt.Fprintln(keyboard, question.ReplaceAllString(asked, answer))
				answered = len(shown)
			}
		}
	}
	_ = cmd.Wait() // the status tells
	text := render(string(shown))
	s := screen{line, text, cmd.ProcessState.ExitCode()}
	c.tell("$ %s   (exit status %d, %.0f s)\n%s", line, s.status, time.Since(began).Seconds(), text)
	c.write("story.txt", strings.Join(c.story, "\n"))
	check(c.T, ctx.Err())
	return s
}

// says tells whether the screen has some words, wherever its lines break.
func (s screen) says(words string) bool {
	return strings.Contains(strings.Join(strings.Fields(s.text), " "), words)
}

// after returns the part of the screen that follows some words.
func (s screen) after(words string) screen {
	_, s.text, _ = strings.Cut(s.text, words)
	return s
}

// offered matches a command that has a line of its own, or follows a colon.
var offered = regexp.MustCompile(
	`(?m)^ +(?:\$ (.+)|(tiup cluster .+))|(?:^ +|: )(tikv-repair [^;\n]+)`)

// commands returns the lines that the screen offers, in their order.
func (s screen) commands() (lines []string) {
	for _, m := range offered.FindAllStringSubmatch(s.text, -1) {
		lines = append(lines, m[1]+m[2]+m[3])
	}
	return lines
}
