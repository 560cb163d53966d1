package losscheck

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The answer to Rows has one line of JSON for each piece of a row. The first piece is a report.Row.
// Each further piece is a string in base64, which is about twenty times faster to read:
//
//	piece   : More (1 byte) | version ...
//	version : Commit (8) | Start (8) | Sum (8) | Deleted (1) | NoValue (1) | Logged (1)
const packedVersionSize = 27

var errBadPieces = errors.New("loss check: a store has sent an incomplete row")

func (l Local) writeRows(ctx context.Context, q report.RowQuery, out io.Writer) (rpc.Empty, error) {
	defer progress.Begin(l.Store.FS, progressTitle).End()
	e := json.NewEncoder(out)
	var writeErr error
	continuesRow := false
	err := l.Rows(ctx, q, func(x report.Row) error {
		if continuesRow {
			writeErr = e.Encode(pack(x))
		} else {
			writeErr = e.Encode(x)
		}
		continuesRow = x.More
		return writeErr
	})
	if writeErr != nil { // the loss check needs no more rows
		return rpc.Empty{}, writeErr
	}
	return rpc.Empty{}, l.wrapError(err)
}

// streamRows calls fn for the pieces of rows in the answer to Rows.
func streamRows(ctx context.Context, s rpc.Client, q report.RowQuery,
	fn func(report.Row) error) error {
	var last report.Row
	_, err := Rows.To(ctx, s, q, &report.LineWriter{Add: func(line []byte) (err error) {
		if last.More {
			last, err = unpack(last, line)
		} else {
			last = report.Row{}
			err = json.Unmarshal(line, &last)
		}
		if err != nil {
			return err
		}
		return fn(last)
	}})
	if err == nil && last.More {
		return errBadPieces
	}
	return err
}

func pack(piece report.Row) []byte {
	b := appendFlag(make([]byte, 0, 1+packedVersionSize*len(piece.Versions)), piece.More)
	for _, v := range piece.Versions {
		for _, n := range [...]uint64{uint64(v.Commit), uint64(v.Start), v.Sum} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		b = appendFlag(appendFlag(appendFlag(b, v.Deleted), v.NoValue), v.Logged)
	}
	return b
}

func appendFlag(b []byte, flag bool) []byte {
	if flag {
		return append(b, 1)
	}
	return append(b, 0)
}

// unpack decodes the line that follows the piece previous.
func unpack(previous report.Row, line []byte) (report.Row, error) {
	b, err := base64.StdEncoding.AppendDecode(nil, bytes.Trim(line, "\" \t\r"))
	if err != nil || len(b)%packedVersionSize != 1 {
		return report.Row{}, errBadPieces
	}
	piece := report.Row{Range: previous.Range, Key: previous.Key, More: b[0] != 0,
		Versions: make([]report.RowVersion, 0, len(b)/packedVersionSize)}
	number := binary.BigEndian.Uint64
	for b = b[1:]; len(b) > 0; b = b[packedVersionSize:] {
		piece.Versions = append(piece.Versions, report.RowVersion{Commit: mvcc.TS(number(b)),
			Start: mvcc.TS(number(b[8:])), Sum: number(b[16:]),
			Deleted: b[24] != 0, NoValue: b[25] != 0, Logged: b[26] != 0})
	}
	return piece, nil
}
