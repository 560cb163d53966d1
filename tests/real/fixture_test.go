package real

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

const archive = "state.tar.zst"

// pack writes the stopped cluster into an archive, in the form of the bank fixtures.
func (c *cluster) pack() {
	facts, err := json.Marshal(object{"total": bank.Total, "failed_stores": c.lostIDs(),
		"busy_tables": busy, "idle_tables": idle,
		"END": uint64(mvcc.FromTime(time.Now().Add(5*time.Second), false))})
	check(c.T, err)
	c.write("facts.json", string(facts))
	c.write("ledger.tsv", c.bank.ledger().String())

	f, err := os.Create(c.path(archive))
	check(c.T, err)
	compressed, err := zstd.NewWriter(f)
	check(c.T, err)
	w := tar.NewWriter(compressed)
	packed := append(c.dirs(), "pd", "facts.json", "ledger.tsv")
	check(c.T, w.AddFS(only{os.DirFS(c.dir), packed}))
	check(c.T, errors.Join(w.Close(), compressed.Close(), f.Close()))
}

// only shows some entries of a folder, without the files that merely reserve space.
type only struct {
	fs.FS
	names []string
}

func (o only) ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(o.FS, dir)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return dir == "." && !slices.Contains(o.names, e.Name()) ||
			e.Name() == "space_placeholder_file" || strings.HasSuffix(e.Name(), ".tmp")
	}), err
}

// keepFailure moves the archive, the story and the logs of the servers to .cache/real.
func (c *cluster) keepFailure() {
	name := strings.ReplaceAll(strings.TrimPrefix(c.Name(), "Test"), "/", "-")
	folder, err := filepath.Abs(filepath.Join(checkout, ".cache", "real", name))
	check(c.T, err)
	c.write("story.txt", strings.Join(c.story, "\n")+"\n")
	kept := []string{archive, "story.txt"}
	for _, p := range c.processes {
		kept = append(kept, filepath.Base(p.log))
	}
	check(c.T, os.RemoveAll(folder))
	check(c.T, os.CopyFS(folder, only{os.DirFS(c.dir), kept}))
	c.Log("the state before the repair, and the logs:", folder)
}
