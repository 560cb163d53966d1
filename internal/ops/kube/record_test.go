package kube

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// A hold of release 0.5.0 opens whole. Its ConfigMap has each field of format 1.
func TestReleasedRecord(t *testing.T) {
	read := func(name string) []byte {
		b, err := os.ReadFile("../../../tests/promise/f488a93/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var m configMap
	var c cluster
	if err := json.Unmarshal(read("configmap.json"), &m); err != nil {
		t.Fatal(err)
	}
	err := c.readRecord(&m)
	want := record{Format: 1, Pods: []string{"basic-pd-0", "basic-tikv-0"}, IsEntire: true,
		Out: []string{"basic-tikv-1"}, WasPaused: true, Replicas: map[string]int{"basic-tikv": 2},
		Existed: []string{"basic-pd-0"}, Started: []deploy.Role{deploy.PD}, Finishing: true,
		Packed: c.record.Packed, resume: read("resume-before-tikv.json"), saved: true}
	if err != nil || !reflect.DeepEqual(c.record, want) {
		t.Errorf("%v: got %+v", err, c.record)
	}
}
