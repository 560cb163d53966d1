package pd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// The keys of a copied PD lead to the original cluster, and to its backups. This file has the
// changes that end that. docs/internals/formats/pd-data.md section 15 lists all stored addresses
// and tasks.

var (
	storeKey      = regexp.MustCompile(`^/pd/\d+/raft/s/0*(\d+)$`)
	changefeedKey = regexp.MustCompile(`^/ti(db|kv)/cdc/([^/]+/[^/]+/)?changefeed/info/`)
	registryKey   = regexp.MustCompile(`^/(topology|tidb-binlog)/`)
)

const (
	logBackupPrefix = "/tidb/br-stream/info/"
	pausePrefix     = "/tidb/br-stream/pause/"
)

// IsolatedDirs returns the directories of etcd whose keys Isolate needs.
func IsolatedDirs(clusterID uint64) []string {
	return []string{fmt.Sprintf("/pd/%d/raft/s", clusterID), "/tidb/br-stream", "/tidb/cdc",
		"/tikv/cdc", "/topology", "/tidb-binlog"}
}

// Isolate returns the changes after which PD hands out no old address, and no log backup or
// changefeed runs. There are none for keys that it has changed before. It skips the keys that
// expire with a lease.
func Isolate(keys []etcd.KV) (changes []etcd.Change, _ error) {
	paused := map[string]bool{}
	for _, kv := range keys {
		if task, isPause := strings.CutPrefix(string(kv.Key), pausePrefix); isPause {
			paused[task] = true
		}
	}
	for _, kv := range keys {
		value := kv.Value
		task, isLogBackup := strings.CutPrefix(string(kv.Key), logBackupPrefix)
		var err error
		switch store := storeKey.FindSubmatch(kv.Key); {
		case kv.Lease != 0:
		case store != nil:
			value, err = replaceAddresses(value, "store-"+string(store[1])+pdstate.NoAddress)
		case changefeedKey.Match(kv.Key):
			value = pauseChangefeed(value)
		case isLogBackup && !paused[task]:
			changes = append(changes, etcd.Change{Key: []byte(pausePrefix + task)})
		case registryKey.Match(kv.Key):
			changes = append(changes, etcd.Change{Key: kv.Key, Deletes: true})
		}
		if err != nil {
			return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read PD's key",
				Path: string(kv.Key),
				Err:  err}
		}
		if !bytes.Equal(value, kv.Value) {
			changes = append(changes, etcd.Change{Key: kv.Key, Value: value})
		}
	}
	return changes, nil
}

// replaceAddresses changes the addresses in a metapb.Store, and keeps the fields of newer releases.
// The record itself must stay, because TiKV takes an unknown store for a tombstone.
func replaceAddresses(store []byte, address string) (out []byte, _ error) {
	const addressField, peerAddressField, statusAddressField = 2, 6, 7
	for len(store) > 0 {
		field, _, size := protowire.ConsumeField(store)
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		switch field {
		case addressField, peerAddressField, statusAddressField:
			out = protowire.AppendTag(out, field, protowire.BytesType)
			out = protowire.AppendString(out, address)
		default:
			out = append(out, store[:size]...)
		}
		store = store[size:]
	}
	return out, nil
}

// pauseChangefeed gives a record the state that "cdc cli changefeed pause" sets. It keeps a record
// that TiCDC would not run: one that has ended, or does not decode.
func pauseChangefeed(info []byte) []byte {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(info, &fields); err != nil || fields == nil {
		return info
	}
	if slices.Contains(idleStates, strings.Trim(string(fields["state"]), `"`)) {
		return info
	}
	const adminStop = "1"
	fields["state"], fields["admin-job-type"] = []byte(`"stopped"`), []byte(adminStop)
	paused, _ := json.Marshal(fields) // each value has just been decoded
	return paused
}
