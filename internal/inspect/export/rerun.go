package export

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A rerun of a dump keeps the finished files of rows. This file saves what reading these rows has
// shown, so that the rerun comes to the same verdict.

const (
	retrySuffix = ".retry.txt"
	sumSuffix   = ".sum.txt"
)

// saveFindings saves the findings of a job. Call it before the file of rows gets its name.
func (f *folder) saveFindings(c *Cluster, j job, w *writer) error {
	if slices.ContainsFunc(c.Flaws(j.keys), func(f cluster.Flaw) bool {
		return f.Kind == cluster.Unreadable || f.Kind == cluster.Spare
	}) {
		err := f.put(j.name+retrySuffix, "These rows have damage. Each run reads them again.\n")
		if err != nil {
			return err
		}
	}
	if w.results != nil {
		if err := f.put(j.name+sumSuffix, fmt.Sprint(w.resultSum)); err != nil {
			return err
		}
	}
	return f.saveCaveats(j, w.caveats)
}

// loadResultSum adds the saved checksum of a job to that of its table. It returns false if the
// table needs one, and the folder has none.
func (f *folder) loadResultSum(j job) (bool, error) {
	if sum, _ := tidb.NewResultSum(j.done.Table.Info); sum == nil {
		return true, nil
	}
	saved, err := fsys.ReadFile(f.fs, f.path(j.name+sumSuffix), fsys.SmallFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	sum, err := strconv.ParseUint(string(saved), 10, 64)
	if err == nil {
		j.done.resultSum += sum
	}
	return err == nil, nil
}

// noteSuffix ends the name of the file with the caveats of a job's rows. Most jobs have none.
const noteSuffix = ".note.json"

func (f *folder) saveCaveats(j job, all caveats) error {
	text, err := json.Marshal(all)
	if err != nil || len(all) == 0 {
		return err
	}
	return f.put(j.name+noteSuffix, string(text))
}

// loadCaveats adds the caveats that an earlier run has saved to those of the job's table.
func (f *folder) loadCaveats(j job) error {
	path := f.path(j.name + noteSuffix)
	text, err := fsys.ReadFile(f.fs, path, fsys.LargeFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var all caveats
	err = json.Unmarshal(text, &all)
	j.done.caveats.add(all...)
	return errs.IO("read", path, err)
}

// keepIfFinished tells whether an earlier run has finished the file of a job, and counts it.
func (f *folder) keepIfFinished(j job, format Format) (bool, error) {
	final, unfit := f.paths(j, format)
	if ok, err := fsys.Exists(f.fs, final); !ok || err != nil {
		return false, err
	}
	if isDamaged, err := fsys.Exists(f.fs, f.path(j.name+retrySuffix)); isDamaged || err != nil {
		return false, err
	}
	if isSummed, err := f.loadResultSum(j); !isSummed || err != nil {
		return false, err
	}
	lines, err := countLines(f.fs, unfit)
	j.done.Kept++
	j.done.Unfit += lines
	return true, errors.Join(err, f.loadCaveats(j))
}

// countLines returns the number of lines of a file of any size; 0 if the file does not exist.
func countLines(fs fsys.FS, path string) (lines int64, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return 0, errs.IgnoreUnreadable(errs.IO("open", path, err))
	}
	defer f.Close()
	for buffer := make([]byte, 64<<10); ; {
		n, err := f.Read(buffer)
		lines += int64(bytes.Count(buffer[:n], []byte("\n")))
		if err == io.EOF {
			return lines, nil
		}
		if err != nil {
			return 0, errs.IO("read", path, err)
		}
	}
}
