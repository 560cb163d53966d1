package quorum

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// row is one key with a value, as the files of acknowledged rows have it.
type row struct{ key, value string }

// acked reads a file of acknowledged rows.
func acked(t testing.TB, name, file string) []row {
	return rowsOf(t, fixtures.File(t, name, file))
}

// rowsOf reads lines of keys and values in hex.
func rowsOf(t testing.TB, tsv []byte) (out []row) {
	t.Helper()
	for line := range strings.Lines(string(tsv)) {
		k, v, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		key, err := hex.DecodeString(k)
		must(t, err)
		value, err := hex.DecodeString(v)
		if !ok || err != nil {
			t.Fatalf("no row: %q", line)
		}
		out = append(out, row{string(key), string(value)})
	}
	return out
}

// settle does in memory what TiKV does when it runs: it applies the writes in the logs of the
// leaders.
func (r *repaired) settle(t testing.TB, leaders []*held) {
	t.Helper()
	for _, h := range leaders {
		s := r.stores[h.store]
		ov := s.DB.NewOverlay()
		must(t, h.waiting(s, func(e raftstate.Entry, cmd raftstate.Command, fits bool) error {
			if !fits {
				return nil
			}
			for _, q := range cmd.Requests {
				kind := map[raftstate.Op]ikey.Kind{raftstate.OpPut: ikey.KindPut,
					raftstate.OpDelete: ikey.KindDelete}[q.Op]
				if q.Op != raftstate.OpPut && q.Op != raftstate.OpDelete {
					t.Errorf("region %d, entry %d: %s waits", h.region.ID, e.Index, q.Name)
					continue
				}
				if err := ov.Add(q.CF, kind, append([]byte{mvcc.DataPrefix}, q.Key...),
					bytes.Clone(q.Value)); err != nil {
					return err
				}
			}
			return nil
		}))
		ov.Close()
	}
}

// served is what clients can read: the newest row of each key, and the values of locks, which are
// rows when the transaction has committed.
func (r *repaired) served(t testing.TB) map[row]bool {
	t.Helper()
	leaders, _ := r.after.leaders()
	r.settle(t, leaders)
	out := map[row]bool{}
	for _, h := range leaders {
		s := r.stores[h.store]
		v, err := s.NewPlainView(mvcc.MaxTS)
		must(t, err)
		rows, err := v.Rows(userKey(t, h.region.StartKey), userKey(t, h.region.EndKey))
		must(t, err)
		for rows.Next() {
			value, err := rows.Value()
			must(t, err)
			out[row{string(rows.UserKey()), string(value)}] = true
		}
		must(t, rows.Err())
		must(t, rows.Close())
		locks, err := viewdump.Locks(s)
		must(t, err)
		for _, at := range locks {
			for _, l := range at.Locks {
				value := l.ShortValue
				if l.NeedsDefault() {
					value, _, _, err = s.DB.CF(scan.CFDefault).Get(mvcc.DataKey(at.User, l.StartTS))
					must(t, err)
				}
				if l.Type == mvcc.LockPut && h.covers(string(at.User)) {
					out[row{string(at.User), string(value)}] = true
				}
			}
		}
	}
	return out
}
