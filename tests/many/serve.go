package many

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Overwrite starts the store in dir, and deletes each row of a deleted-rows file by a commit. If
// the GC safe point is after that commit, GC then deletes the previous versions.
func Overwrite(fs fsys.FS, dir string, file []byte, commit, safePoint mvcc.TS) error {
	s, err := scan.Open(fs, dir, scan.Options{})
	if err != nil {
		return err
	}
	var newer, garbage []report.Record
	var last []byte
	probe := s.NewRowProbe(mvcc.MaxTS)
	for text := range bytes.Lines(file) {
		var line struct{ Key string }
		unparsed := json.Unmarshal(text, &line)
		row, notHex := hex.DecodeString(line.Key)
		err = errors.Join(err, unparsed, notHex)
		// TiDB's own keys stay, because the readers need its schema.
		if bytes.Equal(row, last) || len(row) == 0 || row[0] == 'm' {
			continue
		}
		last = row
		newer = append(newer, report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(row, commit),
			Value: mvcc.Write{Type: mvcc.WriteDelete, StartTS: commit - 1}.Append(nil)})
		if previous, _, _ := probe.Find(mvcc.LockKey(row)); previous != 0 && safePoint > commit {
			garbage = append(garbage,
				report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(row, previous)})
		}
	}
	if err := errors.Join(err, probe.Close(), s.Close()); err != nil {
		return err
	}
	if garbage != nil {
		err = Delete(fs, dir, garbage...)
	}
	if newer != nil {
		err = errors.Join(err, Put(fs, dir, newer...))
	}
	if err == nil {
		err = fillEmptyLog(fs, s.DB.WALDir, s.DB.CF(scan.CFWrite).Meta.LogNumber)
	}
	return errors.Join(err, Start(fs, dir))
}

// fillEmptyLog moves the next write-ahead log into an empty one, from a number on. RocksDB never
// leaves an empty log for a newer one, so check would take that for a loss.
func fillEmptyLog(fs fsys.FS, dir string, first uint64) error {
	names, err := fs.List(dir)
	empty := ""
	for _, name := range slices.Sorted(slices.Values(names)) {
		if !strings.HasSuffix(name, ".log") || name < fmt.Sprintf("%06d.log", first) {
			continue
		}
		path := fs.PathJoin(dir, name)
		if st, err := fs.Stat(path); err != nil {
			return err
		} else if st.Size() == 0 {
			empty = path
		} else if empty != "" {
			return fs.Rename(path, empty)
		}
	}
	return err
}
