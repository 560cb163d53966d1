package compare

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file fetches example rows, so that the operator can see how replicas differ. The comparison
// itself cannot show that, because it knows long values only by their hashes.
//
// The comparison leaves a regionDiff for each region, and regionDiff.examples has the first keys
// that differ. Each key has a dispute, which describes the record that differs. Its slices are
// indexed like the replicas in regionDiff.all():
//   - answers[i] is a string that stands for the record of replica i. It is empty if the replica
//     need not have the record, because of GC or lag. Such a replica is not shown.
//   - shownTS[i] is the timestamp of that record.
//
// For example, the stores 1, 2 and 3 answer A, A and B. The record is fetched from stores 1 and 3.
// The Row gets two Copies: one for stores 1 and 2, and one for store 3.

// Row is one key in which the replicas differ, with the newest record that differs.
type Row struct {
	Key        string       `json:"key"` // user key, upper-case hex
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	Table      string       `json:"table,omitempty"`
	Row        string       `json:"row,omitempty"` // its primary key, as in SQL
	Copies     []Copy       `json:"copies"`
}

// Name names the row for people.
func (r *Row) Name() string {
	name := r.KeyDecoded.String()
	if r.Table == "" {
		return name
	}
	id := fmt.Sprintf("table %d ", r.KeyDecoded.TableID)
	return r.Table + ", " + cmp.Or(r.Row, strings.TrimPrefix(name, id))
}

// Copy is one variant of the record that differs, with the stores that have it. If Version, Lock
// and Value are all nil, these stores lack the record.
type Copy struct {
	StoreIDs []uint64            `json:"store_ids"`
	Version  *describe.WriteView `json:"version,omitempty"`
	Lock     []describe.LockView `json:"locks,omitempty"`
	Value    *describe.ValueView `json:"value,omitempty"` // of the default column family
	Columns  string              `json:"columns,omitempty"`
}

// Hex returns the value of the record in hex; "" if it has none.
func (c *Copy) Hex() string {
	switch {
	case c.Value != nil:
		return c.Value.Value
	case c.Version != nil && c.Version.ShortValue != nil:
		return *c.Version.ShortValue
	}
	return ""
}

// listedKey is a user key that the result shows as an example, with its first dispute.
type listedKey struct {
	user    []byte
	dispute *dispute
}

// isFirstWithAnswer tells whether replica i is the first of those that agree in a dispute. Only
// that replica is asked for the record.
func (d *dispute) isFirstWithAnswer(i int) bool {
	return d.answers[i] != abstains && slices.Index(d.answers, d.answers[i]) == i
}

// listRows fetches the records of the listed keys, once for all replicas that agree, and with one
// call to each store.
func (c *comparison) listRows(ctx context.Context, diffs []*regionDiff) error {
	keys := map[*cluster.Member][]describe.KeyQuery{}
	for _, t := range diffs {
		for _, listed := range t.examples {
			for i, replica := range t.all() {
				if listed.dispute.isFirstWithAnswer(i) {
					keys[replica.store] = append(keys[replica.store], describe.KeyQuery{
						User: listed.user, Until: listed.dispute.shownTS[i], Limit: 1,
						PastDamage: true})
				}
			}
		}
	}
	var mu sync.Mutex
	reports := map[*cluster.Member][]*describe.KeyReport{}
	err := c.cluster.Each(ctx, func(ctx context.Context, _ int, m *cluster.Member) error {
		if len(keys[m]) == 0 {
			return nil
		}
		found, err := cluster.AskKeys.Of(ctx, m, keys[m])
		mu.Lock()
		defer mu.Unlock()
		reports[m] = found
		return err
	})
	if err != nil {
		return err
	}
	// Visit the keys in the same order as above: describeRow takes each store's reports from the
	// front.
	for _, t := range diffs {
		for _, listed := range t.examples {
			row, err := t.describeRow(listed, reports)
			if err != nil {
				return err
			}
			t.out.Rows = append(t.out.Rows, row)
		}
	}
	return nil
}

// describeRow describes a listed key. It consumes the next report of each store that listRows has
// asked for this key.
func (t *regionDiff) describeRow(listed listedKey,
	reports map[*cluster.Member][]*describe.KeyReport) (
	Row,
	error) {
	r := Row{Key: humanize.Hex(listed.user), KeyDecoded: mvcc.DescribeUserKey(listed.user)}
	copyIndex := map[string]int{} // the index in r.Copies of each answer
	var stored [][]byte           // the value of the row in each of r.Copies
	for i, replica := range t.all() {
		if listed.dispute.isFirstWithAnswer(i) {
			one, value, err := copyOf(reports[replica.store][0], listed.dispute,
				listed.dispute.shownTS[i])
			if err != nil {
				return r, err
			}
			reports[replica.store] = reports[replica.store][1:]
			copyIndex[listed.dispute.answers[i]] = len(r.Copies)
			r.Copies, stored = append(r.Copies, one), append(stored, value)
		}
		if at, ok := copyIndex[listed.dispute.answers[i]]; ok {
			r.Copies[at].StoreIDs = append(r.Copies[at].StoreIDs, replica.store.StoreID)
		}
	}
	// If TiDB's schema is known, name the table and decode the columns.
	if s := t.c.schema; s != nil {
		var columns []string
		r.Table, r.Row, columns = s.Describe(listed.user, stored)
		for i := range columns {
			r.Copies[i].Columns = columns[i]
		}
	}
	return r, nil
}

// copyOf picks the disputed record from one store's report of a key: the lock, or the version with
// the timestamp at. For a Put, it also returns the value of the row.
func copyOf(k *describe.KeyReport, d *dispute, at mvcc.TS) (out Copy, value []byte, err error) {
	if d.aboutLock {
		out.Lock = k.Locks
		return out, nil, nil
	}
	// A raw pair of API V1 has no timestamp, and matches at == 0.
	for i := range k.Raw {
		if *cmp.Or(k.Raw[i].StartTS, new(mvcc.TS)) == at {
			out.Value = &k.Raw[i]
		}
	}
	for i := range k.Writes {
		if k.Writes[i].CommitTS == at {
			out.Version = &k.Writes[i]
		}
	}
	w := out.Version
	if w == nil || w.Type != mvcc.TypeName(mvcc.WritePut) {
		return out, nil, nil
	}
	if w.ShortValue != nil {
		value, err = hex.DecodeString(*w.ShortValue)
		return out, value, err
	}
	for i := range k.Values {
		if *k.Values[i].StartTS == w.StartTS {
			out.Value = &k.Values[i]
			value, err = hex.DecodeString(out.Value.Value)
		}
	}
	return out, value, err
}
