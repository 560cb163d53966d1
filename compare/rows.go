package compare

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// The votes know long values only by their hashes. Afterwards, this file fetches the records of the
// first keys that differ, so that the operator can see what each replica has.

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

// Copy is what some replicas have of the record. Without Version, Lock and Value they have nothing.
type Copy struct {
	StoreIDs []uint64        `json:"store_ids"`
	Version  *show.WriteView `json:"version,omitempty"`
	Lock     []show.LockView `json:"locks,omitempty"`
	Value    *show.ValueView `json:"value,omitempty"` // of the default column family
	Columns  string          `json:"columns,omitempty"`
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
	user []byte
	d    *dispute
}

// isFirstWithAnswer tells whether replica i is the first of those that agree in a dispute. Only
// that replica is asked for the record.
func (d *dispute) isFirstWithAnswer(i int) bool {
	return d.answers[i] != abstains && slices.Index(d.answers, d.answers[i]) == i
}

// listRows fetches the records of the listed keys, once for all replicas that agree, and with one
// call to each store.
func (c *comparison) listRows(ctx context.Context, tallies []*tally) error {
	keys := map[*cluster.Member][][]byte{}
	for _, t := range tallies {
		for _, l := range t.first {
			for i, p := range t.all() {
				if l.d.isFirstWithAnswer(i) {
					keys[p.store] = append(keys[p.store], l.user)
				}
			}
		}
	}
	var mu sync.Mutex
	reports := map[*cluster.Member][]*show.KeyReport{}
	err := c.cluster.Each(ctx, func(ctx context.Context, _ int, m *cluster.Member) error {
		if len(keys[m]) == 0 {
			return nil
		}
		found, err := cluster.AskReadableKeys.Of(ctx, m, keys[m])
		mu.Lock()
		defer mu.Unlock()
		reports[m] = found
		return err
	})
	if err != nil {
		return err
	}
	for _, t := range tallies {
		for _, l := range t.first {
			row, err := t.describeRow(l, reports)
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
func (t *tally) describeRow(l listedKey, reports map[*cluster.Member][]*show.KeyReport) (Row,
	error) {
	r := Row{Key: text.Hex(l.user), KeyDecoded: mvcc.DescribeUserKey(l.user)}
	place := map[string]int{} // the index in r.Copies of each answer
	var stored [][]byte
	for i, p := range t.all() {
		if l.d.isFirstWithAnswer(i) {
			one, value, err := copyOf(reports[p.store][0], l.d, l.d.at[i])
			if err != nil {
				return r, err
			}
			reports[p.store] = reports[p.store][1:]
			place[l.d.answers[i]] = len(r.Copies)
			r.Copies, stored = append(r.Copies, one), append(stored, value)
		}
		if at, ok := place[l.d.answers[i]]; ok {
			r.Copies[at].StoreIDs = append(r.Copies[at].StoreIDs, p.store.StoreID)
		}
	}
	if s := t.c.schema; s != nil {
		var columns []string
		r.Table, r.Row, columns = s.Describe(l.user, stored)
		for i := range columns {
			r.Copies[i].Columns = columns[i]
		}
	}
	return r, nil
}

// copyOf picks the disputed record from one store's report of a key: the lock, or the version with
// the timestamp at. For a Put, it also returns the value of the row.
func copyOf(k *show.KeyReport, d *dispute, at mvcc.TS) (out Copy, value []byte, err error) {
	if d.lock {
		out.Lock = k.Locks
		return out, nil, nil
	}
	// A raw pair of API V1 has no timestamp, and matches at == 0.
	for i := range k.Raw {
		var ts mvcc.TS
		if k.Raw[i].StartTS != nil {
			ts = *k.Raw[i].StartTS
		}
		if ts == at {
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
