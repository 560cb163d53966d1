package main

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// No command speaks of TiDB or of keyspaces that a cluster lacks, or prints a text key in hex.
func TestScreensWithoutTiDB(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const (
		// A pipe gets each sentence in one line. Keys must not add much to the longest one.
		widest = 300
		noTiDB = `(?i)tidb|ticdc|schema|admin check|auto_increment|changefeed|\bother [0-9A-F]{6}`
		v1     = noTiDB + `|keyspace`
	)
	for _, c := range []struct {
		fixture, store, lost string
		rewinds              bool
		never                string
		want                 []string
	}{
		{"juicefs-catching-up", "/store0", "--pd /pd --failed-stores 1,7", true,
			v1 + `|766F6C`,
			[]string{`  certain   182 key ranges (key "vol\xFDA\x02…Df152" and 181 more): ` +
				"about 182 rows", "  possible  ",
				"Stop all clients of TiKV"}},
		{"bank-lost2-catching-up-1", "/store0", "--pd /pd --failed-stores 1,2", true, v1,
			[]string{"table 100", "Start the clients"}},
		{"raw-v1", "/data", "", false, v1, []string{`"r\x00\x00\x01"`}},
		{"raw-v2", "/data", "", false, noTiDB, []string{"keyspace 0 raw"}},
	} {
		t.Run(c.fixture, func(t *testing.T) {
			t.Parallel()
			mem := fixtures.Mem(t, c.fixture, fixtures.WithPD())
			var all strings.Builder
			look := func(what, text string) {
				t.Helper()
				if at := regexp.MustCompile(c.never).FindStringIndex(text); at != nil {
					t.Errorf("%s says: %.200s", what, text[max(at[0]-80, 0):])
				}
			}
			run := func(format string, args ...any) {
				t.Helper()
				var out bytes.Buffer
				line := fmt.Sprintf(format, args...)
				if status := newApp(memEnv(mem, &out, &out)).Run(t.Context(),
					strings.Fields(line)); status > 1 {
					t.Fatalf("%s: status %d\n%s", line, status, &out)
				}
				text := out.String()
				all.WriteString(text)
				look(line, text)
				for l := range strings.Lines(text) {
					if strings.Contains(l, "key") && utf8.RuneCountInString(l) > widest {
						t.Errorf("%s has a long line: %s", line, l)
					}
				}
			}
			for _, command := range []string{"inspect", "inspect --limits", "check", "region",
				"recover -n " + c.lost, "recover -n --verbose --html /page " + c.lost} {
				run("%s %s", command, c.store)
			}
			page := must(fsys.ReadFile(memfs.New(mem), "/page", fsys.LargeFile))
			packed := regexp.MustCompile(`<pre id="data" hidden>([\w-]*)</pre>`).FindSubmatch(page)[1]
			look("the page", string(bytes.Replace(page, packed, nil, 1)))
			look("the map of the page", string(must(io.ReadAll(must(gzip.NewReader(
				base64.NewDecoder(base64.RawURLEncoding, bytes.NewReader(packed))))))))
			if c.rewinds {
				run("collect -o /report %s %s", c.store, strings.Split(c.lost, " --")[0])
				run("plan -o /plan --%s /report", strings.Split(c.lost, " --")[1])
				run("recover --yes --to-ts consistent %s %s", c.lost, c.store)
				run("inspect --pd-steps /pd %s", c.store)
			}
			for _, want := range c.want {
				if !strings.Contains(all.String(), want) {
					t.Errorf("no command says: %s", want)
				}
			}
		})
	}
}

// The keys of a region that is lost have the same text in dump and in a problem.
func TestLostRegionWithoutTiDB(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const lost = `keys from "r\x00\x00\x00" to "r\x00\x00\x01"`
	mem := fixtures.Mem(t, "juicefs-catching-up")
	terminal(t, mem, 0, "tombstone --yes --regions 10 /store0 "+unverified)
	inOrder(t, terminal(t, mem, 1, "recover -n --failed-stores 1,7 /store0"), "empty-region, "+lost)
	var out bytes.Buffer
	newApp(memEnv(mem, io.Discard, &out)).Run(t.Context(), strings.Fields("dump --at 1 /store0"))
	inOrder(t, out.String(), "no directory has the "+lost)
}
