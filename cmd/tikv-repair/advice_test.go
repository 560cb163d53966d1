package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// adviceLine finds the command with which check ends, unless it gives up a raft directory.
var adviceLine = regexp.MustCompile(
	`(?m)^Next\n(?:  (?:if a backup has|the command will refuse:) .*\n(?:  .*\n)*?)?` +
		`(?:  repair .*\n  )?  (tikv-repair .*)\n\nResult`)

var advised = []string{"single-default", "single-raftdb", "single-levels", "single-titan",
	"v857-levels"}

// One file of a store is cut anywhere. Then somebody does what check says, again and
// again. That must end with a store without errors, or with a refusal that names what only people
// can know, and never in a circle.
func TestAdviceEnds(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const cuts = 6
	for _, name := range fixtures.Some(2, advised) {
		sound := fixtures.Mem(t, name)
		for _, file := range storeFiles(t, sound, "/data") {
			for cut := range fixtures.Every(cuts, 1, cuts-1) {
				mem := fixtures.Mem(t, name)
				obey(t, mem, name, hurt(t, mem, file, func(b []byte) []byte {
					return b[:len(b)*cut/cuts]
				}))
			}
		}
	}
}

// The same with one to three files that are gone, cut or have a wrong bit. TIKV_REPAIR_ADVICE sets
// the number of stores.
func TestAdviceEndsRandom(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	runs := fixtures.Sample(15, 60)
	if n, err := strconv.Atoi(os.Getenv("TIKV_REPAIR_ADVICE")); err == nil {
		runs = n
	}
	r := fixtures.Rand(t)
	for run := range runs {
		name := advised[run%len(advised)]
		mem := fixtures.Mem(t, name)
		var all []string
		for range 1 + r.IntN(3) {
			files := storeFiles(t, mem, "/data")
			change := func(b []byte) []byte {
				b[r.IntN(len(b))] ^= 1 << r.IntN(8)
				return b
			}
			switch r.IntN(4) {
			case 0:
				change = nil
			case 1:
				change = func(b []byte) []byte { return b[:r.IntN(len(b))] }
			}
			all = append(all, hurt(t, mem, files[r.IntN(len(files))], change))
		}
		obey(t, mem, name, all...)
	}
}

// storeFiles lists the files of the databases and of the raft log that are not empty.
func storeFiles(t *testing.T, mem *vfs.MemFS, dir string) (files []string) {
	t.Helper()
	for _, d := range []string{"db", "db/titandb", "raft-engine", "raft"} {
		names, err := mem.List(path.Join(dir, d))
		if err != nil {
			continue
		}
		slices.Sort(names)
		for _, n := range names {
			p := path.Join(dir, d, n)
			st, err := mem.Stat(p)
			if err == nil && !st.IsDir() && st.Size() > 0 {
				files = append(files, p)
			}
		}
	}
	return files
}

// hurt changes the bytes of a file, or deletes it if change is nil. It returns what it did.
func hurt(t *testing.T, mem *vfs.MemFS, file string, change func([]byte) []byte) string {
	t.Helper()
	if change == nil {
		if err := mem.Remove(file); err != nil {
			t.Fatal(err)
		}
		return file + " gone"
	}
	fs := memfs.New(mem)
	b, err := fsys.ReadFile(fs, file, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	was := len(b)
	b = change(b)
	if err := fsys.WriteFileSync(fs, file, b, ""); err != nil {
		t.Fatal(err)
	}
	if len(b) < was {
		return fmt.Sprintf("%s cut to %d of %d bytes", file, len(b), was)
	}
	return file + " with a wrong bit"
}

// obey does what check says, and fails the test if that has no good end.
func obey(t *testing.T, mem *vfs.MemFS, name string, hurt ...string) {
	t.Helper()
	end, talk := follow(mem, "/data")
	if !slices.Contains([]string{"no errors", "asks", "nothing is left"}, end) {
		t.Errorf("%s, %s: %s\n%s", name, strings.Join(hurt, ", "), end, talk)
	}
}

// follow runs check and what it advises. It returns how that ends, and the last output.
func follow(mem *vfs.MemFS, dir string) (end, talk string) {
	run := func(args ...string) (int, string) {
		var out, errs bytes.Buffer
		args = append(args, "--progress", "none", "--threads", "2")
		status := newApp(memEnv(mem, &out, &errs)).Run(context.Background(), args)
		return status, out.String() + errs.String()
	}
	for range 4 {
		status, said := run("check", dir)
		if status == 0 {
			return "no errors", said
		}
		advice := adviceLine.FindStringSubmatch(said)
		if advice == nil && (strings.Contains(said, "--raft-lost") ||
			strings.Contains(said, "--titan-dir")) {
			return "asks", said
		}
		if advice == nil && strings.Contains(said, "the store has no identity") {
			return "nothing is left", said
		}
		if advice == nil {
			return "no advice", said
		}
		args := strings.Fields(advice[1])[1:]
		status, did := run(append(args, "--yes")...)
		switch {
		case status == 1 && strings.Contains(did, "--cluster-id"),
			status == 1 && strings.Contains(did, "with --pd"):
			return "asks", did
		case strings.Contains(did, "the store has no identity and holds no data"):
			return "nothing is left", did
		case status != 0:
			return "mend fails", said + did
		}
	}
	_, said := run("check", dir)
	return "a circle", said
}
