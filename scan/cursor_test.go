package scan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var allKeys = Selection{Lower: []byte{mvcc.DataPrefix}, Upper: []byte{mvcc.DataPrefix + 1}}

func openForCursor(t *testing.T, fixture string) *Store {
	t.Helper()
	s, err := Open(fixtures.Disk(fixtures.Mem(t, fixture)), "/data", Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// storedRecords lists a column family without a cursor.
func storedRecords(t *testing.T, s *Store, cf string) (out []string) {
	t.Helper()
	v, err := s.DB.CF(cf).NewStream(allKeys.Lower, allKeys.Upper, nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := v.First(); ok; ok = v.Next() {
		value, err := s.Value(cf, v.Kind(), v.User(), v.Value())
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, fmt.Sprintf("%x=%x", v.User(), value))
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestCursorYieldsEachRecordOnce(t *testing.T) {
	for name, raw := range map[string]RawMode{"single-titan": RawNone, "single-default": RawNone,
		"raw-v1": RawV1, "raw-v2": RawV2} {
		s, in, cf := openForCursor(t, name), allKeys, CFDefault
		in.Raw = raw
		if raw == RawNone {
			cf = CFWrite
			ov := s.DB.NewOverlay()
			if err := ov.Add(cf, ikey.KindPut, []byte("z malformed"), []byte("x")); err != nil {
				t.Fatal(err)
			}
			ov.Close()
		}
		var versions, locks []string
		var last []byte
		long := 0
		c := s.NewCursor(t.Context(), in)
		for c.Next() {
			if bytes.Compare(c.Key, last) <= 0 {
				t.Fatalf("%s: key %x after %x", name, c.Key, last)
			}
			last = bytes.Clone(c.Key)
			var starts []mvcc.TS
			for v := range c.Versions {
				w, _ := mvcc.PeekWrite(v.Value)
				starts = append(starts, w.StartTS)
				value, err := c.RawValue(v)
				if err != nil {
					t.Fatal(err)
				}
				versions = append(versions, fmt.Sprintf("%x=%x", c.AppendKey(nil, v), value))
			}
			if l := c.Lock(); l != nil {
				locks = append(locks, fmt.Sprintf("%x=%x", c.Key, l))
			}
			if raw == RawNone {
				long += checkValues(t, c, starts)
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(versions, storedRecords(t, s, cf)) || len(versions) == 0 {
			t.Errorf("%s: its %d versions are not the stored ones", name, len(versions))
		}
		if raw == RawNone && (!slices.Equal(locks, storedRecords(t, s, CFLock)) || long == 0) {
			t.Errorf("%s: %d locks, %d long values", name, len(locks), long)
		}
	}
}

// checkValues looks up the values of a row against the order of their keys, and counts them.
func checkValues(t *testing.T, c *Cursor, starts []mvcc.TS) (n int) {
	t.Helper()
	for _, start := range slices.Backward(starts) {
		key := mvcc.AppendTS(bytes.Clone(c.Key), start)
		want, kind, stored, err := c.s.DB.CF(CFDefault).Get(key)
		if stored {
			want, err = c.s.Value(CFDefault, kind, key, want)
			n++
		}
		got, found, bad := c.Value(start)
		if err != nil || bad != nil || found != stored || !bytes.Equal(got, want) {
			t.Fatalf("value %x: found %t, stored %t, errors %v, %v", key, found, stored, bad, err)
		}
	}
	return n
}

func TestCursorSeeksForwardOnly(t *testing.T) {
	s := openForCursor(t, "single-default")
	var keys [][]byte
	c := s.NewCursor(t.Context(), allKeys)
	for c.Next() {
		keys = append(keys, bytes.Clone(c.Key))
	}
	c.Close()
	c = s.NewCursor(t.Context(), allKeys)
	defer c.Close()
	for i := 1; i+3 < len(keys); i += 7 {
		var got [][]byte
		for x := range c.Rows(keys[i], keys[i+2]) {
			got = append(got, bytes.Clone(x.Key))
		}
		c.Seek(keys[0])
		if !c.Next() || !slices.EqualFunc(append(got, c.Key), keys[i:i+3], bytes.Equal) {
			t.Fatalf("from key %d: got %x, then %x", i, got, c.Key)
		}
	}
}

func TestCursorAllocatesNothingForAKey(t *testing.T) {
	s := openForCursor(t, "single-default")
	ov := s.DB.NewOverlay() // records in memory: reading an SST allocates for some blocks
	for i := range 3000 {
		user := fmt.Appendf(nil, "\xff%05d", i)
		if err := errors.Join(ov.Add(CFWrite, ikey.KindPut, mvcc.DataKey(user, 8), []byte("P\x07")),
			ov.Add(CFDefault, ikey.KindPut, mvcc.DataKey(user, 7), user),
			ov.Add(CFLock, ikey.KindPut, mvcc.LockKey(user), user)); err != nil {
			t.Fatal(err)
		}
	}
	ov.Close()
	count := func() float64 {
		c := s.NewCursor(t.Context(), allKeys)
		defer c.Close()
		c.Seek([]byte("z\xff00000"))
		return testing.AllocsPerRun(1, func() { // the first of its two runs fills the buffers
			for range 1400 {
				c.Next()
				records := len(c.Locks)
				for range c.Versions {
					records++
				}
				if _, found, _ := c.Value(7); !found || records != 2 {
					t.Fatalf("row %x is incomplete", c.Key)
				}
			}
		})
	}
	// A count includes other goroutines, also those of the runtime. The cursor's part is in each.
	if n := min(count(), count(), count(), count(), count()); n > 0 {
		t.Errorf("%v allocations for 1400 keys", n)
	}
}

func TestCursorStopsAtAnInterrupt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := openForCursor(t, "single-default").NewCursor(ctx, allKeys)
	if more, err := c.Next(), c.Close(); more || !errors.Is(err, errs.ErrInterrupted) {
		t.Errorf("a row: %t; error: %v", more, err)
	}
}
