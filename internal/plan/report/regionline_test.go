package report

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// realRegions are lines that collect has written for stores of real TiKV.
func realRegions(tb testing.TB) (lines [][]byte) {
	f, err := os.Open("testdata/regions.jsonl")
	if err != nil {
		tb.Fatal(err)
	}
	defer f.Close()
	sc := bufio.NewScanner(f)
	for sc.Scan() {
		lines = append(lines, bytes.Clone(sc.Bytes()))
	}
	if sc.Err() != nil || len(lines) == 0 {
		tb.Fatal("no lines", sc.Err())
	}
	return lines
}

// usedLine reads all lines, so that one line would show what an earlier one has left behind.
var usedLine regionLine

// checkRegionLine tells whether regionLine reads a line. If so, encoding/json must read the same.
func checkRegionLine(t *testing.T, line []byte) bool {
	p := usedLine.readPeer(line)
	if p == nil {
		return false
	}
	want := new(PeerReport)
	if err := json.Unmarshal(line, want); err != nil || !reflect.DeepEqual(p, want) {
		t.Fatalf("%s\nencoding/json reads it otherwise (%v)", line, err)
	}
	return true
}

// Reports of large clusters are slow to read if the lines of usual regions need encoding/json.
func TestRegionLinesAreFast(t *testing.T) {
	for _, line := range realRegions(t) {
		if !checkRegionLine(t, line) {
			t.Errorf("encoding/json has to read %s", line)
		}
	}
}

// A damaged line is never read in another way than encoding/json reads it.
func TestRegionLineDamaged(t *testing.T) {
	for _, line := range realRegions(t) {
		for i := range fixtures.Every(5, 0, len(line)-1) {
			checkRegionLine(t, line[:i])
			checkRegionLine(t, append(bytes.Clone(line[:i]), line[i+1:]...))
			for _, c := range []byte(`0"\}, ` + "\x00\xff") {
				changed := bytes.Clone(line)
				changed[i] = c
				checkRegionLine(t, changed)
			}
		}
	}
}

func FuzzRegionLine(f *testing.F) {
	for _, line := range realRegions(f) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line []byte) { checkRegionLine(t, line) })
}
