package etcd

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd/bolt"
)

// This file writes a new member directory, as "etcdutl snapshot restore" does. A start with
// --force-new-cluster cannot replace that: it calls the old members while it replays its log.

// Change sets or deletes one key.
type Change struct {
	Key, Value []byte
	Deletes    bool
}

// restoredTerm is the raft term with which a restored member begins.
const restoredTerm = 1

// Restore writes the member directory dir for the only member of a new etcd cluster. The member
// gets the keys of from that have no lease, with the changes as one more revision. It gets neither
// older revisions nor alarms.
func Restore(fs fsys.FS, dir string, from *State, self Member, changes []Change) error {
	snapshot := fmt.Sprintf("%016x-%016x.snap", restoredTerm, from.Index)
	for _, file := range []struct {
		dir, name string
		content   []byte
	}{
		{snapDir, dbName, encodeDatabase(from, self, changes)},
		{snapDir, snapshot, encodeSnapshot(from, self)},
		{walDir, fmt.Sprintf("%016x-%016x.wal", 0, 0), encodeLog(from.Index, self.ID)},
	} {
		parent := fs.PathJoin(dir, file.dir)
		if err := fsys.MakeDir(fs, parent); err != nil {
			return err
		}
		err := fsys.WriteFileSync(fs, fs.PathJoin(parent, file.name), file.content, from.Backend)
		if err != nil {
			return err
		}
		if err := fsys.SyncDir(fs, parent); err != nil {
			return err
		}
	}
	return fsys.SyncDir(fs, dir)
}

// applyChanges returns the keys of the restored member.
func applyChanges(from *State, changes []Change) map[string]KV {
	keys := map[string]KV{}
	for _, kv := range from.Keys {
		if kv.Lease == 0 {
			keys[string(kv.Key)] = kv
		}
	}
	next := from.Revision + 1
	for _, c := range changes {
		if old := keys[string(c.Key)]; c.Deletes {
			delete(keys, string(c.Key))
		} else {
			keys[string(c.Key)] = KV{Key: c.Key, Value: c.Value, Create: cmp.Or(old.Create, next),
				Mod: next, Version: old.Version + 1}
		}
	}
	return keys
}

// encodeDatabase returns snap/db. etcd makes the other buckets at its start.
func encodeDatabase(from *State, self Member, changes []Change) []byte {
	keys, revisions := applyChanges(from, changes), bolt.Bucket{}
	nextSub := map[int64]uint64{}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		kv := keys[name]
		revisions[string(encodeRevision(kv.Mod, nextSub[kv.Mod]))] = encodeKeyValue(kv)
		nextSub[kv.Mod]++
	}
	compacted := encodeRevision(from.Revision, 0)
	buckets := map[string]bolt.Bucket{
		"key":     revisions,
		"members": {strconv.FormatUint(self.ID, 16): encodeJSON(self)},
		"meta": {
			"consistent_index":    binary.BigEndian.AppendUint64(nil, from.Index),
			"term":                binary.BigEndian.AppendUint64(nil, restoredTerm),
			"confState":           fmt.Appendf(nil, `{"voters":[%d]}`, self.ID),
			"scheduledCompactRev": compacted,
			"finishedCompactRev":  compacted,
		},
	}
	if from.ClusterVersion != "" {
		buckets["cluster"] = bolt.Bucket{"clusterVersion": []byte(from.ClusterVersion)}
	}
	return bolt.Build(buckets)
}

func encodeRevision(main int64, sub uint64) []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(main))
	return binary.BigEndian.AppendUint64(append(b, '_'), sub)
}

// treeNode is a node of etcd's version 2 store, from which etcd 3.4 and 3.5 read their members. A
// node without a map of Children is a leaf.
type treeNode struct {
	Path, Value string
	Children    map[string]*treeNode
}

// add returns the node at a path below n. It makes the missing nodes.
func (n *treeNode) add(names ...string) *treeNode {
	for _, name := range names {
		if n.Children == nil {
			n.Children = map[string]*treeNode{}
		}
		if n.Children[name] == nil {
			n.Children[name] = &treeNode{Path: path.Join(n.Path, name)}
		}
		n = n.Children[name]
	}
	return n
}

// encodeSnapshot is the reverse of decodeSnapshot.
func encodeSnapshot(from *State, self Member) []byte {
	root := &treeNode{Path: "/"}
	member := root.add("0", "members", strconv.FormatUint(self.ID, 16))
	member.add("attributes").Value = string(encodeJSON(Attributes{Name: self.Name}))
	member.add("raftAttributes").Value = `{"peerURLs":` + string(encodeJSON(self.PeerURLs)) + "}"
	if from.ClusterVersion != "" {
		root.add("0", "version").Value = from.ClusterVersion
	}
	root.add("1").Children = map[string]*treeNode{} // the keys of version 2, which PD does not use

	voters := encodeNumbers(self.ID)
	metadata := message{}.withBytes(1, voters).withNumber(2, from.Index).withNumber(3, restoredTerm)
	data := message{}.withBytes(1, encodeJSON(struct{ Root *treeNode }{root})).withBytes(2,
		metadata)
	return encodeNumbers(uint64(crc32.Checksum(data, castagnoli))).withBytes(2, data)
}

// encodeLog returns a write-ahead log that ends at the snapshot of an index. The member's id also
// serves as the id of the etcd cluster, so that no member of the old one accepts its messages.
func encodeLog(index, member uint64) []byte {
	const noVote, votersField = 0, 3
	var w logWriter
	w.add(recordCRC, nil)
	w.add(recordMetadata, encodeNumbers(member, member))
	w.add(recordSnapshot,
		encodeNumbers(index, restoredTerm).withBytes(votersField, encodeNumbers(member)))
	w.add(recordState, encodeNumbers(restoredTerm, noVote, index))
	return w.segment
}

func encodeJSON[T any](value T) []byte {
	b, _ := json.Marshal(value) // strings and numbers always encode
	return b
}
