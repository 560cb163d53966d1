package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Each of these refusals names its cause.
func TestInputAsPeopleTypeIt(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	const directory, at = "takes the data directory", "2026-12-30T12:48:31.000Z"
	for _, c := range []struct {
		status     int
		line, want string
	}{
		{16, "check --rsh false --pd http://127.0.0.1:2379", directory},
		{16, "recover -n --rsh false --pd 127.0.0.1:2379,127.0.0.1:2381", directory},
		{16, "reset -n --rsh false --to-ts 1 --pd=[::1]:2379", directory},
		{0, "tables --at 2026-12-30 07:48:31 -05:00", at},
		{0, "tables --at 2026年 12月 30日 水曜日 21:48:31 JST", at},
		{0, "tables --at [BackupTS=471501350109446143]", at},
		{16, "tables --at 2026年 12月 30日 星期三 20:48:31 CST", "2026-12-30T20:48:31+hh:mm"},
		{16, "unsafe-recover remove-fail-stores -s 1,2", "tikv-repair recover --help"},
		{16, "--data-dir /store0 bad-regions", "tikv-repair check --help"},
	} {
		out, said := runOn(t, mem, c.status, append(strings.Fields(c.line), storeTrio...)...)
		contains(t, out+said, c.want)
	}
}

func TestLinkBesideItsTargetIsReadOnce(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "single-default")
	data, link := filepath.Join(dir, "data"), filepath.Join(dir, "link")
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"check --quick", "dump --at consistent"} {
		want, _ := runApp(t, append(strings.Fields(line), data)...)
		status, out := runApp(t, append(strings.Fields(line), data, link)...)
		if status != want || !strings.Contains(out, "read once") ||
			strings.Contains(out, "copies") {
			t.Errorf("%s: status %d, want %d\n%.2000s", line, status, want, out)
		}
	}
	report := filepath.Join(dir, "report")
	_, collected := runApp(t, "collect", "-o", report, data, link)
	status, planned := runApp(t, "plan", "-o", filepath.Join(dir, "plan"), report)
	if status != 0 || !strings.Contains(collected, "read once") {
		t.Errorf("plan: status %d\n%s%.2000s", status, collected, planned)
	}
}
