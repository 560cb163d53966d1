package placement

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Topic is a kind of record that TiDB keeps in PD.
type Topic string

// The topics.
const (
	Placement       Topic = "placement"
	TiFlashReplicas Topic = "TiFlash replicas"
	Attributes      Topic = "attributes"
	ResourceGroup   Topic = "resource group"
)

// Change says how PD's record differs from the schema.
type Change string

// The changes.
const (
	OnlyInPD  Change = "only in PD"
	NotInPD   Change = "not in PD"
	OtherInPD Change = "different in PD"
)

func changeOf(inSchema, inPD bool) Change {
	switch {
	case !inSchema:
		return OnlyInPD
	case !inPD:
		return NotInPD
	}
	return OtherInPD
}

// Difference is one record of PD that does not fit the schema.
type Difference struct {
	Topic  Topic  `json:"topic"`
	Name   string `json:"name"` // of the table, the partition or the resource group
	Change Change `json:"change"`
	// Leftover: TiDB itself leaves this difference in a healthy cluster.
	Leftover bool `json:"leftover,omitempty"`
}

func (d Difference) String() string {
	if d.Leftover {
		return fmt.Sprintf("%s of %s (a leftover of TiDB)", d.Topic, d.Name)
	}
	if d.Topic == ResourceGroup {
		return fmt.Sprintf("%s %s (%s)", d.Topic, d.Name, d.Change)
	}
	return fmt.Sprintf("%s of %s (%s)", d.Topic, d.Name, d.Change)
}

// List names the first differences, and counts the others.
func List(all []Difference) string {
	const most = 6
	return strings.Join(humanize.First(all, most), ", ")
}

// Correction makes PD fit the schema.
type Correction struct {
	// Requests correct the differences in ByAPI. Undo gives PD its old values back.
	ByAPI          []Difference
	Requests, Undo []pdstate.Request
	// Rules are all placement rules that PD has after the requests.
	Rules []pdstate.Rule
	// SQL corrects the differences in BySQL, whose rules fit no store that PD knows.
	BySQL []Difference
	SQL   []string
	// ClearedRanges names the ranges of ALTER RANGE whose policy the schema lacks. The requests
	// delete their rules.
	ClearedRanges []string
}

// comparison is the state of one call of Compare.
type comparison struct {
	*Schema
	Correction
	pd         *pdstate.ClusterState
	lostStores bool
	// names has the full name of each table and partition of the schema, by id.
	names map[int64]string
}

// Compare returns the correction for a PD; nil stands for a new one. It changes only records that
// TiDB has made, and none if the schema is Partial. lostStores says that the cluster goes on
// without some of its stores.
func (s *Schema) Compare(pd *pdstate.ClusterState, lostStores bool) Correction {
	c := &comparison{Schema: s, pd: cmp.Or(pd, &pdstate.ClusterState{}), lostStores: lostStores,
		names: s.fullNames()}
	c.Rules = c.pd.Rules
	if s.Partial {
		return c.Correction
	}
	c.compareGroups()
	if usesRules := pd == nil || len(pd.Rules) > 0; usesRules {
		c.compareRules()
	}
	c.compareAttributes()
	return c.Correction
}

func (s *Schema) fullNames() map[int64]string {
	names := map[int64]string{}
	for _, t := range s.Tables {
		names[t.ID] = s.Databases[t.Database] + "." + t.Name
		for _, p := range t.Partitions {
			names[p.ID] = names[t.ID] + " partition " + p.Name
		}
	}
	return names
}

// isDropped tells whether an id is that of a dropped table or partition. TiDB keeps its records in
// PD for FLASHBACK TABLE, and its GC deletes them. It never gives out that id again.
func (c *comparison) isDropped(id int64) bool { return id <= c.LastID && c.names[id] == "" }

func (c *comparison) nameOf(id int64) string {
	return cmp.Or(c.names[id], fmt.Sprint("table ", id))
}

// send adds a request, and the one that takes it back.
func (c *comparison) send(do, undo pdstate.Request) {
	c.Requests, c.Undo = append(c.Requests, do), append(c.Undo, undo)
}

func request[T any](method, path string, body T) pdstate.Request {
	return pdstate.Request{Method: method, Path: path, Body: toJSON(body)}
}

func toJSON[T any](v T) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // every value is plain data
	}
	return string(b)
}

const signBit = 1 << 63

// tableKey returns the key "t" + id + rest, as PD's rules have it: encoded, and in hex.
func tableKey(id int64, rest string) string {
	user := append(binary.BigEndian.AppendUint64([]byte("t"), uint64(id)^signBit), rest...)
	return hex.EncodeToString(mvcc.EncodeBytes(nil, user))
}

// tableOf is the inverse of tableKey. It returns 0 for other keys, such as those of a keyspace.
func tableOf(key string) int64 {
	encoded, _ := hex.DecodeString(key)
	user, _, err := mvcc.DecodeBytes(encoded)
	if err != nil || len(user) < len("t12345678") || user[0] != 't' {
		return 0
	}
	return int64(binary.BigEndian.Uint64(user[1:]) ^ signBit)
}
