package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// neverWritten matches the files that no server opens for writing, and our own.
var neverWritten = regexp.MustCompile(
	`\.(sst|blob|snap|meta)$|/(OPTIONS-\d+|IDENTITY|LOG\.old\.1)$|/tikv-repair[/.]`)

// sharedFiles returns the other files below some parts of dir that are the same as in other.
func sharedFiles(t *testing.T, dir, other string, parts []string) (shared []string) {
	for _, part := range parts {
		err := filepath.WalkDir(filepath.Join(dir, part),
			func(path string, entry fs.DirEntry, err error) error {
				if err != nil || entry.IsDir() || neverWritten.MatchString(path) {
					return err
				}
				theirs, err := os.Stat(other + strings.TrimPrefix(path, dir))
				if err == nil && os.SameFile(must(os.Stat(path)), theirs) {
					shared = append(shared, path)
				}
				return nil
			})
		if err != nil {
			t.Fatal(err)
		}
	}
	return shared
}

func TestServersShareNoFileAfterARepair(t *testing.T) {
	forEachRepair(t, func(t *testing.T, dir, command, stores string) {
		if strings.Contains(command, "--space") {
			return // it only deletes files
		}
		parts, repaired := strings.Fields(stores), filepath.Join(dir, "original")
		if strings.Contains(command, "--pd pd") {
			parts = append(parts, "pd")
		}
		if strings.Contains(command, " clean ") || strings.Contains(command, "recover") {
			shell(t, dir, "cp -as $PWD/original trial", nil)
			shell(t, dir+"/trial", command+" --yes", nil)
			if shared := sharedFiles(t, dir+"/trial", repaired, parts); shared != nil {
				t.Errorf("a copy by cp -as shares %q", shared)
			}
		}
		for i, script := range []string{command + " --yes", undoCommand(command, stores)} {
			if i > 0 && strings.Contains(command, " clean ") {
				parts = parts[:1] // PD has needed no other change, so it has no undo
			}
			backup := filepath.Join(dir, fmt.Sprint("backup", i))
			shell(t, repaired, "cp -al . "+backup+"; "+script, nil)
			if shared := sharedFiles(t, repaired, backup, parts); shared != nil {
				t.Errorf("after %s, the backup shares %q", script, shared)
			}
		}
	})
}

func TestRepairCopiesNothingWithoutALinkedCopy(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "multi3-lost2", fixtures.WithPD())
	const inodes = "stat -c %i store1/LOCK store1/raft-engine/*1.raftlog store1/db/*4.log " +
		"store1/db/MANIFEST-*5 pd/member/snap/db"
	before := shell(t, dir, inodes, nil)
	shell(t, dir, "tikv-repair recover --failed-stores 1,4 --pd pd --yes store1", nil)
	if after := shell(t, dir, inodes, nil); after != before {
		t.Errorf("the inodes were\n%s, and are\n%s", before, after)
	}
}

// A server that starts on the linked copy must not change the undo files, either.
func TestUndoFilesShareNoLog(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "multi3-lost2")
	shell(t, dir, `cp -al store1 backup
		tikv-repair recover --failed-stores 1,4 --yes store1
		for f in backup/db/*.log backup/db/MANIFEST-* backup/raft-engine/*.raftlog; do
			echo started >$f
		done
		tikv-repair undo --yes store1`, nil)
}

func TestResumeUnsharesACopyFromAfterTheRepair(t *testing.T) {
	t.Parallel()
	dirs := lost3(t)
	root, backup := filepath.Dir(dirs[0]), filepath.Join(t.TempDir(), "backup")
	shell(t, root, "cp -al . "+backup, nil)
	state, parts := filepath.Join(root, "state"), []string{"store0", "store1"}
	args := append([]string{"resume", "--yes", "--pd-url", playPD(t).URL, "--state", state},
		dirs...)
	if status, out := runApp(t, args...); status != 0 {
		t.Fatal(status, out)
	}
	if shared := sharedFiles(t, root, backup, parts); shared != nil {
		t.Errorf("the backup shares %q", shared)
	}
	if mode := must(os.Stat(state)).Mode(); mode != 0o600 {
		t.Errorf("the state has mode %v", mode)
	}
}

// The cluster needs no repair, so clean must change nothing but the links.
func TestCheckAdvisesNoStartOnLinkedFiles(t *testing.T) {
	t.Parallel()
	dir, backup := fixtures.Dir(t, "v857-power3", fixtures.WithPD()), t.TempDir()+"/backup"
	const dirs, sums = " pd store0 store1 store2", "find . -type f -exec cksum {} + | sort"
	shell(t, dir, `sed -i "s#/tmp/fx857/w/power3/tikv#$PWD/store#" */last_tikv.toml; cp -al . `+
		backup, nil)
	before := shell(t, dir, sums, nil)
	screen := shell(t, dir, "COLUMNS=10000 tikv-repair check --quick"+dirs, nil)
	inOrder(t, screen, "a linked copy shares", "tikv-repair clean", "start the cluster")
	shell(t, dir, regexp.MustCompile(`tikv-repair clean .*`).FindString(screen)+" --yes", nil)
	if shared := sharedFiles(t, dir, backup, strings.Fields(dirs)); shared != nil {
		t.Errorf("the backup shares %q", shared)
	}
	if after := shell(t, dir, sums, nil); after != before {
		t.Errorf("the files were\n%s, and are\n%s", before, after)
	}
	if screen = shell(t, dir, "tikv-repair check --quick"+dirs, nil); strings.Contains(screen,
		"linked copy") {
		t.Error(screen)
	}
}
