package main

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// screenSessions has the commands that print a screen. Those of one session run on the same stores.
// ONE is the first store, FEW a minority, and ALL all stores. A refused repair is repeated with the
// flags that it names. The PD at URL gives the recorded answers of another cluster.
var screenSessions = [][]string{
	{"inspect ONE", "inspect ALL", "inspect PD-DIR", "inspect --space ALL", "status ALL"},
	{"inspect --limits PD-DIR ALL"},
	{"inspect --pd-steps PD-DIR ALL"},
	{"check ONE"},
	{"check PD-DIR ALL"},
	{"region ONE", "region ALL"},
	{"compare ALL"},
	{"history --since 2020-01-01T00:00:00Z --until 2030-01-01T00:00:00Z --key-from 00 ALL"},
	{"history --since TS --until LATER --key-from 00 ALL"},
	{"clean -n --space ALL", "clean -n PD-DIR ALL", "clean -y PD-DIR ALL"},
	{"mend -n ONE", "mend -y --other-replicas=lost ONE"},
	{"apply-tail -y ONE"},
	{"cut-tail -y --all ONE"},
	{"tombstone -y --regions REGION ONE"},
	{"set-peers -n --regions REGION --peer 9999@STORE ONE"},
	{"reset -n --to-ts TS --safe-point 0 WITH-PD ALL"},
	{"reset -y --to-ts TS --safe-point 0 WITH-PD ALL", "verify ONE",
		"resume -n --state /s --pd-url URL ALL", "discard -y ALL"},
	{"recover -n WITH-PD FEW"},
	{"recover -y WITH-PD FEW", "status FEW", "resume -n --state /s --pd-url URL FEW",
		"undo -y FEW"},
	{"recover -y --to-ts consistent --safe-point 0 WITH-PD FEW"},
	{"recover -y WITH-PD ALL", "status ALL", "check ALL"},
	{"verify --to-ts TS ONE"},
	{"collect -o /report WITH-PD ALL", "plan /report -o /plan",
		"collect --answer /plan -o /answers ALL", "plan /report /answers -o /plan",
		"apply -y --plan /plan ALL", "verify --plan /plan --hash ALL",
		"release -y --plan /plan ALL"},
}

// harms are added to the name of a fixture, and damage its first two stores.
var harms = map[string]func(t *testing.T, mem *vfs.MemFS, dir string){
	"lost SST": func(t *testing.T, mem *vfs.MemFS, dir string) {
		hurt(t, mem, dir+"/db/000024.sst", nil)
	},
	"damaged SST": func(t *testing.T, mem *vfs.MemFS, dir string) {
		hurt(t, mem, dir+"/db/000024.sst", flipMiddle)
	},
	"damaged logs": func(t *testing.T, mem *vfs.MemFS, dir string) {
		hurt(t, mem, dir+"/db/000004.log", flipMiddle)
		hurt(t, mem, dir+"/raft-engine/0000000000000001.raftlog", flipMiddle)
	},
}

func flipMiddle(b []byte) []byte {
	b[len(bytes.TrimRight(b, "\x00"))/2] ^= 1
	return b
}

func TestEveryScreenFits(t *testing.T) {
	t.Parallel()
	names, err := filepath.Glob("../../tests/fixtures/*.tar.zst")
	if err != nil || len(names) == 0 {
		t.Fatal("no fixtures: ", err)
	}
	names = append(names, "v857-power3+lost SST", "v857-power3+damaged SST",
		"multi3-merging-early+damaged logs")
	for i, name := range names {
		name = strings.TrimSuffix(filepath.Base(name), ".tar.zst")
		for j, session := range screenSessions {
			if fixtures.Takes(i*len(screenSessions)+j, 67) {
				t.Run(fmt.Sprint(name, "/", j), func(t *testing.T) {
					t.Parallel()
					playScreens(t, name, session)
				})
			}
		}
	}
}

var (
	someTS       = regexp.MustCompile(`\d{18}`)
	offeredFlags = regexp.MustCompile(`--force=[a-z-]+|--failed-stores [\d,]+`)
)

func playScreens(t *testing.T, name string, session []string) {
	name, harm, _ := strings.Cut(name, "+")
	mem, stores := fixtures.Mem(t, name, fixtures.WithPD()), fixtures.Stores(t, name)
	if harm != "" {
		harms[harm](t, mem, stores[0])
		harms[harm](t, mem, stores[1])
	}
	has := func(path, then string) string {
		if _, err := mem.Stat(path); err != nil {
			return ""
		}
		return then
	}
	run := func(line string) (string, int) {
		var out bytes.Buffer
		env := memEnv(mem, &out, &out)
		env.PipeColumns = term.Columns
		line += " --progress=none --threads=2"
		line += has("/master.key", " --master-key-file=/master.key")
		status := newApp(env).Run(t.Context(), strings.Fields(line))
		return out.String(), status
	}
	find := func(command, pattern string) string {
		if !strings.Contains(session[0], "REGION") {
			return ""
		}
		out, _ := run(command + " " + stores[0])
		if m := regexp.MustCompile(pattern).FindStringSubmatch(out); m != nil {
			return m[1]
		}
		return "2"
	}
	expected, _ := mem.List("/expect") // some fixtures have none
	slices.Sort(expected)
	var at uint64
	_, _ = fmt.Sscan(cmp.Or(someTS.FindString(fmt.Sprint(expected)), "471206264863719427"), &at)
	fill := strings.NewReplacer("ONE", stores[0], "ALL", strings.Join(stores, " "),
		"FEW", strings.Join(stores[:max((len(stores)-1)/2, 1)], " "),
		"WITH-PD", has("/pd", "--pd /pd"), "PD-DIR", has("/pd", "/pd"),
		"TS", fmt.Sprint(at), "LATER", fmt.Sprint(at+8000<<18),
		"REGION", find("region", `(?m)^(\d+) `), "STORE", find("inspect", `store +\d+, (\d+)`))
	for _, line := range session {
		if line = fill.Replace(line); strings.Contains(line, "URL") {
			out, _ := run("inspect --json " + stores[0])
			line = strings.Replace(line, "URL", playCluster(t, out).URL, 1)
		}
		for more := true; more; {
			out, status := run(line)
			if err := screensFit(line, out); err != nil || status == 70 {
				t.Errorf("%s: exit status %d, %v\n%s", line, status, err, out)
			}
			more = false
			_, refusal, _ := strings.Cut(out, "\nerror: ")
			for _, flag := range offeredFlags.FindAllString(refusal, -1) {
				if status == 1 && !strings.Contains(line, flag) {
					line, more = line+" "+flag, true
				}
			}
		}
	}
}

var clusterID = regexp.MustCompile(`"cluster_id": *"?(\d+)`)

// playCluster is playPD with the id of the cluster in the JSON of inspect. It knows no regions.
func playCluster(t *testing.T, inspected string) *replay {
	pd := playPD(t)
	pd.answer("regions/key?key=&limit=1024", `{"count":0,"regions":[]}`)
	if id := clusterID.FindStringSubmatch(inspected); id != nil {
		inEtcd := func(id string) string {
			return base64.StdEncoding.EncodeToString(
				binary.BigEndian.AppendUint64(nil, must(strconv.ParseUint(id, 10, 64))))
		}
		from, to := inEtcd(lost3Cluster), inEtcd(id[1])
		for _, all := range pd.answers {
			for i := range all {
				all[i].Answer = strings.ReplaceAll(all[i].Answer, from, to)
			}
		}
		pd.noOtherKeys = true
	}
	return pd
}

// A whole run of resume has two screens, like a repair: its steps, and what is left for people.
// The lines in between are its progress.
func TestResumeScreensFit(t *testing.T) {
	check := func(name string, run func(stdout io.Writer) int) {
		var out strings.Builder
		status := run(&out)
		steps, left, both := strings.Cut(out.String(), "Left for you:")
		err := cmp.Or(screensFit("resume", steps+"Result: the question\n"),
			screensFit("resume", "Left for you:"+left))
		if status != 0 || !both || err != nil {
			t.Errorf("%s: exit status %d, %v\n%s", name, status, err, &out)
		}
	}
	check("without tiup", func(stdout io.Writer) int {
		a := quietApp(t, nil, new(strings.Builder))
		a.Stdout, a.PipeColumns = stdout, term.Columns
		return a.Run(t.Context(), append([]string{"resume", "--yes", "--pd-url", playPD(t).URL,
			"--state", filepath.Join(t.TempDir(), "state")}, lost3(t)...))
	})
	check("with tiup", func(stdout io.Writer) int {
		p, _ := withClients(t)
		e := p.env(&hosts.Net{Down: p.down}, new(strings.Builder), "")
		e.Stdout, e.PipeColumns = stdout, term.Columns
		return newApp(e).Run(t.Context(), strings.Fields("resume --yes --tiup prod"))
	})
}

var (
	planLine    = regexp.MustCompile(`(?m)^Plan: .*\n`)
	commandLine = regexp.MustCompile(`^ *(next:? +|\$ )?(tikv-repair|curl|pd-ctl|for r in|ALTER|` +
		`tiup|ADMIN|SELECT) |^ *(\$|later:) `)
	verdictLine = regexp.MustCompile(`^(error: |Result: |Done|Dry run|Nothing|Deleted the undo|` +
		`Written to|Next: |conclusion |\S+ is at |\S+: all that can be read)`)
	// These end with facts or with steps, and judge nothing.
	noVerdict = regexp.MustCompile(`^(inspect( --pd-steps)? +(/|$)|plan |release )`)
	// Our parsers say this about a damaged file.
	parsersWords = regexp.MustCompile(`(?m)^.*(checksum mismatch|wal-mid-corruption)`)
)

// screensFit checks the output of a command line against the rule of term.Lines.
func screensFit(line, out string) error {
	screens := []string{out}
	if at := planLine.FindStringIndex(out); at != nil && strings.Contains(out[at[1]:], "\nDone") {
		screens = []string{out[:at[1]] + "the question\n", out[at[1]:]}
	}
	for _, s := range screens {
		if n := strings.Count(s, "\n"); n > term.Lines {
			return fmt.Errorf("a screen has %d lines", n)
		}
	}
	last := ""
	for l := range strings.Lines(out) {
		if n := utf8.RuneCountInString(l) - 1; n > term.Columns && !commandLine.MatchString(l) {
			return fmt.Errorf("a line has %d columns: %s", n, l)
		}
		if !strings.HasPrefix(l, " ") && !commandLine.MatchString(l) {
			last = l
		}
	}
	if list, _, _ := strings.Cut("\n"+out, "\nerror: "); parsersWords.MatchString(list) {
		return fmt.Errorf("a list has the words of a parser: %s", parsersWords.FindString(list))
	}
	if !verdictLine.MatchString(last) && !noVerdict.MatchString(line) {
		return fmt.Errorf("the last line is no verdict: %s", last)
	}
	return nil
}
