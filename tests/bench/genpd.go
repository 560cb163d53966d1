package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file writes the directory of a stopped PD with one member. See engine/pd/etcd for the
// formats.

const (
	pdAddress = "127.0.0.1:2379"
	pdPeerURL = "http://127.0.0.1:2380"
	pdMember  = 1
)

func pdConfig(replicas int) string {
	return fmt.Sprintf(`{"cluster-version":"8.5.7","replication":{"max-replicas":%d,`+
		`"location-labels":"","strictly-match-label":"false","enable-placement-rules":"false"},`+
		`"schedule":{"leader-schedule-limit":4,"region-schedule-limit":2048,`+
		`"replica-schedule-limit":64,"merge-schedule-limit":8,"hot-region-schedule-limit":4}}`,
		replicas)
}

func hostOf(store int) string { return fmt.Sprint("tikv", store) }

// pdRecords returns the keys of etcd for a cluster in which each store has each region.
func pdRecords(stores int) map[string][]byte {
	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	nanoseconds := func(t time.Time) []byte { return number(uint64(t.UnixNano())) }
	root := fmt.Sprintf("/pd/%d/", uint64(clusterID))
	cluster := &metapb.Cluster{Id: clusterID, MaxPeerCount: uint32(stores)}
	all := map[string][]byte{"/pd/cluster_id": number(clusterID)}
	for key, value := range map[string][]byte{
		"alloc_id":      number(1_000_000),
		"config":        []byte(pdConfig(stores)),
		"gc/safe_point": fmt.Appendf(nil, "%x", uint64(safePoint)),
		"leader": marshal(&pdpb.Member{Name: "pd", MemberId: pdMember,
			PeerUrls: []string{pdPeerURL}, ClientUrls: []string{"http://" + pdAddress}}),
		"raft":                            marshal(cluster),
		"raft/min_resolved_ts":            fmt.Appendf(nil, "%x", uint64(ago(10*time.Second))),
		"raft/status/raft_bootstrap_time": nanoseconds(longAgo.Time().Add(-time.Hour)),
		"timestamp":                       nanoseconds(outageTime.Add(3 * time.Second)),
	} {
		all[root+key] = value
	}
	for id := 1; id <= stores; id++ {
		all[fmt.Sprintf("%sraft/s/%020d", root, id)] = marshal(&metapb.Store{Id: uint64(id),
			Address: hostOf(id) + ":20160", Version: "8.5.7", NodeState: metapb.NodeState_Serving,
			LastHeartbeat: outageTime.UnixNano()})
	}
	return all
}

// message encodes protobuf fields with the numbers from 1. Each is an int or a []byte.
func message(fields ...any) (b []byte) {
	for i, field := range fields {
		switch number := protowire.Number(i + 1); v := field.(type) {
		case int:
			b = protowire.AppendTag(b, number, protowire.VarintType)
			b = protowire.AppendVarint(b, uint64(v))
		case []byte:
			b = protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), v)
		}
	}
	return b
}

// writePD writes etcd's database, and a log with one entry that the database has applied.
func writePD(dir string, records map[string][]byte) error {
	const index, etcdTerm, etcdCluster = 1, 1, 2
	snap, wal := filepath.Join(dir, "member", "snap"), filepath.Join(dir, "member", "wal")
	if err := errors.Join(os.MkdirAll(snap, 0o700), os.MkdirAll(wal, 0o700)); err != nil {
		return err
	}
	const metadata, entry, hardState, snapshot = 1, 2, 3, 5
	log := etcdLog([]etcdRecord{{metadata, message(pdMember, etcdCluster)},
		{snapshot, message(0, 0)}, {entry, message(0, etcdTerm, index)},
		{hardState, message(etcdTerm, pdMember, index)}})
	err := os.WriteFile(filepath.Join(wal, fmt.Sprintf("%016x-%016x.wal", 0, 0)), log, 0o600)
	if err != nil {
		return err
	}
	db, err := bbolt.Open(filepath.Join(snap, "db"), 0o600, nil)
	if err != nil {
		return err
	}
	return errors.Join(db.Update(func(tx *bbolt.Tx) (failed error) {
		set := func(bucket string, key, value []byte) {
			b, err := tx.CreateBucketIfNotExists([]byte(bucket))
			if err == nil {
				err = b.Put(key, value)
			}
			failed = errors.Join(failed, err)
		}
		be := binary.BigEndian
		set("meta", []byte("consistent_index"), be.AppendUint64(nil, index))
		set("members", fmt.Appendf(nil, "%x", pdMember),
			fmt.Appendf(nil, `{"id":%d,"name":"pd","peerURLs":[%q]}`, pdMember, pdPeerURL))
		for i, key := range slices.Sorted(maps.Keys(records)) {
			revision := 2 + i
			set("key", be.AppendUint64(append(be.AppendUint64(nil, uint64(revision)), '_'), 0),
				message([]byte(key), revision, revision, 1, records[key]))
		}
		return failed
	}), db.Close())
}

type etcdRecord struct {
	kind int
	data []byte
}

func etcdLog(all []etcdRecord) (log []byte) {
	var sum uint32
	for _, r := range all {
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), r.data)
		b := message(r.kind, int(sum), r.data)
		length, padding := uint64(len(b)), -len(b)&7
		if padding > 0 {
			length |= uint64(0x80|padding) << 56
		}
		log = slices.Concat(binary.LittleEndian.AppendUint64(log, length), b, make([]byte, padding))
	}
	return log
}
