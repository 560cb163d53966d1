package kube

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// A hold outlasts one command: a repair stops the pods, and resume starts them later, perhaps from
// another machine. So the state of the hold is kept in Kubernetes, as JSON in the ConfigMap
// tikv-repair-<cluster>. This file reads and writes that ConfigMap.

const (
	recordFormat = 1
	// ownLabel has the name of the cluster, on all objects that this package makes.
	ownLabel = "tikv-repair/cluster"
	// maxRecord is what a ConfigMap can hold, with room for its metadata.
	maxRecord = 1000 << 10
	// maxResume bounds the state of resume when it is unpacked.
	maxResume = 256 << 20
)

// record is the content of the ConfigMap. It has no keys or rows of the database. If there is no
// hold, Pods is empty.
type record struct {
	Format int `json:"format"`
	// Pods are the servers that the hold keeps stopped. IsEntire means that the hold is for the
	// entire cluster, and that tidb-operator is paused. Out are the servers that the repair has
	// left out.
	Pods     []string `json:"pods"`
	IsEntire bool     `json:"whole,omitempty"`
	Out      []string `json:"left_out,omitempty"`

	// The state before the hold: spec.paused, the replicas of each StatefulSet, and the pods that
	// existed.
	WasPaused bool           `json:"was_paused,omitempty"`
	Replicas  map[string]int `json:"replicas,omitempty"`
	Existed   []string       `json:"existed,omitempty"`

	// Started are the roles that resume has begun to start. Finishing is set when the end of the
	// hold begins.
	Started   []deploy.Role `json:"started,omitempty"`
	Finishing bool          `json:"finishing,omitempty"`
	// Packed is the state file of the command resume, compressed with gzip.
	Packed []byte `json:"resume,omitempty"`

	// These two are not stored. resume is Packed, uncompressed. saved is true if the ConfigMap
	// exists.
	resume []byte
	saved  bool
}

func (c *cluster) recordName() string { return "tikv-repair-" + c.name }

// readRecord decodes m into c.record. m is nil if the ConfigMap does not exist.
func (c *cluster) readRecord(m *configMap) error {
	c.record = record{saved: m != nil}
	if m == nil || m.Data["hold"] == "" { // without that key, it holds no pod
		return nil
	}
	err := json.Unmarshal([]byte(m.Data["hold"]), &c.record)
	if err == nil && c.record.Packed != nil {
		c.record.resume, err = unpack(c.record.Packed)
	}
	if err != nil || c.record.Format != recordFormat {
		return &errs.Error{Class: errs.ErrUnsupported, Op: "read", Path: "ConfigMap " + m.Name,
			Reason: "it is damaged, or of a later version", Err: err,
			Advice: hint.Words("use the version that has begun the repair")}
	}
	return nil
}

// saveRecord replaces the record.
func (c *cluster) saveRecord(ctx context.Context, r record) error {
	verb := "create"
	if c.record.saved {
		verb = "replace"
	}
	r.Format, r.saved = recordFormat, true
	m := configMap{c.newObject("ConfigMap", c.recordName()),
		map[string]string{"hold": string(encode(r))}}
	if _, err := send(ctx, c.kubectl, []configMap{m}, verb); err != nil {
		return err
	}
	c.record = r
	return nil
}

func (c *cluster) deleteRecord(ctx context.Context) error {
	err := c.run(ctx, "delete", "configmap", c.recordName(), "--ignore-not-found", "--wait=false")
	if err == nil {
		c.record = record{}
	}
	return err
}

func (c *cluster) newObject(kind, name string) object {
	return object{"v1", kind, metadata{Name: name, Labels: map[string]string{ownLabel: c.name}}}
}

// KeepResume saves the state file of the command resume in the record, so that another machine can
// continue an interrupted run. If the state is too large, it only warns.
func (c *cluster) KeepResume(ctx context.Context, state []byte) error {
	r := c.record
	r.resume, r.Packed = state, pack(state)
	if len(encode(r)) > maxRecord {
		c.console.Warn("the state of resume is too large for a ConfigMap. If it is interrupted, " +
			"run it again on this machine")
		return nil
	}
	return c.saveRecord(ctx, r)
}

func pack(b []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(b) // a buffer has no errors
	_ = w.Close()
	return packed.Bytes()
}

func unpack(packed []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxResume))
}
