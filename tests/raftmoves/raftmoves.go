// Package raftmoves gives a store an unfinished move of its raft log to the other engine.
package raftmoves

import (
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Marker is the name of TiKV's file in the data directory.
const Marker = "MIGRATING-RAFT"

// Begin leaves what TiKV leaves if it is killed early in a move: the marker, a target without
// records, and a last_tikv.toml that names the engine of the target. TiKV has last run in dir.
func Begin(tb testing.TB, fs fsys.FS, dir string) {
	tb.Helper()
	isRocks, err := fsys.Exists(fs, dir+"/raft/CURRENT")
	must(tb, err)
	Configure(tb, fs, dir, isRocks)
	source, target := dir+"/raft-engine", dir+"/raft"
	files := map[string]string{"CURRENT": "MANIFEST-000001\n", "MANIFEST-000001": "",
		"000003.log": "half"}
	if isRocks {
		source, target = target, source
		files = map[string]string{
			raftlog.FileName(raftlog.Append, 1):  string(raftlog.AppendHeader(nil, 2)),
			raftlog.FileName(raftlog.Rewrite, 1): string(raftlog.AppendHeader(nil, 2))}
	}
	files["LOCK"] = ""
	for name, content := range files {
		Write(tb, fs, target+"/"+name, content)
	}
	Write(tb, fs, dir+"/"+Marker, source+"//")
}

var (
	dataDir = regexp.MustCompile(`(?m)^data-dir = "(.*)"`)
	enable  = regexp.MustCompile(`(?m)^\[raft-engine\]\nenable = \w+`)
)

// Configure sets raft-engine.enable in last_tikv.toml, and the paths to those of dir.
func Configure(tb testing.TB, fs fsys.FS, dir string, usesRaftEngine bool) {
	tb.Helper()
	b, err := fsys.ReadFile(fs, dir+"/"+engine.LastConfig, fsys.MediumFile)
	must(tb, err)
	old := dataDir.FindSubmatch(b)
	if old == nil || !enable.Match(b) {
		tb.Fatalf("%s of %s lacks a setting", engine.LastConfig, dir)
	}
	text := strings.ReplaceAll(string(b), string(old[1]), dir)
	Write(tb, fs, dir+"/"+engine.LastConfig,
		enable.ReplaceAllString(text, fmt.Sprint("[raft-engine]\nenable = ", usesRaftEngine)))
}

// Write writes a file, and makes its directory.
func Write(tb testing.TB, fs fsys.FS, name, content string) {
	tb.Helper()
	must(tb, fs.MkdirAll(path.Dir(name), 0o755))
	must(tb, fsys.WriteFileSync(fs, name, []byte(content), ""))
}

// Log returns the engine in which the store has its raft log, and a hash of all raft states, and of
// the entries that live regions need.
func Log(fs fsys.FS, dir string) (_ engine.RaftKind, sum string, _ error) {
	s, err := scan.Open(fs, dir, scan.Options{})
	if err != nil {
		return "", "", err
	}
	defer s.Close()
	h := sha256.New()
	for _, r := range s.Regions {
		state, _, err := s.Raft.RaftState(r.ID)
		if err != nil {
			return "", "", err
		}
		fmt.Fprintln(h, r.ID, state)
		if !r.Live() {
			continue
		}
		err = s.Raft.Entries(r.ID, r.Apply.TruncatedState.Index+1, 1<<62,
			func(e raftstate.Entry) error { _, err := h.Write(e.Raw); return err })
		if err != nil {
			return "", "", err
		}
	}
	return s.Layout.Raft, fmt.Sprintf("%X", h.Sum(nil)), nil
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
