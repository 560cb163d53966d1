package logrestore

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Regions share the blocks of the raft store, so this file reads many logs in one raftlog.Sweep.

// regionLog is a run of entries of one region. A store may never have written the last entries of
// the source of a merge, but the CommitMerge carries a copy of them. These follow own.Last.
type regionLog struct {
	own     raftlog.Run
	carried []raftstate.Entry
}

// end returns the index after the last entry.
func (l *regionLog) end() uint64 {
	if n := len(l.carried); n > 0 {
		return raftlog.After(l.carried[n-1].Index)
	}
	return raftlog.After(l.own.Last)
}

// read calls fn for the entries in [from, to).
func (l *regionLog) read(from, to uint64, fn func(raftstate.Entry) error) error {
	if end := min(to, raftlog.After(l.own.Last)); from < end {
		if err := l.own.Entries(from, end, fn); err != nil {
			return err
		}
	}
	return l.readCarried(from, to, fn)
}

func (l *regionLog) readCarried(from, to uint64, fn func(raftstate.Entry) error) error {
	for _, e := range l.carried {
		if from <= e.Index && e.Index < to {
			if err := fn(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// logRead has the arguments of a call of regionLog.read.
type logRead struct {
	log      *regionLog
	from, to uint64
	visit    func(raftstate.Entry) error
}

// readTogether does some reads on one goroutine. Their entries interleave.
func readTogether(s *scan.Store, reads []logRead, skipsDamage bool) error {
	var lane raftlog.Lane
	for _, r := range reads {
		if end := min(r.to, raftlog.After(r.log.own.Last)); r.from < end {
			lane = append(lane, &raftlog.Reader{Run: &r.log.own, From: r.from, To: end,
				Visit: r.visit, SkipsDamage: skipsDamage})
		}
	}
	if err := raftlog.Sweep(s.FS, s.Raft, 1, []raftlog.Lane{lane}); err != nil {
		return err
	}
	for _, r := range lane {
		if r.Err != nil {
			return r.Err
		}
	}
	for _, r := range reads {
		if err := r.log.readCarried(r.from, r.to, r.visit); err != nil {
			return err
		}
	}
	return nil
}

// inRounds divides ordered parts into as few rounds as possible. The parts of a round share no key,
// and two parts that do keep their order.
func inRounds(parts []logPart) (rounds [][]logPart) {
	// Two spans overlap if both contain the later of their starts.
	var starts [][]byte
	for _, p := range parts {
		for _, s := range p.keys {
			starts = append(starts, s.Start)
		}
	}
	slices.SortFunc(starts, bytes.Compare)
	starts = slices.CompactFunc(starts, bytes.Equal)
	nextRound := make([]int, len(starts))
	for _, p := range parts {
		var touched []int
		round := 0
		for _, s := range p.keys {
			i, _ := slices.BinarySearchFunc(starts, []byte(s.Start), bytes.Compare)
			for ; i < len(starts) && keyrange.StartBeforeEnd(starts[i], s.End); i++ {
				touched, round = append(touched, i), max(round, nextRound[i])
			}
		}
		for _, i := range touched {
			nextRound[i] = round + 1
		}
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[round] = append(rounds[round], p)
	}
	return rounds
}
