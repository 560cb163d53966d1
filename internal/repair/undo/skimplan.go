package undo

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// This file reads a plan that may not fit into memory. It leaves out the long lists, but hashes the
// entire plan, so that the caller can detect an edit. A plan comes in two kinds of file:
//
//	{"stores": [...], "hash": "..."}                           a plan file
//	{"cluster_plan": {"stores": [...], "hash": "..."}, ...}    the plan.json of a backup

// The JSON paths at which a plan can begin.
const (
	topOfFile    = ""
	planInBackup = ".cluster_plan"
)

// errWalkEnded ends the walk through the file, and is no failure.
var errWalkEnded = errors.New("the plan has ended, or the caller wants no more regions")

type skimmedPlan struct {
	shortJSON []byte // the plan without its long lists
	hash      string // of the entire plan
}

// skimPlan reads the plan in a file, and yields each element of Plan.Regions. If yieldRegion
// returns false, skimPlan stops with an empty result.
func skimPlan(fs fsys.FS, path string,
	yieldRegion func(json.RawMessage) bool) (skimmedPlan, error) {
	info, err := fs.Stat(path)
	if err != nil {
		return skimmedPlan{}, errs.IO("open", path, err)
	}
	defer progress.Begin(fs, "reading "+path).Reads(info.Size()).End()
	p := &planSkimmer{hasher: sha256.New(), yieldRegion: yieldRegion}
	err = skimFile(fs, path, planFile, p.walk)
	return p.result, err
}

// planSkimmer tells a skimmer how to read each JSON value of a plan: enter descends into the value,
// keep copies it to the short JSON, and skip leaves it out. All three write it to the hashSink.
type planSkimmer struct {
	*skimmer
	hasher      hash.Hash
	yieldRegion func(json.RawMessage) bool
	result      skimmedPlan
	errorNames  []string // of the problems that are kept
}

// walk takes the file for a plan file, until it meets planInBackup.
func (p *planSkimmer) walk(s *skimmer) error {
	p.skimmer = s
	s.visit, s.hashSink = p.readValue, p.hasher
	if err := p.readPlan(topOfFile); err != errWalkEnded {
		return err
	}
	return nil
}

// readPlan sets p.result from the object at path. Then it returns errWalkEnded, so that the rest of
// a backup's file is not read.
func (p *planSkimmer) readPlan(path string) error {
	if err := p.enter(path); err != nil {
		return err
	}
	p.result = skimmedPlan{shortJSON: p.kept.Bytes(), hash: hex.EncodeToString(p.hasher.Sum(nil))}
	return errWalkEnded
}

// readValue is called by enter for each value in an object or array.
func (p *planSkimmer) readValue(path string, index int) error {
	if path == planInBackup { // the text so far was not the plan, so start again
		p.hasher.Reset()
		p.kept.Reset()
		return p.readPlan(path)
	}
	switch strings.TrimPrefix(path, planInBackup) {
	case ".stores", ".stores[]", ".stores[].actions", ".regions", ".transactions",
		".problems", ".questions", ".optional_questions":
		return p.enter(path)
	case ".stores[].actions[]":
		if index == 0 { // without any action, the store would look idle
			return p.keep()
		}
		return p.skip()
	case ".regions[]":
		if err := p.skip(); err != nil || p.yieldRegion(p.lastValue) {
			return err
		}
		return errWalkEnded
	case ".problems[]":
		return p.keepFirstErrorOfName()
	case ".transactions[]", ".questions[]", ".optional_questions[]":
		return p.skip()
	case ".hash":
		return p.keepHashField()
	}
	return p.keep()
}

// keepFirstErrorOfName keeps one problem for each name that --force has accepted. The loss summary
// of an older plan needs these. A plan has its worst problems first, so the first one is kept if
// any is.
func (p *planSkimmer) keepFirstErrorOfName() error {
	if err := p.skip(); err != nil {
		return err
	}
	var found struct {
		Name     string
		Severity problem.Severity
	}
	// A problem that does not decode changes the hash, so the caller notices it.
	_ = json.Unmarshal(p.lastValue, &found)
	if found.Severity >= problem.Error && !slices.Contains(p.errorNames, found.Name) {
		p.errorNames = append(p.errorNames, found.Name)
		p.kept.Write(p.lastValue)
	}
	return nil
}

// keepHashField keeps the plan's own hash, but hashes an empty string in its place. Plan.Seal has
// computed the hash while this field was empty.
func (p *planSkimmer) keepHashField() error {
	p.hasher.Write([]byte(`""`))
	p.hashSink = io.Discard
	defer func() { p.hashSink = p.hasher }()
	return p.keep()
}
