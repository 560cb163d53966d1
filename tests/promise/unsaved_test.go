package promise

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// unsavedRewind is a finished reset that has written no deleted-rows file. Only its undo files have
// the rows. Releases since 0.10.0 have an archive for each.
type unsavedRewind struct {
	archive *archive
	to      mvcc.TS // 0 is T2 of the fixture
	isLarge bool    // the store first gets more new records than a rewind lists
}

func oneScene(name, fixture, store string) *archive {
	return &archive{file: name + ".tar.zst",
		scenes: []scene{{name: name, fixture: fixture, stores: []string{store}}}}
}

var unsavedRewinds = []unsavedRewind{
	{oneScene("large-tidb", "tidb-tables", "data"), 471397455505915905, true},
	{oneScene("large-titan", "single-titan", "data"), 0, true},
	{oneScene("encrypted", "single-encrypted", "data"), 0, false},
}

// outcome is what the release has made of an unsavedRewind. The archive has it as outcomeFile.
type outcome struct {
	// Files is the result of filesOf before the rewind.
	Files map[string]string
	// Rows is the digest of the store after the rewind.
	Rows string
	// Deleted is the digest of a file that the rewind of a copy has written at once.
	Deleted string
}

const outcomeFile = "outcome.json"

// The undo files give the rows that the release would have saved at once. Until then, discard
// refuses. Undo gives back every byte.
func TestStoredUnsavedRewinds(t *testing.T) {
	for _, r := range unsavedRewinds {
		s := r.archive.scenes[0]
		for _, release := range r.archive.releases(t) {
			t.Run(release+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				fs := fixtures.Disk(r.archive.load(t, release, s))
				var want outcome
				must(t, json.Unmarshal(readFile(t, fs, "/"+outcomeFile), &want))
				if digest(t, fs, "/data") != want.Rows {
					t.Error("the store has other rows than the release left")
				}
				if r := demandFinished(t, fs, "/data", "reset")[0]; !r.RowsUnsaved {
					t.Errorf("status does not know that the rows are unsaved: %+v", *r)
				}
				_, err := undo.Discard(fs, "/data", undo.Options{})
				if !strings.Contains(fmt.Sprint(err), "rows-not-saved") {
					t.Fatal("discard: ", err)
				}
				if r.isLarge {
					demandAbsent(t, fs, "new0007")
				}
				saved := saveRows(t, fs, "/data", "")
				must(t, saved.Err())
				if got := digestDeleted(t, readFile(t, fs, saved.File)); got != want.Deleted {
					t.Errorf("the deleted rows are %s, want %s", got, want.Deleted)
				}
				_, err = undo.Undo(fs, "/data", undo.Options{})
				must(t, err)
				fixtures.SameTree(t, "undone", filesOf(t, fs, "/data"), want.Files)
			})
		}
	}
}

// demandFinished returns the status of a store. It fails unless the store has the finished repairs
// of some commands, oldest first, and undo would revert the last one.
func demandFinished(t *testing.T, fs fsys.FS, dir string, commands ...string) []*undo.Repair {
	t.Helper()
	all, err := undo.Status(fs, dir, undo.WithLists)
	must(t, err)
	all = slices.DeleteFunc(all, func(r *undo.Repair) bool { return !r.Done() })
	if len(all) != len(commands) {
		t.Fatalf("status has %d finished repairs, want %q", len(all), commands)
	}
	for i, r := range all {
		if r.Command != commands[i] || r.Fenced || r.CanUndo != (i == len(all)-1) {
			t.Errorf("status of repair %d: %+v", i+1, *r)
		}
	}
	return all
}

// demandAbsent fails unless the undo files know that a row did not exist at T.
func demandAbsent(t *testing.T, fs fsys.FS, row string) {
	kept, err := resets.OpenKept(fs, "/data")
	must(t, err)
	defer kept.Store.Close()
	for key, want := range map[string]newer.Note{row: newer.AbsentAtT, row + "x": ""} {
		if note, err := kept.Kept.NoteOf(mvcc.LockKey([]byte(key))); note != want || err != nil {
			t.Errorf("%s has the note %q, want %q: %v", key, note, want, err)
		}
	}
}

func readFile(t *testing.T, fs fsys.FS, name string) []byte {
	t.Helper()
	b, err := fsys.ReadFile(fs, name, fsys.LargeFile)
	must(t, err)
	return b
}

// saveRows writes the deleted-rows file of a rewind. Without an id, that is the newest one.
func saveRows(t *testing.T, fs fsys.FS, dir, repairID string) *saverows.Result {
	t.Helper()
	gcHasNotRun := export.SafePoint{Found: true, Certain: true}
	return saveRowsAfter(t, fs, dir, repairID, gcHasNotRun)
}

func saveRowsAfter(t *testing.T, fs fsys.FS, dir, repairID string,
	gc export.SafePoint) *saverows.Result {
	t.Helper()
	store := rpc.NewLocal(dir)
	defer store.Close()
	undo.Attach(store, fs, undo.Options{})
	saverows.Attach(store, fs, scan.Options{NoRaft: true})
	r, err := saverows.Save(t.Context(), []rpc.Client{store}, saverows.Options{RepairID: repairID,
		AskPD: func(*cluster.Cluster) (export.SafePoint, error) { return gc, nil },
		File:  deletedrows.Options{FS: fs, File: "/rows" + repairID + ".jsonl"}})
	must(t, err)
	return r
}

// filesOf returns a digest of each file of a store but the undo files, by its path below dir.
func filesOf(t *testing.T, fs fsys.FS, dir string) map[string]string {
	files := map[string]string{}
	for name, sum := range fixtures.Tree(t, fs, dir, "tikv-repair") {
		files[strings.TrimPrefix(name, dir)] = sum
	}
	return files
}

// deletedVersion is a line of a deleted-rows file. Later releases may add other fields.
type deletedVersion struct {
	CommitTS                               mvcc.TS `json:"commit_ts"`
	Transaction, Table, Change, Key, Value string
	BeforeValue                            *string `json:"before_value"`
	Row, Before                            map[string]json.RawMessage
}

func parseDeleted(t *testing.T, content []byte) (all []deletedVersion) {
	for line := range bytes.Lines(content) {
		var v deletedVersion
		must(t, json.Unmarshal(line, &v))
		all = append(all, v)
	}
	return all
}

// digestDeleted sums up the versions in a deleted-rows file.
func digestDeleted(t *testing.T, content []byte) string {
	h, all := sha256.New(), parseDeleted(t, content)
	for _, v := range all {
		must(t, json.NewEncoder(h).Encode(v))
	}
	return fmt.Sprintf("%d lines, %x", len(all), h.Sum(nil))
}

// rewind lets the release rewind a new copy of the fixture in root.
func (o *old) rewind(r unsavedRewind, s scene) {
	t := o.T
	o.fresh()
	fs, dir := fixtures.Disk(fsys.NewOS()), filepath.Join(o.root, "data")
	if r.to == 0 {
		r.to = mvcc.TS(fixtures.Facts(t, s.fixture).T2)
	}
	reset := "$T reset --yes --safe-point 1 --to-ts " + r.to.String()
	if fixtures.IsEncrypted(s.fixture) {
		reset += " --master-key-file master.key"
	}
	if r.isLarge {
		must(t, many.Put(fs, dir, newRows(r.to, deletedrows.MaxListed+1000)...))
		reset += " --force=most-rows-lost"
	}
	out := outcome{Files: filesOf(t, fs, dir)}
	out.Deleted = digestDeleted(t, o.shell(`mkdir copy; cp -a data copy; `+reset+
		` --deleted-rows copy/rows.jsonl copy/data >&2; cat copy/rows.jsonl; rm -r copy`))
	o.shell(reset + " data")
	out.Rows = digest(t, fs, dir)
	text, err := json.Marshal(out)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(o.root, outcomeFile), text, 0o644))
}

// newRows returns n records after a timestamp: one transaction inserts 10,000 rows, and the others
// update them.
func newRows(after mvcc.TS, n int) []report.Record {
	records := make([]report.Record, n)
	for i := range records {
		start := after + mvcc.TS(1+i/10_000)<<18
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: start, HasShortValue: true,
			ShortValue: []byte("new")}
		records[i] = report.Record{CF: scan.CFWrite, Value: w.Append(nil),
			Key: mvcc.DataKey(fmt.Appendf(nil, "new%04d", i%10_000), start+1)}
	}
	return records
}

// Up to 0.11.0, a large rewind has left most previous versions in the store. Once GC may have run,
// each one is either the true one, or is marked as unreadable.
func TestStoredRewindGuessesNoPreviousVersion(t *testing.T) {
	fixtures.Long(t)
	r := unsavedRewinds[1]
	mem := r.archive.load(t, "63460cd", r.archive.scenes[0])
	untouched, fs := fixtures.Disk(fixtures.Clone(t, mem)), fixtures.Disk(mem)
	file := readFile(t, untouched, saveRows(t, untouched, "/data", "").File)
	must(t, many.DeleteRows(fs, "/data"))
	must(t, many.Start(fs, "/data"))
	saved := saveRowsAfter(t, fs, "/data", "", export.SafePoint{})
	want, marked := parseDeleted(t, file), int64(0)
	lines := slices.Collect(bytes.Lines(readFile(t, fs, saved.File)))
	for i, line := range lines {
		if bytes.Contains(line, []byte(`"before_unreadable":true`)) {
			marked, want[i].Before, want[i].BeforeValue = marked+1, nil, nil
		}
		if got := parseDeleted(t, line)[0]; !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("%+v, want %+v", got, want[i])
		}
	}
	if len(lines) != len(want) || marked == 0 || marked != saved.UnprovenRows {
		t.Errorf("%d of %d lines, %d marked: %+v", len(lines), len(want), marked, saved)
	}
}
