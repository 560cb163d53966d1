package pd

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

func decodeOneTask(t *testing.T, key, value string) pdstate.ReplicationTask {
	t.Helper()
	k, err := decode("pd", view(basic(t, map[string]string{key: value})))
	if err != nil || len(k.Tasks) != 1 || len(k.Bad)+len(k.Unknown) > 0 {
		t.Fatalf("%s: %v, %+v", value, err, k)
	}
	return k.Tasks[0]
}

func TestOnlyKnownSettingsAreHarmless(t *testing.T) {
	const key, plain = "/tidb/cdc/default/default/changefeed/info/a", ""
	for fields, want := range map[string]string{
		`"config":{"memory-quota":1,"bdr-mode":false,"new":null}`:           plain,
		`"config":{"filter":{"rules":["*.*"],"event-filters":[]}}`:          plain,
		`"config":{"sink":{"mysql-config":{"worker-count":4}}}`:             plain,
		`"config":{"cyclic-replication":{"enable":false,"replica-id":0}}`:   plain,
		`"config":{},"sink-uri":"tidb://u:p@db/?time-zone=&safe-mode=true"`: plain,

		`"config":{"bdr-mode":true}`:                                 "bdr-mode",
		`"config":{"cyclic-replication":{"enable":true}}`:            "cyclic-replication.enable",
		`"config":{"filter":{"rules":["*.*","!*.accounts"]}}`:        "filter.rules",
		`"config":{"filter":{"event-filters":[{}]}}`:                 "filter.event-filters",
		`"config":{"filter":{"ignore-txn-start-ts":[1]}}`:            "filter.ignore-txn-start-ts",
		`"config":{"filter":{"do-dbs":["shop"]}}`:                    "filter.do-dbs",
		`"config":{"sink":{"dispatchers":[{"target-schema":"x"}]}}`:  "sink.dispatchers",
		`"config":{"sink":{"mysql-config":{"new":1}}}`:               "sink.mysql-config.new",
		`"config":{"replicate-deletes":false}`:                       "replicate-deletes",
		`"config":{"new":{}}`:                                        "new",
		`"config":{"filter":7}`:                                      "filter",
		`"config":{},"target-ts":9`:                                  "target-ts",
		`"config":{},"upstream-id":12345`:                            "upstream-id",
		`"config":{},"sink-uri":"mysql://db/?secret=1&safe-mode=on"`: "sink-uri",
		`"config":{},"sink-uri":"mysql://u:%secret@db"`:              "sink-uri",
	} {
		f := decodeOneTask(t, key, `{"sink-uri":"mysql://db",`+fields+`}`)
		isTwoWay := want == "bdr-mode" || strings.HasPrefix(want, "cyclic")
		if f.Setting != want || f.IsPlain != (want == plain) || f.IsTwoWay != isTwoWay {
			t.Errorf("%s: %#v", fields, f)
		}
	}
	for _, info := range []string{`{"sink-uri":"mysql://db"}`, `{"sink-uri":"s3://","config":{}}`} {
		if decodeOneTask(t, key, info).IsPlain {
			t.Error(info, "is plain")
		}
	}
	if !decodeOneTask(t, key, `{"id":{"display":{"name":"a"}}}`).KeepsStart {
		t.Error("the new architecture is not recognized")
	}
}

func TestDrainersAreTasks(t *testing.T) {
	const key = "/tidb-binlog/v1/drainers/db:8249"
	for state, want := range map[string]string{"online": "", "pausing": "", "paused": "stopped",
		"offline": "removed"} {
		record := `{"state":"` + state + `","maxCommitTS":471551586760654849}`
		f := decodeOneTask(t, key, record)
		if f != (pdstate.ReplicationTask{Program: pdstate.Drainer, Name: "db:8249", State: want,
			Checkpoint: 471551586760654849}) {
			t.Errorf("%s: %#v", state, f)
		}
		pd := pdstate.ClusterState{Tasks: []pdstate.ReplicationTask{f}}
		changes, err := PauseTasks(view(map[string]string{key: record}).Keys, pd.Tasks)
		if len(changes) > 0 || err != nil || pd.LastCheckpoint() != 0 {
			t.Errorf("%s: %v, %v; stores worked until %d", state, changes, err, pd.LastCheckpoint())
		}
	}
}
