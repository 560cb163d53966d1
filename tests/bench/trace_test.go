package main

import (
	"strings"
	"testing"
)

// One goroutine runs for a second, and another waits. How deep in the library it waits for a ZSTD
// decoder depends on the release of that library.
func TestWaitForADecoderIsAWaitForACore(t *testing.T) {
	const decode = "github.com/klauspost/compress/zstd.(*Decoder).DecodeAll"
	for _, c := range []struct {
		stack  []string
		serial float64
	}{
		{[]string{"runtime.chanrecv1", decode}, 0},
		{[]string{"runtime.chanrecv2", "pool.Get", "zstd.(*Decoder).decodeAll", decode}, 0},
		{[]string{"runtime.chanrecv1", "sync.(*WaitGroup).Wait"}, 1},
	} {
		events := "M=1 StateTransition Time=1000000000 GoID=1 Runnable->Running\n" +
			"M=2 StateTransition Time=1000000000 GoID=2 Running->Waiting\n" +
			"TransitionStack=\n\t" + strings.Join(c.stack, " @ 0x1\n\t") + " @ 0x1\n" +
			"M=1 StateTransition Time=2000000000 GoID=1 Running->NotExist\n" +
			"M=1 Sync\n"
		got, err := measure(strings.NewReader(events), 2)
		if err != nil || got.serial != c.serial {
			t.Errorf("%v: %+v, %v; want %g s serial", c.stack, got, err, c.serial)
		}
	}
}
