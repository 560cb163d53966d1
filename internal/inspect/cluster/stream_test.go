package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// sending is a store whose stream of rows has the given bytes.
type sending struct {
	described
	stream []byte
}

func (s *sending) Ask(ctx context.Context, c rpc.Call) error {
	if _, ok := c.Arg.(RowQuery); !ok {
		return s.described.Ask(ctx, c)
	}
	_, err := c.Out.Write(s.stream)
	return err
}

func TestMalformedStreams(t *testing.T) {
	record := func(kind byte, key, value uint64, rest string) []byte {
		b := binary.AppendUvarint(binary.AppendUvarint([]byte{kind, 0, 0, 0}, key), value)
		return append(b, rest...)
	}
	end := record(kindEnd, 0, 0, "")
	for _, c := range []struct {
		stream []byte
		want   string
	}{
		{record(kindPut, 1<<62, 0, ""), "a record has 4611686018427387904 bytes"},
		{record(kindPut, 1<<63, 1<<63, ""), "a record has 9223372036854775808 bytes"},
		{record(kindPut, 1<<29, 1<<29, "key"), "a record is incomplete"},
		{bytes.Repeat([]byte{0xff}, 99), "a record is incomplete"},
		{record(kindPut, 1, 1, "kv"), "a record is incomplete"},
		{record(kindUnreadable, 1, 1, "k{"), "an error is not JSON"},
		{append(end, end...), "it continues after its end"},
	} {
		s := snapshot(t, mvcc.MaxTS, &sending{described{"h1:/data",
			Info{Replicas: []Replica{{Region: region(7, "", "", 5)}}}}, c.stream})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := s.Rows(t.Context(), s.Span(nil, nil), 0, func(*Row) error { return nil })
		runtime.ReadMemStats(&after)
		took := after.TotalAlloc - before.TotalAlloc
		if !errors.Is(err, errs.ErrIO) || !strings.Contains(err.Error(), "h1:/data") ||
			!strings.Contains(err.Error(), c.want) || took > 16<<20 {
			t.Errorf("%x: %v; %d bytes of memory", c.stream, err, took)
		}
	}
}
