package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

var dataDir = regexp.MustCompile(`^(data|store\d|pd\d?)$`)

// looksTheSame runs the reading commands on all directories, each on a host of its own.
func looksTheSame(t *testing.T, s twoSides, commands ...string) {
	t.Helper()
	names, err := s.far.List("/")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	for _, command := range commands {
		line := command
		for i, name := range names {
			if dataDir.MatchString(name) && (name[:2] != "pd" || command[:6] != "region") {
				line += " h" + string(rune('0'+i%10)) + ":/" + name
			}
		}
		var here strings.Builder
		want := newApp(memEnv(s.far, &here, &here)).Run(t.Context(),
			strings.Fields(hostName.ReplaceAllString(line, "")))
		status, there := s.run(t, line, "")
		diff := cmp.Diff(withoutHosts(here.String()), withoutHosts(there))
		if status != want || diff != "" {
			t.Errorf("%s: status %d, want %d; -local +remote\n%s", line, status, want, diff)
		}
		if m := hostless.FindString(there); m != "" {
			t.Errorf("%s suggests %s", line, m)
		}
	}
}

func TestLookAtHosts(t *testing.T) {
	fixtures.Long(t)
	names := []string{"multi3-merging-late", "v857-power3", "raw-v1ttl", "tablets-v2",
		"single-encrypted"}
	for _, name := range fixtures.Some(1, names) {
		commands := []string{"check --verbose", "inspect --json", "region --json", "check --json",
			"check --for 7.5", "inspect --verbose", "inspect --space --json", "region --verbose"}
		looksTheSame(t, newTwoSides(t, name), fixtures.Some(3, commands)...)
	}
}

func TestCheckOfDamagedHosts(t *testing.T) {
	fixtures.Long(t)
	s := newTwoSides(t, "multi3-lost2")
	fs := memfs.New(s.far)
	const log = "/store0/db/000004.log"
	b, err := fsys.ReadFile(fs, log, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	clear(b[len(b)/2:][:64])
	if err := fsys.WriteFileSync(fs, log, b, ""); err != nil {
		t.Fatal(err)
	}
	looksTheSame(t, s, "check --quick")

	var out strings.Builder
	status := newApp(s.env(&hosts.Net{Down: []string{"h2"}}, &out, "")).Run(t.Context(),
		strings.Fields("check --quick h1:/store0 h2:/store1"))
	// A repair of the other stores would take h2 for lost.
	if text := out.String(); status != 8 || strings.Contains(text, "\nNext") ||
		!strings.Contains(text, "1 of 2 directories could not be checked") {
		t.Errorf("status %d\n%s", status, text)
	}
}
