package faults

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// updatePD lets the directory of PD know the end of a life, and its GC safe point. etcd's database
// has no checksums, so records of the same size can be changed in place.
func (l *life) updatePD(pd store) {
	db := pd.read(etcdDatabase)
	root := fmt.Sprintf("/pd/%d/", l.clusterID)
	window := l.now.Time().Add(3 * time.Second)
	for _, r := range etcdRecords(db, root+"timestamp") {
		binary.BigEndian.PutUint64(r.value, uint64(window.UnixNano()))
	}
	resolved := etcdRecords(db, root+"raft/min_resolved_ts")
	for _, r := range resolved {
		copy(r.value, fmt.Sprintf("%0*x", len(r.value), uint64(l.now)))
	}
	if l.safePoint != 0 {
		key := root + "gc/safe_point"
		if len(etcdRecords(db, key)) == 0 { // it takes the place of an outdated record
			for _, r := range resolved {
				if r.version == 1 {
					r.rename(key)
				}
			}
		}
		for _, r := range etcdRecords(db, key) {
			copy(r.value, fmt.Sprintf("%0*x", len(r.value), uint64(l.safePoint)))
		}
	}
	pd.write(etcdDatabase, db)
}

// etcdRecord is one revision of a key in etcd's database. Its slices are parts of that file.
//
//	mvccpb.KeyValue : 1 key | 2 create_revision | 3 mod_revision | 4 version | 5 value
type etcdRecord struct {
	all, numbers, value []byte
	version             uint64
}

const (
	etcdKey   = 1
	etcdValue = 5
)

func appendField(b []byte, field protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), data)
}

// etcdRecords finds all revisions of a key, also those in free pages.
func etcdRecords(db []byte, key string) (out []etcdRecord) {
	head := appendField(nil, etcdKey, []byte(key))
	for at := bytes.Index(db, head); at >= 0; at = bytes.Index(db, head) {
		var r etcdRecord
		db = db[at:]
		end := len(head)
		for range 3 { // a tag of one byte, and a number; the version comes last
			number, size := protowire.ConsumeVarint(db[end+1:])
			r.version, end = number, end+1+size
		}
		value, size := protowire.ConsumeBytes(db[end+1:])
		r.numbers, r.value, r.all = db[len(head):end], value, db[:end+1+size]
		out, db = append(out, r), db[len(r.all):]
	}
	return out
}

// rename gives a record a shorter key. Its value grows, so that the record keeps its size.
func (r etcdRecord) rename(key string) {
	const tagAndLength = 2
	b := append(appendField(nil, etcdKey, []byte(key)), r.numbers...)
	copy(r.all, appendField(b, etcdValue, make([]byte, len(r.all)-len(b)-tagAndLength)))
}
