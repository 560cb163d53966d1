package compare

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A record is contested if a replica has it in a form that would lose the vote. The count of
// replicas does not prove that form wrong, because a snapshot copies the faults of its sender. So
// the raft log entry that has written the record outranks the count:
//
//	the raft logs have                       the winner       the result is
//	the form of the majority                 the majority     confirmed
//	another form, and most logs agree        that form        confirmed
//	the same, in one log beside that form    that form        unconfirmed
//	no form that a replica has               the majority     unconfirmed
//
// In the third case the entry itself may be wrong, and the row only its result. If the store has
// not yet applied that entry, this is sure: the comparison has just made the row from it. Such an
// entry does not count. Likewise, one wrong entry can make a majority, because a lagging replica
// applies it, too. So a single log confirms only a form that two replicas have on their disks.
//
// The first comparison of a region notes the contested rows. loggedrows.go then reads their records
// from the logs, and the region is compared again.

// voteOnRecord returns the positions of the replicas that lose the dispute of b. If neither
// the raft logs nor a majority decide, ok is false.
func (t *regionDiff) voteOnRecord(b *keyVersions) (odd []int, ok bool) {
	d, hasVote := b.dispute, func(i int) bool { return t.hasVote(b, i) }
	losers, _, _ := d.countVotes(hasVote)
	if !slices.ContainsFunc(losers, func(i int) bool { return hasVote(i) && t.contests(b, i) }) {
		return t.vote(d, hasVote)
	}
	t.group.noteContested(b)
	majority := abstains
	for i, answer := range d.answers {
		if answer != abstains && !slices.Contains(losers, i) {
			majority = answer
		}
	}
	right, confirmed := t.weighLogs(b, majority)
	if right != abstains && !confirmed {
		t.noteUnconfirmed(b)
	}
	if right == majority {
		return t.vote(d, hasVote)
	}
	b.overruled = true
	for i, answer := range d.answers {
		if answer != abstains && answer != right {
			odd = append(odd, i)
		}
	}
	return odd, true
}

// contests tells whether a replica that loses a vote has a form of the record that clients may
// read. For the mere existence of a version, see logged.go.
func (t *regionDiff) contests(b *keyVersions, replica int) bool {
	if !b.dispute.aboutLock {
		return b.dispute.aspect != aspectPresence && b.stance(replica) == holds
	}
	locks, _, _ := mvcc.ParseLocks(b.records[replica].lock)
	return slices.ContainsFunc(locks, func(l mvcc.Lock) bool {
		// A repair resolves locks without a log entry, so the logs may have an outdated one.
		resolves := func(k *keyRecords) bool { return k.hasWriteOf(l.StartTS) }
		rewound := t.c.hasRewind(func(r scan.Rewind) bool { return l.StartTS <= r.Until })
		changesRow := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
		return changesRow && !rewound && !slices.ContainsFunc(b.records, resolves)
	})
}

// weighLogs returns the right answer to a contested dispute, by the table above. majority is the
// answer of most replicas. Both are abstains if there is none.
func (t *regionDiff) weighLogs(b *keyVersions, majority string) (right string, confirmed bool) {
	// independent has the answers of the logs whose replica has another form of the record.
	logs, independent, total := map[string]int{}, map[string]bool{}, 0
	var majorityIndex uint64 // of the entry that has written the form of the majority
	for _, p := range t.group.replicas {
		answer, index := p.logged.answer(b)
		i := slices.Index(b.replicas, p)
		besideRow := i >= 0 && b.dispute.answers[i] == answer
		justApplied := index > p.logged.appliedOnDisk
		if answer == abstains || besideRow && justApplied && answer != majority {
			continue
		}
		logs[answer], total = logs[answer]+1, total+1
		independent[answer] = independent[answer] || !besideRow
		if answer == majority {
			majorityIndex = index
		}
	}
	for _, answer := range b.dispute.answers {
		if answer != majority && 2*logs[answer] > total {
			return answer, logs[answer] > 1 || independent[answer]
		}
	}
	onDisk := 0
	for i, p := range b.replicas {
		if b.dispute.answers[i] == majority && p.logged.appliedOnDisk >= majorityIndex {
			onDisk++
		}
	}
	inLogs := logs[majority]
	return majority, inLogs > 0 && 2*inLogs >= total && max(inLogs, onDisk) > 1
}

// noteContested adds the row of b to those that readContested looks up.
func (g *group) noteContested(b *keyVersions) {
	if g.contested == nil {
		g.contested = map[string]scan.RawMode{}
	}
	if len(g.contested) < limits.Of(mostDoubted) {
		g.contested[string(b.logKey())] = b.raw
	}
}

// onlyRow returns the keys from the row of b to the next one. For an integer row id of
// TiDB, that is the next id, so that screens can name both ends.
func (b *keyVersions) onlyRow() keyrange.Span {
	user := userKey(b.raw, b.key)
	next := append(slices.Clone(user), 0)
	if id := mvcc.DescribeUserKey(user).Handle; id != nil && *id < math.MaxInt64 {
		next = next[:len(user)]
		stored := next[len(next)-8:]
		binary.BigEndian.PutUint64(stored, binary.BigEndian.Uint64(stored)+1)
	}
	if b.raw.Versioned() {
		next = mvcc.EncodeBytes(nil, next)
	}
	return keyrange.Span{Start: slices.Clone(b.logKey()), End: next}
}

// noteUnconfirmed adds the disputed record to the possible losses of the region. If their list is
// full, its last element grows.
func (t *regionDiff) noteUnconfirmed(b *keyVersions) {
	loss := plan.LossRange{Span: b.onlyRow(), Fate: plan.FatePossible,
		Cause: replicastate.LossUnconfirmed, Rows: 1}
	if !b.dispute.aboutLock && b.ts != 0 { // a lock and a raw pair have no time of commit
		loss.Since, loss.Until = b.ts-1, b.ts
	}
	n, sameRow := len(t.out.Unconfirmed), b.unconfirmed
	b.unconfirmed = true
	if !sameRow && n < limits.Of(mostSpans) {
		t.out.Unconfirmed = append(t.out.Unconfirmed, loss)
		return
	}
	last := &t.out.Unconfirmed[n-1]
	last.Span, last.Since = last.Hull(loss.Span), min(last.Since, loss.Since)
	last.Rows += int64(replicastate.Btoi(!sameRow))
	if last.Until != 0 && (loss.Until == 0 || loss.Until > last.Until) {
		last.Until = loss.Until
	}
}
