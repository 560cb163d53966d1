package pd

import (
	"maps"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

func TestIsolate(t *testing.T) {
	tiflash := func(address string) string {
		b, _ := (&metapb.Store{Id: 70, Address: address, PeerAddress: address,
			StatusAddress: address,
			Labels:        []*metapb.StoreLabel{{Key: "engine", Value: "tiflash"}}}).Marshal()
		return string(b) + "\xf8\x07\x01" // and a field of a newer release
	}
	const (
		store   = "/pd/1/raft/s/00000000000000000070"
		running = `{"start-ts":471501484172247042,"state":"normal"}`
		paused  = `{"admin-job-type":1,"start-ts":471501484172247042,"state":"stopped"}`
		absent  = "absent"
	)
	cases := map[string][2]string{ // before and after
		store:                      {tiflash("10.0.0.1:1"), tiflash("store-70.invalid:0")},
		"/tidb/br-stream/info/a":   {"task", "task"},
		"/tidb/br-stream/pause/a":  {absent, ""},
		"/tidb/br-stream/info/b":   {"task", "task"},
		"/tidb/br-stream/pause/b":  {"why", "why"},
		"/topology/tidb/h:1/info":  {"{}", absent},
		"/tidb-binlog/v1/pumps/h1": {"{}", absent},

		"/tidb/cdc/default/default/changefeed/info/a":   {running, paused},
		"/tidb/cdc/default/default/changefeed/status/a": {"{}", "{}"},
		"/tidb/cdc/changefeed/info/old":                 {running, paused},
		"/tikv/cdc/changefeed/info/raw":                 {running, paused},
		"/tidb/cdc/changefeed/info/over": {`{"state":"finished"}`,
			`{"state":"finished"}`},
		"/tidb/cdc/changefeed/info/damaged": {"null", "null"},
	}
	for run := range 2 {
		var keys []etcd.KV
		want, got := map[string]string{}, map[string]string{}
		for key, values := range cases {
			if values[run] != absent {
				keys = append(keys, etcd.KV{Key: []byte(key), Value: []byte(values[run])})
			}
			if values[run] != values[1] {
				want[key] = values[1]
			}
		}
		changes, err := Isolate(keys)
		for _, c := range changes {
			got[string(c.Key)] = string(c.Value)
			if c.Deletes {
				got[string(c.Key)] = absent
			}
		}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("run %d: %v\ngot  %q\nwant %q", run, err, got, want)
		}
	}
}
