package fleet

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/kubesim"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

// resultFitsASmallTerminal repairs a stopped cluster in which two of three volumes are empty.
func resultFitsASmallTerminal(t *testing.T, sim *kubesim.Cluster, lost screens.LostSite) {
	d := kubesim.TiDB{Operator: 1, Paused: true, Namespace: fmt.Sprint("n", namespaces.Add(1)),
		Components: []kubesim.Component{{Name: "pd", Replicas: 1}, {Name: "tikv", Replicas: 3},
			{Name: "tidb", Replicas: 1}}}
	s := &site{Person: &kubesim.Person{T: t}, TiDB: d, sim: sim}
	from := fixtures.Dir(t, lost.Fixture, fixtures.WithPD())
	s.must(os.CopyFS(sim.Volume(d.Namespace, "pd-basic-pd-0"), os.DirFS(from+"/pd")))
	s.must(os.CopyFS(s.store(0), os.DirFS(from+"/store0")))
	s.must(os.Remove(s.store(0) + "/last_tikv.toml")) // it has the paths of the fixture
	secrets := d.TLSSecrets(t)
	secrets["key"] = nil
	sim.Deploy(t, d, secrets)
	t.Cleanup(func() { sim.Remove(t, d.Namespace) })

	out := s.typeOnSmallTerminal("recover --yes --progress=none --kube " + d.Namespace + "/basic " +
		"--without basic-tikv-1,basic-tikv-2 " + lost.Flags)
	if err := lost.Check(out); err != nil {
		t.Error(err)
	}
}

// typeOnSmallTerminal runs a command that must succeed, and returns all that the operator sees.
func (s *site) typeOnSmallTerminal(line string) string {
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	s.must(err)
	defer screen.Close()
	fd := int(screen.Fd())
	s.must(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	s.must(unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ,
		&unix.Winsize{Row: screens.Lines, Col: screens.Columns}))
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	s.must(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	s.must(err)

	cmd := exec.CommandContext(s.Context(), *tool, strings.Fields(line)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.TempDir(), terminal, terminal
	cmd.Env = append(os.Environ(), installedTool, "NO_COLOR=1", "XDG_CACHE_HOME="+cmd.Dir)
	s.must(cmd.Start())
	s.must(terminal.Close())
	printed, _ := io.ReadAll(screen) // it ends with EIO, when the tool has exited
	out := strings.ReplaceAll(string(printed), "\r\n", "\n")
	s.Logf("$ tikv-repair %s\n%s", line, out)
	s.must(cmd.Wait())
	return out
}
