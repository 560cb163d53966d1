package term

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// sample has each kind of block. name stands wherever a user's text can.
func sample(name string) *Doc {
	d := new(Doc)
	d.Title("Reset %s", name)
	s := d.Section("Data loss")
	s.Field("certain", "rows of %s", name)
	s.Verbose().Field("for experts", "region 4")
	t := s.Table("TABLE", "ROWS").Right(1)
	t.Limit = 1
	t.Add(name, 12)
	t.Add("b", 100000)
	t.Add("c", 1)
	s.Item(Changed, "2 regions")
	d.Gap()
	next := hint.Say("`mend %D`; or: `--force=empty-region`", name)
	d.Problems(slices.Repeat([]problem.Record{{Name: "empty-region", Severity: problem.Error,
		Where: name, What: "no replica", Advice: next}}, 4))
	d.Verbatim(name)
	d.Verdict(Failed, "Refused.")
	return d
}

func TestDoc(t *testing.T) {
	want := "Reset a\n\nData loss\n  certain  rows of a\n  TABLE  ROWS\n  a        12\n" +
		"  and 2 more; --verbose lists all\n  ~ 2 regions\n\n" + strings.Repeat(
		"error empty-region, a\n  no replica\n  next: tikv-repair mend a; or: --force=empty-region\n",
		3) + "and 1 more empty-region; --verbose lists all\na\nRefused.\n"
	if got := sample("a").String(); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	got := sample("a").Text(Format{Verbose: true})
	if !strings.Contains(got, "  certain      rows of a\n  for experts  region 4\n") ||
		!strings.Contains(got, "  b      100000\n") || strings.Contains(got, "more") {
		t.Error(got)
	}
}

// Tables and texts fit a terminal of any width, and lose nothing. Commands stay whole.
func TestFold(t *testing.T) {
	var d Doc
	d.Table("plan", "command", "begun", "state", "backup").Add("plan-20261224T013157Z-0848b5",
		"apply", "2026-12-24T01:31:57Z", "done", "3 files, 1.5MiB")
	d.Section("Title").Field("name", "%s", strings.Repeat("word ", 70))
	command := hint.Say("`undo %D`", strings.Repeat("/a b", 60))
	d.Line("To go back: %s", command)
	for width := minWidth; width <= maxWidth; width++ {
		got := d.Text(Format{Width: width, Terminal: true})
		folded, whole := strings.CutSuffix(got, "\n"+command.String()+"\n")
		if !whole || !slices.Equal(strings.Fields(got), strings.Fields(d.Text(Format{}))) {
			t.Fatalf("%d columns change the text:\n%s", width, got)
		}
		for line := range strings.SplitSeq(folded, "\n") {
			if n := utf8.RuneCountInString(line); n > width {
				t.Errorf("%d columns, %d used: %s", width, n, line)
			}
		}
	}
}

// A table that is too wide breaks in front of the same columns in all rows.
func TestWideTable(t *testing.T) {
	var d Doc
	table := d.Table("region", "state", "peers", "start", "end", "applied", "flags")
	table.Add(6, "Normal", "7@4 25@8", "keyspace 1 txn", "+inf", 17, "")
	table.Add(10, "Tombstone", "18@5", "-inf", "keyspace 0 raw", 172, "merging")
	const want = `region  state      peers     start           end
    applied  flags
6       Normal     7@4 25@8  keyspace 1 txn  +inf
    17
10      Tombstone  18@5      -inf            keyspace 0 raw
    172      merging
`
	if got := d.Text(Format{Width: 60, Terminal: true}); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

// Only a terminal gets colours, if the operator wants them. The page gets none, and all details.
func TestColors(t *testing.T) {
	for _, c := range []struct{ terminal, wanted bool }{{true, true}, {true, false},
		{false, true}} {
		var out, talk, page bytes.Buffer
		e := memEnv(vfs.NewMem(), &out, &talk)
		e.Colors, e.Terminal = c.wanted, c.terminal
		if c.terminal {
			e.OutColumns = func() int { return 80 }
		}
		a := New(e)
		a.Record(&page)
		if err := a.PrintDoc(sample("error")); err != nil {
			t.Fatal(err)
		}
		a.Warn("mind")
		colors := c.terminal && c.wanted
		if strings.Contains(out.String(), "\x1b[31merror\x1b[0m empty-region, error\n") != colors ||
			strings.Contains(out.String(), "\x1b") != colors ||
			strings.Contains(talk.String(), "\x1b[33mwarning\x1b[0m: mind") != colors ||
			strings.Contains(page.String(), "\x1b") || !strings.Contains(page.String(), "experts") {
			t.Errorf("%+v: %q, %q, %q", c, &out, &talk, &page)
		}
	}
}

func TestControlCharacters(t *testing.T) {
	const evil, shown = "数\x1b[2J\r\u009b\u202e\xff", `数\x1b[2J\x0d\u009b\u202e\xff`
	for _, terminal := range []bool{false, true} {
		var out, talk bytes.Buffer
		e := memEnv(vfs.NewMem(), &out, &talk)
		if terminal {
			e.OutColumns = func() int { return 80 }
		}
		a := New(e)
		for i := range len(evil) { // data, as scan writes it: a buffer may end in a character
			if _, err := io.WriteString(a.Stdout, evil[i:i+1]); err != nil {
				t.Fatal(err)
			}
		}
		if out.String() != shown {
			t.Errorf("terminal %v: data is %q", terminal, &out)
		}
		out.Reset()
		a.ShowDoc(sample(evil))
		a.Say("%s", evil)
		a.Warn("%s", evil)
		a.PrintError(errors.New(evil))
		all := strings.ReplaceAll(out.String()+talk.String(), "\n", "")
		if strings.ContainsFunc(all, hint.IsControl) || strings.Count(all, shown) != 10 {
			t.Errorf("terminal %v: %q", terminal, all)
		}
	}
}

func TestColumnsOfWideCharacters(t *testing.T) {
	for s, want := range map[string]int{"shop.t": 6, "商店.订单": 9, "café…": 5, "ＡＢ": 4} {
		if got := columnsOf(s); got != want {
			t.Errorf("%s takes %d columns, want %d", s, got, want)
		}
	}
}

// An installed program names the installed pages, but changes no path of the operator.
func TestPagesAreLocated(t *testing.T) {
	d := new(Doc)
	d.Line("See docs/errors.md (docs/runbooks/sinks.md#top), not /data/docs/errors.md")
	d.Command("`check docs/start.md`")
	got := d.Text(Format{Manual: "/usr/$1"})
	for _, want := range []string{"See /usr/$1/errors.md (/usr/$1/runbooks/sinks.md#top), not " +
		"/data/docs/errors.md", "check docs/start.md"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}
