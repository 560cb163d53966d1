package engine

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// An operator may try a repair on a copy of a store. If /data/tikv/raft-engine is a symbolic link
// to /ssd/raft, the copy has the same link. A repair of the copy would then change the raft logs of
// the original. This file detects such links.

// SharedLink is a part of a store that a symbolic link puts outside the data directory, and that
// another store uses, too. cp and rsync copy such a link, and not its target.
type SharedLink struct {
	Path   string // in the data directory
	Target string
	Other  string // the data directory of the other store
}

func (s SharedLink) String() string {
	return fmt.Sprintf("%s leads to %s, which the store %s uses, too", s.Path, s.Target, s.Other)
}

// refusal is the error of a command that would write through the link.
func (s SharedLink) refusal(dir string) error {
	return unsupportedError(dir, s.String()+": a repair would change both stores",
		fmt.Sprintf("in the store that is the copy, replace the link by a copy of %s; if the other "+
			"store is not needed, remove its link or its db", hint.Quote(s.Target)))
}

// findSharedLinks warns of each link that leads out of the data directory. If it finds another
// store that uses the target, it also adds the link to Layout.Shared.
//
// It checks only a store that may be a copy: its last_tikv.toml was written for another directory,
// or an unknown one (d.moved). A store in the place where TiKV last ran owns the targets of its
// links.
func (d *discovery) findSharedLinks() error {
	l := d.layout
	home, err := fsys.RealPath(d.fs, l.Dir)
	if err != nil {
		return err
	}
	if !d.moved {
		return nil
	}
	// Skip the parts that the store does not have, and those that the operator has named.
	skip := []string{"", d.overrides.WALDir, d.overrides.RaftDir, d.overrides.RaftWALDir,
		d.overrides.TitanDir}
	// homes are the real paths of the store and of the linked parts so far. A part below one of
	// them needs no warning of its own.
	homes := []string{home}
	for _, part := range []string{l.KVDir, l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir,
		l.SpillDir, l.SnapDir, l.ImportDir, d.join(l.Dir, undoRoot)} {
		if slices.Contains(skip, part) || !d.isInside(part) || !isDir(d.fs, part) {
			continue
		}
		skip = append(skip, part)
		target, err := fsys.RealPath(d.fs, part)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(homes, func(h string) bool { return containsPath(h, target) }) {
			continue
		}
		homes = append(homes, target)
		if other := d.findOtherUser(part, target); other != "" {
			s := SharedLink{part, target, other}
			l.Shared = append(l.Shared, s)
			d.warnf("%s", s)
		} else {
			d.warnf("%s leads to %s, and the store was moved: if the store is a copy, make sure "+
				"that the original does not use that directory", part, target)
		}
	}
	return nil
}

// findOtherUser returns another store that has the target of a link; "" if it finds none. Nothing
// in the target names its users, so this searches the places where an original usually is.
// These are the parent of the target, the data directory in last_tikv.toml (d.recordedDir), and
// similarPaths.
func (d *discovery) findOtherUser(part, target string) string {
	isOther := func(dir string) bool {
		marks, _ := fsys.Existing(d.fs, []string{d.join(dir, lockName), d.join(dir, LastConfig)})
		return len(marks) > 0 && isDir(d.fs, d.join(dir, "db")) &&
			!fsys.SameDir(d.fs, dir, d.layout.Dir)
	}
	if dir := filepath.Dir(target); isOther(dir) {
		return dir
	}
	rel, _ := filepath.Rel(d.layout.Dir, part) // part is inside
	for _, dir := range append([]string{d.recordedDir}, d.similarPaths()...) {
		if dir != "" && fsys.SameDir(d.fs, d.join(dir, rel), target) && isOther(dir) {
			return dir
		}
	}
	return ""
}

// similarPaths returns the paths that lack one element of the data directory, or have another name
// in its place: /data/tikv and /data/old/tikv for /data/trial/tikv.
func (d *discovery) similarPaths() (out []string) {
	const mostNames = 1000 // of one directory
	rest := ""             // the elements of the data directory below dir
	for dir := d.layout.Dir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		parent := filepath.Dir(dir)
		names, _ := list(d.fs, parent) // a directory that cannot be read shows no store
		out = append(out, filepath.Join(parent, rest))
		for _, n := range names[:min(len(names), mostNames)] {
			out = append(out, filepath.Join(parent, n, rest))
		}
		rest = filepath.Join(filepath.Base(dir), rest)
	}
	return out
}

// containsPath tells whether path is dir or below it.
func containsPath(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}
