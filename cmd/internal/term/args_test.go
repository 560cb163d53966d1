package term

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// appWithTime has the command dump, with the flag --at. The directory DATA exists.
func appWithTime(t testing.TB) *App {
	mem := vfs.NewMem()
	if err := mem.MkdirAll("DATA", 0o700); err != nil {
		t.Fatal(err)
	}
	dump := &cobra.Command{Use: "dump"}
	dump.Flags().String("at", "", "time `T` to read at")
	a := &App{Root: &cobra.Command{Use: "tikv-repair"}, disk: memfs.New(mem)}
	a.Root.AddCommand(dump)
	return a
}

// A time without quotes keeps all its words, even wrong ones, and takes no other argument.
func TestUnquotedTimeIsJoined(t *testing.T) {
	a := appWithTime(t)
	for _, typed := range []string{"2026-12-30 20:48:31 +08:00", "2026-12-30 20:48:31 -05:00",
		"2026-12-30 8:48 pm cst", "2026-12-30 20:48 GMT-08:00", "20261230-20:48:31 -0500 EST",
		"[2026/12/30 20:48:31.123 -05:00]", "Wed Dec 30 20:48:31 -03 2026", "2026-12-30",
		"2026年 12月 30日 水曜日 21:48:31 JST", "西元2026年12月30日 (週三) 20時48分31秒 CST",
		"Wed Dec 30 2026 20:48:31 GMT+0800 (China Standard Time)", "2026-12-30 20：48：31 +08：00",
		"txnStartTS: 470610466230763527", "470610466230763527", "consistent"} {
		for _, next := range []string{"DATA", "/UTC", "store1", "db1:data", "10.0.0.1:/data", "-n",
			"--json", "--"} {
			args := slices.Concat([]string{"dump", "--at"}, strings.Fields(typed), []string{next})
			got, err := a.joinValues(args)
			want := []string{"dump", "--at", typed, next}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%q, %v, want %q", got, err, want)
			}
		}
	}
}

// With --tiup, the argument after a time can be a host, which is neither a path nor HOST:DIR.
func TestQuotedTimeTakesNoOtherWord(t *testing.T) {
	args := []string{"dump", "--at", "2026-12-30 20:48:31 UTC", "10.0.1.1", "db1"}
	if got, err := appWithTime(t).joinValues(slices.Clone(args)); !slices.Equal(got, args) {
		t.Errorf("%q, %v", got, err)
	}
}

// Joining loses no word, changes no order, and leaves a directory alone.
func FuzzJoinValues(f *testing.F) {
	f.Add("2026-12-30 20:48:31 -05:00 h1:/data")
	f.Add("Wed Dec 30 --at=1 UTC")
	a := appWithTime(f)
	f.Fuzz(func(t *testing.T, line string) {
		args := slices.Concat([]string{"dump", "--at", "2026-12-30"}, strings.Fields(line),
			[]string{"DATA"})
		got, err := a.joinValues(slices.Clone(args))
		if err != nil || strings.Join(got, " ") != strings.Join(args, " ") ||
			got[len(got)-1] != "DATA" {
			t.Errorf("%q became %q, %v", args, got, err)
		}
	})
}
