package show

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// DumpFormat is the output format of Dump.
type DumpFormat string

const (
	// TSV prints user key and value in upper-case hexadecimal, separated by a tab.
	TSV DumpFormat = "tsv"
	// JSONL prints one JSON object per line.
	JSONL DumpFormat = "jsonl"
)

// DumpOptions of Dump.
type DumpOptions struct {
	T            mvcc.TS
	Lower, Upper []byte // raw user keys, nil: open
	Format       DumpFormat
	// Keyspace, if set, selects the raw and transactional keys of this API V2 keyspace. They are
	// printed without the mode byte and the keyspace id, as clients use them.
	Keyspace *uint32
	Meter    *scan.Meter
	Threads  int // 0: one for each core
	// Bad is called for each row that cannot be read.
	Bad func(err error)
}

// DumpResult counts what was printed.
type DumpResult struct {
	Rows  int64
	Bytes int64 // keys and values
	Bad   int64 // rows that could not be read and are not in the output
}

// dumpRow is a line of JSONL.
type dumpRow struct {
	Key        string       `json:"key"`
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	Value      string       `json:"value"`
	CommitTS   mvcc.TS      `json:"commit_ts,omitempty"`
	CommitTime string       `json:"commit_time,omitempty"`
	StartTS    mvcc.TS      `json:"start_ts,omitempty"`
	StartTime  string       `json:"start_time,omitempty"`
	ExpireTime uint64       `json:"expire_unix_seconds,omitempty"`
}

// Dump prints the rows that a client reads at o.T, sorted by user key. Rows that cannot be read are
// left out, counted and passed to o.Bad. In that case the result is valid, and the error has class
// base.ErrCorrupt.
func Dump(ctx context.Context, v *scan.View, w io.Writer, o DumpOptions) (DumpResult, error) {
	if o.Meter == nil {
		o.Meter = new(scan.Meter)
	}
	if o.Threads <= 0 {
		o.Threads = runtime.GOMAXPROCS(0)
	}
	out := bufio.NewWriterSize(w, 256<<10)
	d := dump{v: v, o: o, out: out, slices: v.Slices(o.Lower, o.Upper, sliceSize)}
	err := d.run(ctx)
	if e := out.Flush(); e != nil && !errors.Is(err, base.ErrIO) {
		err = errors.Join(err, base.IO("write", "the output", e))
	}
	res := d.res
	if err != nil {
		return res, err
	}
	if res.Bad > 0 {
		return res, &base.Error{Class: base.ErrCorrupt, Op: "dump", Path: v.Store.Layout.Dir,
			Reason: text.Plural(res.Bad, "row is", "rows are") +
				" not in the output, because the value could not be read",
			Advice: advice.Say("run `mvcc --key KEY DIR` for each key named above; another " +
				"replica of the region may have the value")}
	}
	return res, nil
}

// clientKey returns the key in the form in which it is printed. It returns false if the key is not
// in the chosen keyspace.
func (o *DumpOptions) clientKey(user []byte) ([]byte, bool) {
	if o.Keyspace == nil {
		return user, true
	}
	id := *o.Keyspace
	prefix := []byte{byte(id >> 16), byte(id >> 8), byte(id)}
	if !mvcc.IsRawV2Key(user) && !mvcc.IsTxnV2Key(user) || !bytes.Equal(user[1:4], prefix) {
		return nil, false
	}
	return user[4:], true
}

const hexDigits = "0123456789ABCDEF"

func appendHex(dst, b []byte) []byte {
	for _, c := range b {
		dst = append(dst, hexDigits[c>>4], hexDigits[c&15])
	}
	return dst
}

func tsvLine(dst []byte, _ *scan.Rows, key, value []byte) ([]byte, error) {
	dst = append(appendHex(dst, key), '\t')
	return append(appendHex(dst, value), '\n'), nil
}

func jsonLine(dst []byte, r *scan.Rows, key, value []byte) ([]byte, error) {
	b, err := json.Marshal(dumpRow{
		Key: text.Hex(key), KeyDecoded: mvcc.DescribeUserKey(r.UserKey()), Value: text.Hex(value),
		CommitTS: r.CommitTS(), CommitTime: r.CommitTS().RFC3339(), StartTS: r.StartTS(),
		StartTime:  r.StartTS().RFC3339(),
		ExpireTime: r.Expire(),
	})
	return append(append(dst, b...), '\n'), err
}
