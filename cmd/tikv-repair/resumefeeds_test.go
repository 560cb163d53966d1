package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	logBackupKey  = "/tidb/br-stream/info/nightly"
	changefeedKey = "/tidb/cdc/default/default/changefeed/info/orders"
)

// setFeed makes this the only key of a program in PD.
func (p *replay) setFeed(program pdstate.FeedProgram, key, value string) {
	start, end := program.KeyRange()
	ask := must(json.Marshal(map[string][]byte{"key": []byte(start), "range_end": []byte(end)}))
	kv := must(json.Marshal(map[string][]byte{"key": []byte(key), "value": []byte(value)}))
	p.answers["POST /v3/kv/range "+string(ask)] = []exchange{{Status: 200,
		Answer: fmt.Sprintf(`{"kvs":[%s]}`, kv)}}
}

func TestTiupResumeDoesNotWaitForFeeds(t *testing.T) {
	p, pd := withClients(t)
	pd.setFeed(pdstate.BR, logBackupKey, "\x10\x01")
	pd.setFeed(pdstate.TiCDC, changefeedKey, `{"sink-uri":"mysql://root:secret@db"}`)
	pd.tikvStopped()
	out, _ := p.want(0, "resume", "resume does not wait")
	stop := "log stop --task-name nightly --pd " + pd.URL
	inOrder(t, out, "1. Stop the log backup", "$ tiup br:v", stop, "deleterange", "Left for you",
		stop, `changefeeds: "orders"`, "deleterange", "Take a new full backup",
		"restores wrong data", "start the other clients", `recreate the changefeeds: "orders"`)
	if strings.Contains(out, "secret") {
		t.Error(out)
	}
}

// A later run must not advise to stop the task that has replaced the old one.
func TestResumeLeavesOnlyTheOldFeeds(t *testing.T) {
	t.Parallel()
	pd := playPD(t)
	pd.setFeed(pdstate.BR, logBackupKey, "\x10\x01")
	args := append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, lost3(t)...)
	_, out := runApp(t, args...)
	inOrder(t, out, "does not wait", "br log stop", "Start TiKV now", "Left for you", "br log stop")
	pd.setFeed(pdstate.BR, logBackupKey, "\x10\x02")
	if status, out := runApp(t, args...); status != 0 || strings.Contains(out, "log stop") {
		t.Error(status, out)
	}
}

func TestResumeDemandsAFullBackupIfAnEditLosesRows(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fixture, store, region string
		loses                  bool
	}{{"multi5-lost3", "store1", "61", false}, {"single-titan", "data", "4", true}} {
		dir := filepath.Join(fixtures.Dir(t, c.fixture), c.store)
		status, out := runApp(t, "tombstone", "--regions", c.region, "--force=last-replica",
			"--yes", dir)
		if status != 0 {
			t.Fatal(status, out)
		}
		_, out = runApp(t, "inspect", "--pd-steps", dir)
		if strings.Contains(out, "Take a new full backup") != c.loses {
			t.Error(c.fixture, out)
		}
	}
}
