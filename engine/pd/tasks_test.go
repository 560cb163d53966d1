package pd

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// keysOfBR are those that BR, TiDB and TiKV 8.5 have written in TestSQLBackups of tests/real. Only
// the path of the storage is replaced. TestTasks wants the timestamps of "br log status".
var keysOfBR = map[string]string{
	"/tidb/br-stream/info/nightly-pitr": "\n0\x12.\n," + strings.Repeat("/secret-log", 4) +
		"\x10\x81\x80\xe0\x99\xaa\xb5\xd2\xc5\x06\x18\xff\xff\x8f\xbb\xba\xd6\xad\xf0\r" +
		"\"\fnightly-pitr*\x03*.*0\x03:\x00",
	"/tidb/br-stream/checkpoint/nightly-pitr/central_global": "\x06\x8bI\xabv$\x00\x01",
	"/tidb/br-stream/storage-checkpoint/nightly-pitr/1":      "\x06\x8bI\xabv$\x00\x01",

	"/tidb/br-stream/owner/1ff5a2d269c31953": "237d1afc-ae3b-4e59-9c16-057c0558b440",
	"/tidb/br-stream/ranges/nightly-pitr/m":  "n",
	"/tidb/br-stream/ranges/nightly-pitr/t":  "u",
}

// keysOfCDC follow the sources: no TiCDC has written them.
var keysOfCDC = map[string]string{
	"/tidb/cdc/default/default/changefeed/info/a":   `{"sink-uri":"s3://secret","start-ts":1}`,
	"/tidb/cdc/default/default/changefeed/status/a": `{"checkpoint-ts":470610471291715601}`,
	"/tidb/cdc/default/default/changefeed/status/z": `{"checkpoint-ts":9}`,
	"/tidb/cdc/job/team/changefeed/info/a":          `{"start-ts":"secret"}`,
	"/tidb/cdc/changefeed/info/old":                 `{}`,
	"/tidb/cdc/job/old":                             `{"checkpoint-ts":3}`,
	"/tikv/cdc/changefeed/info/old":                 `{}`,
	"/tikv/cdc/job/old":                             `{"checkpoint-ts":4}`,

	"/tidb/cdc/__backup__/0/tidb/cdc/changefeed/info/b": `{}`,
}

func TestTasks(t *testing.T) {
	for _, c := range []struct {
		keys map[string]string
		want []pdstate.ReplicationTask
		bad  int
	}{
		{keysOfBR, []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "nightly-pitr",
			Start: 471551583221972993, Checkpoint: 471551586760654849}}, 0},
		{keysOfCDC, []pdstate.ReplicationTask{{Program: pdstate.TiCDC, Name: "old", Checkpoint: 3},
			{Program: pdstate.TiCDC, Name: "a", Start: 1, Checkpoint: 470610471291715601},
			{Program: pdstate.TiCDC, Name: "job/team/a"},
			{Program: pdstate.TiKVCDC, Name: "old", Checkpoint: 4}}, 1},
		{map[string]string{"/tidb/br-stream/info/a/\xff": "\x0a\x7fsecret",
			"/tidb/br-stream/checkpoint/a/\xff/central_global": "short",
			"/tidb/br-stream/checkpoint/a/\xff/store/1":        be(9),
			"/tidb/br-stream/storage-checkpoint/a/\xff/1":      be(5),
			"/tidb/br-stream/storage-checkpoint/a/\xff/2":      be(4)},
			[]pdstate.ReplicationTask{{Program: pdstate.BR, Name: "a/\uFFFD", Checkpoint: 5}}, 2},
	} {
		k, err := decode("pd", view(basic(t, c.keys)))
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(k.Tasks, c.want) || len(k.Bad) != c.bad || len(k.Unknown) > 0 {
			t.Errorf("feeds %#v, undecodable %q, unknown %v", k.Tasks, k.Bad, k.Unknown)
		}
		if all, err := json.Marshal(k); err != nil || strings.Contains(string(all), "secret") {
			t.Errorf("%v: %s", err, all)
		}
	}
}

func TestPauseTasksChangesOnlyTheNamedOnes(t *testing.T) {
	const info = "/tidb/cdc/default/default/changefeed/info/"
	keys := map[string]string{"/tidb/br-stream/info/log": "\x10\x01",
		info + "a": `{"sink-uri":"tidb://db","state":"warning"}`, info + "b": `{"state":"failed"}`,
		info + "new": `{"start-ts":2}`, "/topology/tidb/db:4000/info": "{}"}
	changes, err := PauseTasks(view(keys).Keys, []pdstate.ReplicationTask{
		{Program: pdstate.BR, Name: "log", Start: 1}, {Program: pdstate.TiCDC, Name: "a"},
		{Program: pdstate.TiCDC, Name: "b"}, {Program: pdstate.TiCDC, Name: "new", Start: 1}})
	if err != nil || len(changes) != 2 {
		t.Fatal(changes, err)
	}
	for _, c := range changes {
		keys[string(c.Key)] = string(c.Value)
	}
	k, err := decode("pd", view(keys))
	want := []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "log", Start: 1,
		State: "stopped"},
		{Program: pdstate.TiCDC, Name: "a", State: "stopped", ToMySQL: true},
		{Program: pdstate.TiCDC, Name: "b", State: "failed"},
		{Program: pdstate.TiCDC, Name: "new", Start: 2}}
	if err != nil || !slices.Equal(k.Tasks, want) {
		t.Errorf("%#v, %v", k.Tasks, err)
	}
}

// The replication tasks must survive JSON, because the hash of a plan covers them.
func FuzzTasks(f *testing.F) {
	for _, keys := range []map[string]string{keysOfBR, keysOfCDC} {
		for key, value := range keys {
			f.Add(key, value)
		}
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		k, err := decode("pd", view(map[string]string{key: value}))
		if err != nil {
			return
		}
		var again []pdstate.ReplicationTask
		text, _ := json.Marshal(k.Tasks)
		if err := json.Unmarshal(text, &again); err != nil || !slices.Equal(again, k.Tasks) {
			t.Errorf("%#v becomes %#v: %v", k.Tasks, again, err)
		}
	})
}
