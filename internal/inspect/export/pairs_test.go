package export

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// fixtureAt opens a fixture after its last commit, without the named files.
func fixtureAt(t *testing.T, name string, without ...string) (*Cluster, *scan.Store) {
	t.Helper()
	mem := fixtures.Mem(t, name)
	for _, file := range without {
		must(t, mem.Remove(file))
	}
	s, err := scan.Open(fixtures.Disk(mem), "/data", scan.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	at := mvcc.MaxTS
	if !strings.HasPrefix(name, "raw-") {
		at = mvcc.TS(fixtures.Facts(t, name).END)
	}
	c, err := openAt(t, at, s)
	must(t, err)
	return c, s
}

const blobFile = "/data/db/titandb/000008.blob"

// However many threads print however small chunks, the output is that of the store's own view.
func TestPairs(t *testing.T) {
	names := []string{"single-titan", "raw-v2", "raw-v1", "single-levels", "single-lz4-ranges"}
	for _, name := range fixtures.Some(3, names) {
		var without []string
		if name == "single-titan" {
			without = []string{blobFile}
		}
		c, s := fixtureAt(t, name, without...)
		var bounds viewdump.Options
		if name == "raw-v2" {
			bounds.Keyspace = new(uint32)
			c.Keyspace(0)
		}
		v, err := s.NewView(c.T)
		must(t, err)
		var want bytes.Buffer
		counts, _ := viewdump.Write(t.Context(), v, &want, bounds)
		for threads, size := range map[int]int64{1: 1 << 40, 2: 1, 5: 1} {
			var out bytes.Buffer
			o, bad := Options{Format: TSV, Threads: threads, Meter: new(scan.Meter),
				ChunkSize: size, Memory: 8 << 20}, 0
			got, err := c.PrintPairs(t.Context(), o, &out, func(error) { bad++ })
			must(t, err)
			if out.String() != want.String() || got.Rows != counts.Rows || got.Rows == 0 ||
				got.Bad != counts.Bad || int64(bad) != got.Bad || (bad > 0) != (without != nil) ||
				2*got.Bytes+2*got.Rows != int64(out.Len()) {
				t.Errorf("%s, %d threads: %+v, want %+v", name, threads, got, counts)
			}
			if m := o.Meter; m.Done.Load() != m.Total.Load() || m.Rows.Load() != got.Rows {
				t.Errorf("%s: the meter ends at %d of %d", name, m.Done.Load(), m.Total.Load())
			}
		}
	}
}

// JSONL has the same rows, each with its decoded key and its transaction.
func TestPairsAsJSON(t *testing.T) {
	const name = "single-titan"
	c, _ := fixtureAt(t, name)
	commits := map[string]fixtures.Commit{}
	for _, c := range fixtures.History(t, name) {
		commits[fmt.Sprintf("%X", c.Key)] = c
	}
	var out, tsv strings.Builder
	_, err := c.PrintPairs(t.Context(), Options{Format: JSONL, Meter: new(scan.Meter)}, &out, nil)
	must(t, err)
	for line := range strings.Lines(out.String()) {
		var row struct {
			Key, Value string
			Decoded    mvcc.KeyInfo `json:"key_decoded"`
			CommitTS   mvcc.TS      `json:"commit_ts"`
			CommitTime string       `json:"commit_time"`
			StartTS    mvcc.TS      `json:"start_ts"`
		}
		must(t, json.Unmarshal([]byte(line), &row))
		if c := commits[row.Key]; row.CommitTS != mvcc.TS(c.CommitTS) ||
			row.StartTS != mvcc.TS(c.StartTS) || row.CommitTime != row.CommitTS.RFC3339() ||
			row.Decoded.Kind == "" {
			t.Errorf("%+v, history %d %d", row, c.CommitTS, c.StartTS)
		}
		fmt.Fprintf(&tsv, "%s\t%s\n", row.Key, row.Value)
	}
	if tsv.String() != string(fixtures.ExpectAt(t, name, uint64(c.T))) {
		t.Error("the rows are not those that clients have read")
	}
}

var errFull = errors.New("no space left on the output")

type fullOutput struct{}

func (fullOutput) Write([]byte) (int, error) { return 0, errFull }

// An output that fails, or an interruption, ends all threads with an error.
func TestPairsEndEarly(t *testing.T) {
	c, _ := fixtureAt(t, "single-titan", blobFile)
	o := Options{Format: TSV, Threads: 3, Meter: new(scan.Meter), ChunkSize: 1}
	if _, err := c.PrintPairs(t.Context(), o, fullOutput{}, func(error) {}); !errors.Is(err,
		errFull) ||
		!errors.Is(err, errs.ErrIO) {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := c.PrintPairs(ctx, o, io.Discard, func(error) { cancel() }); !errors.Is(err,
		errs.ErrInterrupted) {
		t.Error(err)
	}
}
