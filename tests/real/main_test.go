// Package real lets real PD and TiKV servers judge repairs: see README.md.
package real

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pingcap/log"
	"go.uber.org/zap"
	"golang.org/x/mod/semver"
	"golang.org/x/sys/unix"
)

const checkout = "../.."

var (
	seeds  = flag.String("seeds", "1-4", "seeds of the scenarios that take some: FIRST-LAST, or one")
	story  = flag.Bool("story", false, "print all steps of a scenario, also if it passes")
	tool   = flag.String("tool", checkout+"/bin/tikv-repair", "the binary to judge")
	shrunk = flag.Bool("shrunk", false, "give the scenarios with TiDB fewer rows and regions")
)

// chosenSeeds returns the seeds of the flag.
func chosenSeeds(t *testing.T) (all []int) {
	var first, last int
	if n, _ := fmt.Sscanf(*seeds, "%d-%d", &first, &last); n == 0 {
		t.Fatalf("-seeds %s is not FIRST-LAST", *seeds)
	}
	for seed := first; seed <= max(first, last); seed++ {
		all = append(all, seed)
	}
	return all
}

// programs are the paths of the servers and tools. All but pd and tikv are "" if they are missing.
type programs struct{ pd, tikv, ctl, tidb, tpc string }

var installed programs

const howToInstall = `pd-server and tikv-server were not found. Either install them with tiup:
  tiup install pd:v8.5.7 tikv:v8.5.7 tidb:v8.5.7 ctl:v8.5.7
or name a folder that has them:
  make real TIKV_BIN=DIR`

// findPrograms looks into TIKV_BIN. Without it, it takes TIKV_RELEASE or the newest release from
// the components of tiup. go-tpc may also be in PATH.
func findPrograms(getenv func(string) string) (programs, error) {
	var folders [][4]string // of pd-server, tikv-server, tikv-ctl and tidb-server
	bin := getenv("TIKV_BIN")
	if bin != "" {
		folders = append(folders, [4]string{bin, bin, bin, bin})
	} else {
		tiup := cmp.Or(getenv("TIUP_HOME"), filepath.Join(getenv("HOME"), ".tiup"))
		in := func(component, release string) string {
			return filepath.Join(tiup, "components", component, release)
		}
		var releases []string
		entries, _ := os.ReadDir(in("tikv", ""))
		for _, e := range entries {
			releases = append(releases, e.Name())
		}
		semver.Sort(releases)
		if r := getenv("TIKV_RELEASE"); r != "" {
			releases = []string{"v" + strings.TrimPrefix(r, "v")}
		}
		for _, r := range slices.Backward(releases) {
			folders = append(folders,
				[4]string{in("pd", r), in("tikv", r), in("ctl", r), in("tidb", r)})
		}
	}
	find := func(folder, name string) string {
		path, _ := filepath.Abs(filepath.Join(folder, name))
		path, _ = exec.LookPath(path)
		return path
	}
	tpc, _ := exec.LookPath("go-tpc")
	if bin != "" {
		tpc = cmp.Or(find(bin, "go-tpc"), tpc)
	}
	for _, f := range folders {
		p := programs{find(f[0], "pd-server"), find(f[1], "tikv-server"), find(f[2], "tikv-ctl"),
			find(f[3], "tidb-server"), tpc}
		if p.pd != "" && p.tikv != "" {
			return p, nil
		}
	}
	return programs{}, errors.New(howToInstall)
}

func TestMain(m *testing.M) {
	flag.Parse()
	if !testing.Short() {
		if err := prepare(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	m.Run()
	for _, program := range slices.Sorted(maps.Keys(notRun.without)) {
		fmt.Printf("NOT RUN, because %s was not found:\n    %s\n", program,
			strings.Join(slices.Sorted(slices.Values(notRun.without[program])), "\n    "))
	}
}

// notRun has the names of the skipped scenarios, by the program that they lack.
var notRun = struct {
	sync.Mutex
	without map[string][]string
}{without: map[string][]string{}}

// need skips a scenario if the path of a program is "". The last lines of the suite then name it.
func need(t *testing.T, program, path string) {
	t.Helper()
	if path != "" || testing.Short() {
		return
	}
	notRun.Lock()
	defer notRun.Unlock()
	notRun.without[program] = append(notRun.without[program], t.Name())
	t.Skip("needs", program)
}

// inNamespace is a variable that is set if the suite has a network namespace of its own.
const inNamespace = "TIKV_REPAIR_REAL_NAMESPACE"

// prepare finds the programs, and returns in a network namespace of its own if Linux allows one.
func prepare() (err error) {
	if installed, err = findPrograms(os.Getenv); err != nil {
		return err
	}
	if *tool, err = filepath.Abs(*tool); err != nil {
		return err
	}
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // client-go
	if os.Getenv(inNamespace) != "" {
		return raiseLoopback()
	}
	for _, program := range without([]string{installed.pd, installed.tikv, installed.tidb}, "") {
		out, err := exec.Command(program, "-V").Output()
		if err != nil {
			return fmt.Errorf("%s -V: %w", program, err)
		}
		_, release, _ := strings.Cut(string(out), "Release Version:")
		release, _, _ = strings.Cut(release, "\n")
		fmt.Println(filepath.Base(program), strings.TrimSpace(release))
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inNamespace+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	if a := cmd.SysProcAttr; os.Geteuid() != 0 {
		a.Cloneflags |= unix.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	runtime.LockOSThread() // Pdeathsig follows the thread
	if err := cmd.Start(); err != nil {
		fmt.Printf("no network namespace (%v): the servers listen on this machine's loopback\n", err)
		return nil
	}
	_ = cmd.Wait()
	os.Exit(cmd.ProcessState.ExitCode())
	return nil
}

func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK | unix.IFF_RUNNING)
	return os.NewSyscallError("bring up lo", unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo))
}

func TestFindPrograms(t *testing.T) {
	home := t.TempDir()
	for _, file := range []string{"bin/pd-server", "bin/tikv-server",
		".tiup/components/pd/v7.5.9/pd-server", ".tiup/components/tikv/v7.5.9/tikv-server",
		".tiup/components/pd/v7.5.10/pd-server", ".tiup/components/tikv/v7.5.10/tikv-server",
		".tiup/components/tikv/v8.5.7/tikv-server", "bin/tidb-server",
		".tiup/components/tidb/v7.5.9/tidb-server", ".tiup/components/tidb/v8.5.7/tidb-server"} {
		file = filepath.Join(home, file)
		check(t, os.MkdirAll(filepath.Dir(file), 0o700))
		check(t, os.WriteFile(file, nil, 0o700))
	}
	for _, c := range []struct{ name, value, want, tidb string }{
		{"", "", ".tiup/components/tikv/v7.5.10/tikv-server", ""},
		{"TIKV_RELEASE", "7.5.9", ".tiup/components/tikv/v7.5.9/tikv-server",
			".tiup/components/tidb/v7.5.9/tidb-server"},
		{"TIKV_RELEASE", "v8.5.7", "", ""},
		{"TIKV_BIN", home + "/bin", "bin/tikv-server", "bin/tidb-server"},
		{"TIKV_BIN", home, "", ""},
		{"TIUP_HOME", home, "", ""},
	} {
		env := map[string]string{"HOME": home, c.name: c.value}
		p, err := findPrograms(func(name string) string { return env[name] })
		if strings.TrimPrefix(p.tikv, home+"/") != c.want || (err == nil) != (c.want != "") ||
			strings.TrimPrefix(p.tidb, home+"/") != c.tidb {
			t.Errorf("%s=%s: %+v, %v; want %q and %q", c.name, c.value, p, err, c.want, c.tidb)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
