// Package viewdump prints the rows of one store's view as the command dump does. It shares no code
// with package cluster, and applies no log entries, so tests can judge a store's files with it.
package viewdump

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Write.
type Options struct {
	Lower, Upper []byte // user keys; nil: no bound
	// Keyspace selects the keys of one keyspace of API V2, and prints them without its prefix.
	Keyspace *uint32
	// Bad gets the error of each row that cannot be read; it may be nil.
	Bad func(error)
}

// Result counts the rows that Write has printed, and those that it cannot read.
type Result struct{ Rows, Bad int64 }

// Write prints key and value of each row in hex. If rows cannot be read, it prints all others, and
// returns the error of the first one.
func Write(ctx context.Context, v *scan.View, w io.Writer, o Options) (res Result, err error) {
	rows, err := v.Rows(o.Lower, o.Upper)
	if err != nil {
		return res, err
	}
	rows.Watch(ctx, nil)
	out := bufio.NewWriter(w)
	for rows.Next() {
		key := rows.UserKey()
		value, bad := rows.Value()
		if bad != nil {
			res.Bad, err = res.Bad+1, cmp.Or(err, bad)
			if !errors.Is(bad, errs.ErrCorrupt) {
				break
			}
			if o.Bad != nil {
				o.Bad(bad)
			}
			continue
		}
		if o.Keyspace != nil {
			prefix := mvcc.KeyspacePrefix(*o.Keyspace)
			if !mvcc.IsRawV2Key(key) && !mvcc.IsTxnV2Key(key) ||
				!bytes.HasPrefix(key[1:], prefix[1:]) {
				continue
			}
			key = key[len(prefix):]
		}
		fmt.Fprintf(out, "%X\t%X\n", key, value)
		res.Rows++
	}
	return res, cmp.Or(rows.Err(), rows.Close(), out.Flush(), err)
}
