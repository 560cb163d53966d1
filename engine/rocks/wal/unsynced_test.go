package wal

import (
	"slices"
	"strings"
	"testing"
)

func TestMayBeUnsynced(t *testing.T) {
	first := frame(t, putBatch(1, "a="))
	long := frame(t, putBatch(1, "a="), putBatch(2, "b="+strings.Repeat("x", 3000)),
		putBatch(3, "c="))
	blank := slices.Clone(long)
	clear(blank[1024:1536])
	gap := slices.Concat(first, make([]byte, BlockSize-len(first)))
	later := frame(t, putBatch(4, "d="))
	for name, c := range map[string]struct {
		log4, log6    []byte
		synced        uint64
		flushedUpTo   uint64
		passesTornEnd bool
		want          bool
	}{
		"a blank sector":           {log4: blank, want: true},
		"a later WAL":              {log4: blank, log6: later, passesTornEnd: true, want: true},
		"in a synced part":         {log4: blank, synced: 2000},
		"before a flush":           {log4: blank, flushedUpTo: 6},
		"a flipped bit":            {log4: flip(long, 1024)},
		"torn, and a later WAL":    {log4: long[:1024], log6: later, want: true},
		"which 6.4 replays":        {log4: long[:1024], log6: later, passesTornEnd: true},
		"zeros that it reads past": {log4: slices.Concat(gap, later)},
		"zeros in its last block":  {log4: slices.Concat(gap[:600], later), want: true},
	} {
		fs := memFS(t, map[string][]byte{FileName(4): c.log4, FileName(6): c.log6})
		in := ReplayInput{Dir: "/db", MinLog: map[uint32]uint64{0: 0, 1: c.flushedUpTo},
			Tracked: map[uint64]uint64{4: c.synced}}
		report, err := Replay(fs, in, func(Record) error { return nil })
		if err != nil || report.Err() == nil {
			t.Fatalf("%s: %v, or no problem", name, err)
		}
		if got, err := report.MayBeUnsynced(fs, in, c.passesTornEnd); err != nil || got != c.want {
			t.Errorf("%s: %t, %v", name, got, err)
		}
	}
}
