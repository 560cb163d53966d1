package compare

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

func TestMalformedRecords(t *testing.T) {
	const start = "\x01k\x02ab\x00" // a key with two bytes of data, and no lock
	huge := string(binary.AppendUvarint(nil, 1<<62))
	for stream, want := range map[string]string{
		start + "\x01\x09\x02\x00\x00":     "<nil>",
		huge:                               "a record has 4611686018427387904 bytes",
		start + huge:                       "too many versions",
		start + "\x00" + huge:              "too many values",
		start + "\x01\x09\x03\x00":         "outside of its key",
		start + "\x02\x09\x02\x08\x01\x00": "outside of its key",
		start + "\x00\x7f\x09":             "incomplete",
	} {
		in := cluster.NewStream(t.Context(), rpc.NewLocal("/data"),
			func(_ context.Context, w io.Writer) error {
				_, err := io.WriteString(w, stream)
				return err
			})
		if err := (&keyReader{in: in}).next(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v", stream, err)
		}
		in.Close()
	}
}
