//go:build linux && amd64

package enginejudge

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/raftstate"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// store is a TiKV store of which one library meets the fault. The other one writes the same steps
// up to that moment, undisturbed.
type store struct {
	*history
	data rocksDB
	// faultInLog tells whether the raft store meets the fault, and not the key-value database.
	faultInLog bool
	// acknowledged has the last index of each region that the raft store has acknowledged.
	acknowledged map[uint64]uint64
}

// newStore draws the settings of a store. They are TiKV's, with sizes that a short life fills.
func newStore(r *rand.Rand, faulty libraryName) *store {
	version := oracle.Versions()[r.IntN(len(oracle.Versions()))]
	options := []string{"create_if_missing=true", "create_missing_column_families=true",
		"wal_recovery_mode=kPointInTimeRecovery",
		"allow_fallocate=false", // or no log would ever outgrow its reserved blocks
		fmt.Sprint("max_manifest_file_size=", 1<<(10+r.IntN(2)*10))}
	s := &store{faultInLog: faulty == raftEngineName,
		data: rocksDB{version, "db", "default,lock,write,raft", slices.Clone(options)}}
	if version == oracle.V8_10 {
		s.data.options = append(s.data.options, "track_and_verify_wals_in_manifest=true")
	}
	engine := raftEngine{"target-file-size=32768", "purge-threshold=131072",
		"compression-threshold=4096", "recycle=true"}
	switch r.IntN(6) {
	case 0: // TiKV 6.1
		engine = append(engine, "version=1", "recycle=false")
	case 1:
		engine = append(engine, "prefill=true")
	}
	var log raftStore = engine
	if faulty == rocksDBName && r.IntN(4) == 0 {
		log, s.faultInLog = raftDB{rocksDB{version, "raft", "default", options}}, r.IntN(4) > 0
	}
	s.history = newHistory(r, log, []int{1, 3}[r.IntN(2)])
	return s
}

func (s *store) String() string {
	return fmt.Sprintf("a store with %d peers a region, %v, and %v", len(s.replicas[0].Peers),
		s.data, s.log)
}

func (s *store) stepKinds() (kinds []string) {
	for i, step := range s.steps {
		if i < s.setup || step.ofLog != s.faultInLog {
			step.kind = ""
		}
		kinds = append(kinds, step.kind)
	}
	return kinds
}

func (s *store) live(d *disk, f fault, at aim) {
	faulty, other := library(s.data), library(s.log)
	if s.faultInLog {
		faulty, other = other, faulty
	}
	done := d.suffer(f, at, faulty, script(s.steps, s.faultInLog))
	_, err := other.play(d, d.dir, script(s.steps[:done], !s.faultInLog))
	must(d.t, err)
	s.acknowledged = map[uint64]uint64{}
	for _, step := range s.steps[:done] {
		maps.Copy(s.acknowledged, step.acknowledged)
	}
}

// script returns the steps of one library. Those of the other one are done at once.
func script(steps []step, ofLog bool) string {
	var b strings.Builder
	for _, s := range steps {
		if s.ofLog == ofLog {
			b.WriteString(s.script)
		}
		b.WriteString("done\n")
	}
	return b.String()
}

var engineFile = regexp.MustCompile(`\.(raftlog|rewrite|log|sst)$|/MANIFEST-|/CURRENT$`)

func (s *store) mayLose(path string) bool {
	subdir := filepath.Base(filepath.Dir(path))
	return engineFile.MatchString(path) &&
		(s.faultInLog && strings.HasPrefix(subdir, "raft") || !s.faultInLog && subdir == "db")
}

func (s *store) open(d *disk, dir string) opened {
	data, err := s.data.play(d, dir, "dump\n")
	if err != nil {
		return opened{refusal: err}
	}
	logs, err := s.log.play(d, dir, "dump\n")
	if err != nil {
		return opened{refusal: err}
	}
	o := opened{losses: map[uint64]loss{}}
	rows, raft := readRows(data), s.log.readLogs(logs)
	for _, r := range s.replicas {
		if l := r.lossIn(rows, raft, s.acknowledged[r.Id]); l != (loss{}) {
			o.losses[r.Id] = l
		}
	}
	return o
}

// lossIn compares a replica with the content of the libraries. It is entire if it has the rows of
// all applied entries, and a log that leads from there to the last acknowledged entry.
func (r *replica) lossIn(rows map[rowKey][]byte, logs raftLogs, acknowledged uint64) loss {
	var region raft_serverpb.RegionLocalState
	var apply raft_serverpb.RaftApplyState
	var state raft_serverpb.RaftLocalState
	_ = region.Unmarshal(rows[rowKey{"raft", string(raftstate.RegionStateKey(r.Id))}])
	_ = apply.Unmarshal(rows[rowKey{"raft", string(raftstate.ApplyStateKey(r.Id))}])
	_ = state.Unmarshal(logs.states[r.Id])
	switch {
	case region.State == raft_serverpb.PeerState_Tombstone:
		return tombstone
	case region.Region == nil:
		return regionIsGone
	case apply.TruncatedState == nil:
		return loss{what: "it has no apply state", shows: true}
	case max(state.LastIndex, initialIndex) < apply.CommitIndex:
		return loss{what: fmt.Sprintf("the log ends at %d, before the commit index %d",
			state.LastIndex, apply.CommitIndex), shows: true}
	}
	// A repair may add entries of its own.
	applied, last := min(apply.AppliedIndex, r.last()), min(state.LastIndex, r.last())
	for _, e := range r.entries(initialIndex, applied) {
		for _, want := range e.rows {
			if !bytes.Equal(rows[rowKey{want.family, string(want.key)}], want.value) {
				return loss{what: fmt.Sprint("it lacks rows of the applied entry ", e.index),
					shows: true}
			}
		}
	}
	for index := apply.TruncatedState.Index + 1; index <= last; index++ {
		want := crc32.ChecksumIEEE(r.log[index-firstIndex].bytes)
		if crc, ok := logs.entries[entryID{r.Id, index}]; !ok || crc != want {
			// TiKV can do without applied entries: it sends a snapshot instead.
			return loss{what: fmt.Sprint("it lacks entry ", index), shows: index > applied}
		}
	}
	if max(last, applied) < acknowledged {
		return loss{what: fmt.Sprintf("the log ends at %d, but %d is acknowledged", last,
			acknowledged)}
	}
	return loss{}
}
