package promise

import (
	"archive/tar"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// STORE_RELEASE=COMMIT builds that release, lets it make the repairs of all scenes, and writes the
// archives in COMMIT. Scenes that are stored already stay as they are.
func TestStoreRelease(t *testing.T) {
	release := os.Getenv("STORE_RELEASE")
	if release == "" {
		t.Skip("STORE_RELEASE names no commit")
	}
	o := &old{T: t, program: build(t, release)}
	o.store(release, begun, func(s scene) {
		for try := 1; !o.begin(s); try++ {
			if try == 100 {
				t.Fatalf("%s: the program was never killed at the right moment", s.name)
			}
		}
	})
	for _, r := range unsavedRewinds {
		o.store(release, r.archive, func(s scene) { o.rewind(r, s) })
	}
	for _, st := range stacks {
		o.store(release, st.archive, func(s scene) { o.stack(st, s) })
	}
}

// store writes an archive. play leaves the stores of a scene in root.
func (o *old) store(release string, a *archive, play func(scene)) {
	t := o.T
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out, zstd.WithEncoderDictRaw(dictID, a.dictionary(t)),
		zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(window))
	must(t, err)
	w := tar.NewWriter(z)
	for _, s := range a.scenes {
		if a.keep(t, w, release, s) {
			continue
		}
		o.pristine = fixtures.Dir(t, s.fixture, fixtures.WithPD())
		play(s)
		must(t, os.RemoveAll(filepath.Join(o.root, "pd")))
		save(t, w, s, o.root, o.pristine)
		saveDeletions(t, w, s, o.root, o.pristine)
	}
	must(t, w.Close())
	must(t, z.Close())
	file := filepath.Join(release, a.file)
	must(t, os.MkdirAll(release, 0o755))
	must(t, os.WriteFile(file, out.Bytes(), 0o644))
	t.Logf("%s: %d bytes", file, out.Len())
}

// keep copies the files of a scene from the archive. It returns false if there are none.
func (a *archive) keep(t *testing.T, w *tar.Writer, release string, s scene) (kept bool) {
	if _, err := os.Stat(filepath.Join(release, a.file)); err != nil {
		return false
	}
	a.entries(t, release, s.name, func(h *tar.Header, b []byte) {
		kept = true
		must(t, w.WriteHeader(h))
		_, err := w.Write(b)
		must(t, err)
	})
	return kept
}

// source unpacks the code of a commit, without its tests.
func source(t *testing.T, release string) string {
	t.Helper()
	dir := t.TempDir()
	root, err := fixtures.ModuleRoot()
	must(t, err)
	cmd := exec.Command("bash", "-euo", "pipefail", "-c",
		`git -C "$1" archive "$2" | tar -x -C "$3" --exclude=tests`, "-", root, release, dir)
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return dir
}

// build compiles the program of a commit.
func build(t *testing.T, release string) string {
	t.Helper()
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", "tikv-repair",
		"./cmd/tikv-repair")
	cmd.Dir, cmd.Env = source(t, release), append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return filepath.Join(cmd.Dir, "tikv-repair")
}

// old runs the program of a release on copies of a fixture.
type old struct {
	*testing.T
	program, pristine, root string
}

// fresh makes root a new copy of the fixture.
func (o *old) fresh() {
	o.root = o.TempDir()
	o.shell("cp -a --sparse=always " + o.pristine + "/. .")
}

func (o *old) shell(command string) []byte {
	o.Helper()
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", command)
	cmd.Dir, cmd.Stderr = o.root, new(bytes.Buffer)
	cmd.Env = append(os.Environ(), "T="+o.program)
	text, err := cmd.Output()
	if err != nil {
		o.Fatalf("%s: %v\n%s%s", command, err, text, cmd.Stderr)
	}
	return text
}

// staged finds the state of a repair that has written all its files and not published them.
var staged = regexp.MustCompile(`"state": "staged"`)

func (o *old) isStaged(dir string) bool {
	found, err := filepath.Glob(filepath.Join(o.root, dir, "tikv-repair", "*", "journal.json"))
	must(o, err)
	if len(found) == 0 {
		return false
	}
	b, err := os.ReadFile(found[0])
	return err == nil && staged.Match(b)
}

// kill runs a command and kills it when the repair of its first store is staged. It returns false
// if that was too late.
func (o *old) kill(dir string, args ...string) bool {
	cmd := exec.Command(o.program, args...)
	cmd.Dir = o.root
	must(o, cmd.Start())
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // killed, as a rule
		close(ended)
	}()
	for !o.isStaged(dir) {
		select {
		case <-ended:
			return false
		default:
			time.Sleep(50 * time.Microsecond)
		}
	}
	_ = cmd.Process.Kill() // it may have ended
	<-ended
	return o.isStaged(dir)
}

// begin lets the release begin the repair of a scene in root. It first completes the repair on
// another copy, for the digests of the rows.
func (o *old) begin(s scene) bool {
	o.fresh()
	const lost = "--failed-stores 1,5,9 --pd pd"
	recoverAll := []string{"recover", "--failed-stores", "1,5,9", "--pd", "pd", "--yes", "store0",
		"store1"}
	if !bytes.Contains(o.shell("$T help"), []byte("\n  recover ")) {
		recoverAll[0] = "drop-peers" // its name in the first release
	}
	reset := []string{"reset", "--to-ts", resetTo.String(), "--safe-point", "1", "--yes", "data"}
	killed := true
	switch s.name {
	case "fleet":
		o.shell(`for s in store0 store1; do $T collect $s -o $s.report; done
			$T collect --pd pd -o pd.report
			$T plan *.report ` + lost + ` -o plan.json
			for s in store0 store1; do $T apply --plan plan.json --yes $s; done`)
		o.anonymous()
	case "recover":
		killed = o.kill("store0", recoverAll...)
	case "reset":
		killed = o.kill("data", reset...)
	case "apply-tail":
		killed = o.kill("store1", "apply-tail", "--yes", "store1")
	case "reset-done":
		o.run(reset)
	}
	if !killed {
		return false
	}
	began := o.root
	o.fresh()
	switch {
	case s.name == "apply-tail":
		o.run([]string{"apply-tail", "--yes", "store1"})
	case s.stores[0] == "data":
		o.run(reset)
	default:
		o.run(recoverAll)
	}
	for _, dir := range s.stores {
		rows := digest(o.T, fsys.NewOS(), filepath.Join(o.root, dir))
		must(o, os.WriteFile(filepath.Join(began, dir+".rows"), []byte(rows+"\n"), 0o644))
	}
	o.root = began
	return true
}

func (o *old) run(args []string) {
	o.Helper()
	cmd := exec.Command(o.program, args...)
	cmd.Dir = o.root
	if text, err := cmd.CombinedOutput(); err != nil {
		o.Fatalf("%v: %v\n%s", args, err, text)
	}
}

// anonymous deletes the name of this machine from the reports, and leaves them uncompressed.
func (o *old) anonymous() {
	reports, err := filepath.Glob(filepath.Join(o.root, "*.report"))
	must(o, err)
	z, err := zstd.NewReader(nil)
	must(o, err)
	defer z.Close()
	for _, name := range reports {
		b, err := os.ReadFile(name)
		must(o, err)
		b, err = z.DecodeAll(b, nil)
		must(o, err)
		must(o, os.WriteFile(name, regexp.MustCompile(`"host":"[^"]*"`).ReplaceAll(b,
			[]byte(`"host":"tikv"`)), 0o644))
	}
}
