package pd

import (
	"encoding/json"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file decodes the replication tasks (docs/internals/formats/pd-data.md section 14).
// A replication task exists if its "info" key does, even if the value is unreadable. Other keys
// have its checkpoint.

// errTaskRecord replaces the errors of parsers. These can quote the record, which has passwords.
var errTaskRecord = errors.New("the record does not decode")

// taskID connects the keys of one replication task.
type taskID struct {
	program pdstate.TaskProgram
	name    string
}

// newTaskID replaces bytes that JSON cannot keep: they would change the hash of a stored plan.
func newTaskID(program pdstate.TaskProgram, name string) taskID {
	return taskID{program, strings.ToValidUTF8(name, "\uFFFD")}
}

// stopped is the state of a paused replication task.
const stopped = "stopped"

// idleStates are those in which TiCDC does not run a changefeed.
var idleStates = []string{stopped, "failed", "finished", "removed"}

func (id taskID) newTask(start uint64) pdstate.ReplicationTask {
	return pdstate.ReplicationTask{Program: id.program, Name: id.name, Start: mvcc.TS(start)}
}

// completeTasks adds the facts that have keys of their own.
func (d *decoder) completeTasks() {
	for i, f := range d.k.Tasks {
		id := taskID{f.Program, f.Name}
		d.k.Tasks[i].Checkpoint = d.checkpoints[id]
		if slices.Contains(d.paused, id) {
			d.k.Tasks[i].State = stopped
		}
	}
}

func (d *decoder) decodeLogPause(_ etcd.KV, args []string) error {
	d.paused = append(d.paused, newTaskID(pdstate.BR, args[0]))
	return nil
}

func (d *decoder) decodeLogBackup(kv etcd.KV, args []string) error {
	start, err := parseStartOfLogBackup(kv.Value)
	d.k.Tasks = append(d.k.Tasks, newTaskID(pdstate.BR, args[0]).newTask(start))
	return err
}

// parseStartOfLogBackup returns the start_ts of a brpb.StreamBackupTaskInfo.
func parseStartOfLogBackup(info []byte) (start uint64, _ error) {
	const startField = 2
	for len(info) > 0 {
		field, wireType, size := protowire.ConsumeField(info)
		if size < 0 {
			return 0, errTaskRecord
		}
		if field == startField && wireType == protowire.VarintType {
			_, _, tagSize := protowire.ConsumeTag(info)
			start, _ = protowire.ConsumeVarint(info[tagSize:])
		}
		info = info[size:]
	}
	return start, nil
}

// decodeGlobalCheckpoint skips the checkpoints of single stores and regions, which can be ahead of
// the task.
func (d *decoder) decodeGlobalCheckpoint(kv etcd.KV, args []string) error {
	if path.Base(args[0]) != "central_global" {
		return nil
	}
	return d.decodeLogCheckpoint(kv, args)
}

// decodeLogCheckpoint reads a key that ends with TASK/WRITER. Each such key has a checkpoint of the
// entire task, so the highest one counts.
func (d *decoder) decodeLogCheckpoint(kv etcd.KV, args []string) error {
	ts, err := u64be(kv.Value)
	id := newTaskID(pdstate.BR, path.Dir(args[0]))
	d.checkpoints[id] = max(d.checkpoints[id], mvcc.TS(ts))
	return err
}

// changefeedID returns the id in a key. args are its cluster, namespace and name, or only the name.
func changefeedID(kv etcd.KV, args []string) taskID {
	program := pdstate.TiCDC
	if strings.HasPrefix(string(kv.Key), "/tikv/") {
		program = pdstate.TiKVCDC
	}
	return newTaskID(program, strings.TrimPrefix(strings.Join(args, "/"), "default/default/"))
}

var mysqlURI = regexp.MustCompile(`(?i)^(mysql|tidb)(\+ssl)?:`)

func (d *decoder) decodeChangefeed(kv etcd.KV, args []string) error {
	var info struct {
		Start uint64 `json:"start-ts"`
		State string `json:"state"`
		Sink  string `json:"sink-uri"`

		Target   uint64         `json:"target-ts"`
		Upstream uint64         `json:"upstream-id"`
		Config   map[string]any `json:"config"`
		// ID is an object in the new architecture, and absent in the old one.
		ID any `json:"id"`
	}
	err := json.Unmarshal(kv.Value, &info)
	f := changefeedID(kv, args).newTask(info.Start)
	f.ToMySQL, f.KeepsStart = mysqlURI.MatchString(info.Sink), info.ID != nil
	cyclic, _ := info.Config["cyclic-replication"].(map[string]any) // up to TiCDC 6.1
	f.IsTwoWay = info.Config["bdr-mode"] == true || cyclic["enable"] == true
	switch {
	case !f.ToMySQL || err != nil || info.Config == nil:
	case info.Target != 0:
		f.Setting = "target-ts"
	case info.Upstream != 0 && info.Upstream != d.k.ClusterID.Value:
		f.Setting = "upstream-id"
	case !hasHarmlessParameters(info.Sink):
		f.Setting = "sink-uri"
	default:
		f.Setting = findSpecialSetting("", info.Config)
		f.IsPlain = f.Setting == ""
	}
	if slices.Contains(idleStates, info.State) {
		f.State = info.State
	}
	d.k.Tasks = append(d.k.Tasks, f)
	if err != nil {
		return errTaskRecord
	}
	return nil
}

func (d *decoder) decodeChangefeedStatus(kv etcd.KV, args []string) error {
	var status struct {
		Checkpoint uint64 `json:"checkpoint-ts"`
	}
	if err := json.Unmarshal(kv.Value, &status); err != nil {
		return errTaskRecord
	}
	d.checkpoints[changefeedID(kv, args)] = mvcc.TS(status.Checkpoint)
	return nil
}

// decodeDrainer reads a node.Status of pingcap/tidb-binlog.
func (d *decoder) decodeDrainer(kv etcd.KV, args []string) error {
	var status struct {
		State      string `json:"state"`
		Checkpoint uint64 `json:"maxCommitTS"`
	}
	err := json.Unmarshal(kv.Value, &status)
	id := newTaskID(pdstate.Drainer, args[0])
	f := id.newTask(0)
	f.State = map[string]string{"paused": stopped, "offline": "removed"}[status.State]
	d.k.Tasks, d.checkpoints[id] = append(d.k.Tasks, f), mvcc.TS(status.Checkpoint)
	if err != nil {
		return errTaskRecord
	}
	return nil
}

// TiCDC names its service safe point "ticdc-CLUSTER-ETCDID". While a changefeed starts, it has
// another one with a suffix, which expires within an hour.
var (
	cdcSafePoint       = regexp.MustCompile(`^ticdc-[\w-]+-\d+$`)
	temporarySafePoint = regexp.MustCompile(`-\d+-(creating|resuming|initializing)-`)
)

func (k *MemberState) listCDCSafePoints() (ids []string) {
	for _, s := range k.GC.Services {
		if cdcSafePoint.MatchString(s.ServiceID) && !temporarySafePoint.MatchString(s.ServiceID) {
			ids = append(ids, s.ServiceID)
		}
	}
	return ids
}

// PauseTasks returns the changes that pause some replication tasks. keys must have all keys of
// their programs. A task that does not run needs no change, and no key can pause a Drainer.
func PauseTasks(keys []etcd.KV, tasks []pdstate.ReplicationTask) ([]etcd.Change, error) {
	return Isolate(slices.DeleteFunc(slices.Clone(keys), func(kv etcd.KV) bool {
		if strings.HasPrefix(string(kv.Key), pausePrefix) {
			return false
		}
		k, err := decode("", &etcd.State{Keys: []etcd.KV{kv}})
		return err != nil || len(k.Tasks) == 0 || k.Tasks[0].Program == pdstate.Drainer ||
			!slices.ContainsFunc(tasks, k.Tasks[0].Same)
	}))
}
