// Package keptrows keeps the versions that a rewind deletes readable in the undo files of a store,
// until discard. Write completes these files, and Open reads them as a store. The comment of
// package deletedrows says what they have.
package keptrows

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/jsonlines"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The directory has SSTs, and an index that is written last:
//
//	<undo files>/deleted-rows/write-1.sst, default-2.sst, notes-3.sst, …
//	<undo files>/deleted-rows/MANIFEST-rows    xxh3 of the rest in hex | newline | index as JSON
//
// In an encrypted store, files with such names are encrypted.
const (
	dirName     = "deleted-rows"
	indexName   = "MANIFEST-rows"
	indexFormat = 3
	// maxIndexSize is enough for 500,000 replicas on one store.
	maxIndexSize = 512 << 20
)

// cfNotes is a column family that TiKV does not have. It maps the database key of a row, without a
// timestamp, to its newer.Note. That says why the files have no version at T of the row.
const cfNotes = "notes"

// index describes the directory. Later releases must read it.
type index struct {
	Format     int          `json:"format"`
	ClusterID  uint64       `json:"cluster_id"`
	StoreID    uint64       `json:"store_id"`
	APIVersion int32        `json:"api_version"`
	Raw        scan.RawMode `json:"raw_mode"`
	// Live has the ranges of the stored regions. Replicas and Sufficient are those of the Request.
	Live       []keyrange.Span   `json:"live"`
	Replicas   []cluster.Replica `json:"replicas,omitempty"`
	Sufficient []cluster.Span    `json:"best"`
	// The write-ahead logs end with LoggedSeq. Log entries that the plan applies follow up to
	// AppliedSeq, and the other entries up to LastSeq.
	LoggedSeq  uint64 `json:"logged_seq"`
	AppliedSeq uint64 `json:"applied_seq"`
	LastSeq    uint64 `json:"last_seq"`
	// Tables are the SSTs of the directory.
	Tables []table `json:"tables"`
	// IsLinked tells that most versions are in the saved write-ahead logs, and in the saved SSTs
	// with the numbers Saved. Blobs has the sizes of the saved blob files, by their numbers.
	IsLinked bool              `json:"partial,omitempty"`
	Saved    []uint64          `json:"replaced,omitempty"`
	Blobs    map[uint64]uint64 `json:"blobs,omitempty"`
	hashedNotes
	unkeptVersions
}

type table struct {
	CF   string `json:"cf"`
	Size uint64 `json:"size"`
}

func dirOf(fs fsys.FS, tx *journal.Tx) string { return fs.PathJoin(tx.UndoDir(), dirName) }

// Exists tells whether some undo files may have kept rows. It needs neither their journal nor their
// plan.
func Exists(fs fsys.FS, tx *journal.Tx) bool {
	there, err := fsys.Exists(fs, fs.PathJoin(dirOf(fs, tx), indexName))
	return there || err != nil
}

// nameOf returns the name of Tables[i].
func (x *index) nameOf(i int) string { return fmt.Sprintf("%s-%d.sst", x.Tables[i].CF, i+1) }

const checksumFormat = "%016x\n"

func checksumLine(text []byte) []byte { return fmt.Appendf(nil, checksumFormat, xxh3.Hash(text)) }

// write writes the file. It encodes the index twice, so that the text need not fit into memory.
func (x *index) write(out io.Writer) error {
	sum := xxh3.New()
	if err := x.writeJSON(sum); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(out, checksumFormat, sum.Sum64()); err != nil {
		return err
	}
	return x.writeJSON(out)
}

func (x *index) writeJSON(out io.Writer) error {
	w, header := jsonlines.NewWriter(out), *x
	header.Replicas = nil
	w.Begin(&header)
	jsonlines.List(w, "replicas", x.Replicas)
	w.End()
	return w.Flush()
}

func readIndex(fs fsys.FS, tx *journal.Tx) (*index, error) {
	path := fs.PathJoin(dirOf(fs, tx), indexName)
	content, err := fsys.ReadFile(fs, path, maxIndexSize)
	if err != nil {
		return nil, err
	}
	return decodeIndex(path, content)
}

func decodeIndex(path string, content []byte) (*index, error) {
	n := min(len(content), len(checksumLine(nil)))
	x := new(index)
	if string(content[:n]) != string(checksumLine(content[n:])) {
		return nil, errs.Corruptf(path, 0, "its checksum does not match")
	}
	if err := json.Unmarshal(content[n:], x); err != nil {
		return nil, errs.Corruptf(path, 0, "%v", err)
	}
	if x.Format < 1 || x.Format > indexFormat {
		return nil, errs.Unsupportedf(path, "it has format %d", x.Format)
	}
	return x, nil
}
