package compare

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// readerOfPieces sends a key in pieces of some size, and returns a reader at the first one.
func readerOfPieces(t *testing.T, k *keyRecords, size int) *keyReader {
	var stream []byte
	for next, more := 0, len(k.versions)+len(k.lock) > 0; more; {
		piece := keyRecords{lock: k.lock}
		if l, err := mvcc.ParseLock(k.lock); err == nil {
			piece.copyValue(k, l.StartTS)
		}
		for ; next < len(k.versions) && len(piece.versions) < size; next++ {
			piece.copyVersion(k, next)
		}
		piece.more = len(piece.versions) == size
		stream, more = piece.append(stream, mvcc.LockKey([]byte("k"))), piece.more
	}
	r := &keyReader{in: cluster.NewStream(t.Context(), rpc.NewLocal("/data"),
		func(_ context.Context, w io.Writer) error {
			_, err := w.Write(append(stream, 0))
			return err
		})}
	if err := r.next(); err != nil {
		t.Fatal(err)
	}
	return r
}

// randomReplicas returns rows for jobOf that differ in a few of their versions.
func randomReplicas(random *rand.Rand) (rows []string) {
	forms := []string{"a", "a", "B", "C", "-", "?", "~", "~", "~", "a'"}
	form := func() string { return forms[random.IntN(len(forms))] }
	var shared []string
	for range 20 {
		shared = append(shared, form())
	}
	for _, mark := range []string{[]string{"", "!"}[random.IntN(2)], "",
		[]string{"", "<"}[random.IntN(2)]} {
		row := mark + []string{"", "", "", "lock=L "}[random.IntN(4)]
		for i, f := range shared {
			switch random.IntN(40) {
			case 0:
				continue
			case 1:
				f = form()
			}
			row += fmt.Sprintf("%d=%s ", 2*(len(shared)-i), f)
		}
		rows = append(rows, row)
	}
	return rows
}

// The versions that mergePieces leaves out change no result.
func TestPiecesGiveTheSameVote(t *testing.T) {
	random, differing := rand.New(rand.NewPCG(1, 2)), 0
	for range 4000 {
		o := Options{SafePoint: mvcc.TS(1 + random.IntN(44)), Rows: 1}
		if random.IntN(2) == 0 {
			o.At = mvcc.TS(1 + random.IntN(44))
		}
		rows := randomReplicas(random)
		compareInPieces := func(size int) (*job, []any) {
			j, items := jobOf(o, rows)
			var readers []*keyReader
			for _, k := range items {
				readers = append(readers, readerOfPieces(t, k, size))
				defer readers[len(readers)-1].in.Close()
			}
			if err := j.merge(readers); err != nil {
				t.Fatal(err)
			}
			j.end()
			return j, []any{*j.out, j.examples, j.hasNewerRecord, j.group.doubted}
		}
		j, want := compareInPieces(100)
		if _, got := compareInPieces(1 + random.IntN(5)); !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v\n%s\n got %+v\nwant %+v", o, strings.Join(rows, "\n"), got, want)
		}
		differing += int(j.out.Keys)
	}
	if differing < 1000 {
		t.Errorf("only %d keys differ", differing)
	}
}

func TestSharedVersionsTakeNoMemory(t *testing.T) {
	var row strings.Builder
	for ts := 10_000; ts > 0; ts -= 2 {
		fmt.Fprintf(&row, "%d=%c ", ts, "aB-~"[ts/2%4])
	}
	var readers []*keyReader
	for _, text := range []string{"20000=new " + row.String(), row.String()} {
		readers = append(readers, readerOfPieces(t, itemOf(text), versionsAtOnce))
		defer readers[len(readers)-1].in.Close()
	}
	const safePoint = 5000
	kept, err := mergePieces(readers, safePoint)
	if err != nil {
		t.Fatal(err)
	}
	if a, b := len(kept[0].versions), len(kept[1].versions); a != b+1 || b > 8 {
		t.Errorf("it keeps %d and %d versions", a, b)
	}
}
