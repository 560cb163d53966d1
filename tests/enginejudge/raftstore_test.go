//go:build linux && amd64

package enginejudge

import (
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// raftStore is a library that keeps raft logs as TiKV does. Its methods return lines of a script.
type raftStore interface {
	library
	// append and truncate add to a batch, and write writes it.
	append(region uint64, entries []entry, state []byte) string
	truncate(region, after, upTo uint64) string
	write(sync bool) string
	// purge frees the files of truncated entries. rewrite moves the oldest entries to new files.
	purge() string
	rewrite() string
	// readLogs takes the output of "dump".
	readLogs(dump string) raftLogs
}

// raftLogs is the content of a raft store.
type raftLogs struct {
	states  map[uint64][]byte
	entries map[entryID]uint32 // the CRC-32 of each
}

type entryID struct{ region, index uint64 }

func newRaftLogs() raftLogs { return raftLogs{map[uint64][]byte{}, map[entryID]uint32{}} }

func (raftEngine) append(region uint64, entries []entry, state []byte) (script string) {
	for _, e := range entries {
		script += fmt.Sprintf("entries %d %X\n", region, e.bytes)
	}
	return script + fmt.Sprintf("put %d %X %X\n", region, "R", state)
}

func (raftEngine) truncate(region, _, upTo uint64) string {
	return fmt.Sprintln("compact", region, upTo+1)
}

func (raftEngine) write(sync bool) string {
	if sync {
		return "write\n"
	}
	return "write unsynced\n"
}

func (raftEngine) purge() string   { return "purge\n" }
func (raftEngine) rewrite() string { return "rewrite rewrite\n" }

func (raftEngine) readLogs(dump string) raftLogs {
	logs, region := newRaftLogs(), uint64(0)
	for line := range strings.Lines(dump) {
		var index, term, size uint64
		var crc uint32
		var state []byte
		if n, _ := fmt.Sscanf(line, "entry %d term %d len %d crc %X", &index, &term, &size,
			&crc); n > 0 {
			logs.entries[entryID{region, index}] = crc
		} else if n, _ := fmt.Sscanf(line, "key 52 %X", &state); n > 0 {
			logs.states[region] = state
		} else {
			_, _ = fmt.Sscanf(line, "region %d", &region)
		}
	}
	return logs
}

// raftDB is the raft RocksDB, the default up to TiKV 6.0.
type raftDB struct{ rocksDB }

func (raftDB) append(region uint64, entries []entry, state []byte) (script string) {
	for _, e := range entries {
		script += put(row{"default", raftstate.RaftLogKey(region, e.index), e.bytes})
	}
	return script + put(row{"default", raftstate.RaftStateKey(region), state})
}

func (raftDB) truncate(region, after, upTo uint64) (script string) {
	for index := after + 1; index <= upTo; index++ {
		script += fmt.Sprintf("delete default %X\n", raftstate.RaftLogKey(region, index))
	}
	return script
}

func (raftDB) write(sync bool) string {
	if sync {
		return "write sync\n"
	}
	return "write\n"
}

func (raftDB) purge() string   { return "flush default\n" }
func (raftDB) rewrite() string { return "compact default\n" }

func (raftDB) readLogs(dump string) raftLogs {
	logs := newRaftLogs()
	for key, value := range readRows(dump) {
		kind, region, index, _ := raftstate.ParseLocalKey([]byte(key.key))
		if kind == raftstate.KeyRaftState {
			logs.states[region] = value
		} else {
			logs.entries[entryID{region, index}] = crc32.ChecksumIEEE(value)
		}
	}
	return logs
}

type rowKey struct{ family, key string }

// readRows takes the output of RocksDB's "dump".
func readRows(dump string) map[rowKey][]byte {
	rows := map[rowKey][]byte{}
	for line := range strings.Lines(dump) {
		words := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		key, _ := hex.DecodeString(words[1])
		rows[rowKey{words[0], string(key)}], _ = hex.DecodeString(words[2])
	}
	return rows
}
