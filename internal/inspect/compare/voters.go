package compare

import (
	"bytes"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// If the replicas of a region differ in a record, they vote. This file decides who has a vote.
// Stores lose records far more often than they invent them. So a replica that holds the record
// nearly always counts, and one that may have lost it does not.
//
// A keyVersions b has the records of one key, b.records[i] those of replica i. The disputed record
// is the lock, or the version at b.ts. A replica's answer is the side that it votes for. Its stance
// decides whether that vote counts. For example, in a dispute about the long value of a Put:
//
//	the replica has      b.dispute.answers[i]   stance
//	the Put and value    the value's hash       holds
//	the Put alone        noValue                lacks
//	a damaged value      unreadable + a suffix  lacks
//	no Put               abstains               lacks
//
// In a dispute about the flags of a record, the answer is the entire record. The regionDiff t has
// the facts of the region, such as its known damage.

// stance is what a replica has of the disputed record in a dispute.
type stance uint8

const (
	// neither: the rules for rows do not apply, as for a lock or a rollback. The replica has a vote
	// if it is intact.
	neither stance = iota
	// holds: the replica has a Put with its value, or a Delete.
	holds
	// lacks: the replica has no record with that timestamp, or cannot read its value.
	lacks
)

// hasVote tells whether a replica counts in the vote on the disputed record.
func (t *regionDiff) hasVote(b *keyVersions, replica int) bool {
	damaged := t.isDamagedAt(b, replica)
	if b.isImpossible(replica) {
		return false
	}
	switch b.stance(replica) {
	case holds:
		// Even a damaged replica counts, unless the damage may have brought back an old record.
		return !damaged || !t.mayBeUncovered(b, replica) && !t.mayHaveLostDeletion(b, replica)
	case lacks:
		return !damaged && !t.mayHaveLostRecord(b, replica)
	}
	return !damaged
}

// mayHaveLostRecord tells whether an intact replica that lacks the record may once have had it:
//   - It lacks only the value, and another replica has that.
//   - The comparison is at a time below the GC safe point, and GC may have taken the record.
//   - A raft log shows that the record was written, and not deleted since. See logged.go.
func (t *regionDiff) mayHaveLostRecord(b *keyVersions, replica int) bool {
	onlyValue := b.lacksOnlyValue(replica) && b.holder() >= 0
	return onlyValue || b.mayBeCollected || t.group.isConfirmed(b)
}

// mayBeUncovered tells whether a damaged replica may show an outdated form of the record, because
// it has lost the newer form. For that, an intact replica must hold the record in another form.
//
// TiKV overwrites such a record in two cases. A raw pair without a timestamp (b.ts is 0) gets a new
// value. Or a rollback sets a flag in a commit record, which changes the answer, but not the
// commitText.
func (t *regionDiff) mayBeUncovered(b *keyVersions, replica int) bool {
	for i := range b.records {
		sameRecord := b.ts == 0 || b.commitText(i) == b.commitText(replica)
		answers := b.dispute.answers
		otherForm := answers[i] != abstains && answers[i] != answers[replica]
		if sameRecord && otherForm && b.stance(i) == holds && !t.isDamagedAt(b, i) {
			return true
		}
	}
	return false
}

// mayHaveLostDeletion tells whether a damaged replica may have a row only because it has lost the
// row's Delete. On an intact replica, GC has then removed both the Put and the Delete. All of this
// must hold:
//   - The damage is limited to known keys, as that of an SST is.
//   - The version is old enough for GC.
//   - A replica that does not lag has a vote, and no version of the key at all.
func (t *regionDiff) mayHaveLostDeletion(b *keyVersions, replica int) bool {
	p := b.replicas[replica]
	damagedAtAnyKey := p.Gaps != "" && p.GapSpans == nil
	if damagedAtAnyKey || b.ts > t.c.gcHorizon() {
		return false
	}
	notLagging := b.records[:len(t.atIndex)]
	for i, k := range notLagging {
		// A replica without versions holds nothing, so hasVote does not come back here.
		if len(k.versions) == 0 && t.hasVote(b, i) {
			return true
		}
	}
	return false
}

func (b *keyVersions) stance(replica int) stance {
	k := b.records[replica]
	switch {
	// mayBeDestroyed: the table has been dropped, so GC may have deleted the lock.
	case b.dispute.aboutLock && b.mayBeDestroyed && len(k.lock) == 0:
		return lacks
	case b.dispute.aboutLock:
		return neither
	case k.find(b.ts) < 0, b.lacksOnlyValue(replica):
		return lacks
	case b.commitText(replica) != abstains:
		return holds
	}
	return neither
}

// commitText returns the unchanging parts of the disputed version in a replica, with the hash of
// its value. It returns abstains unless the replica has a Delete or a readable Put.
func (b *keyVersions) commitText(replica int) string {
	k := b.records[replica]
	if i := k.find(b.ts); i >= 0 && !b.dispute.aboutLock {
		return k.commitText(i)
	}
	return abstains
}

// lacksOnlyValue tells whether the dispute is about a value that a replica cannot read.
func (b *keyVersions) lacksOnlyValue(replica int) bool {
	answer := b.dispute.answers[replica]
	return answer == noValue || strings.HasPrefix(answer, unreadable)
}

// isImpossible tells whether a replica has the disputed record in a form that TiKV never writes.
func (b *keyVersions) isImpossible(replica int) bool {
	k := b.records[replica]
	i := k.find(b.ts)
	if b.dispute.aboutLock || i < 0 {
		return false
	}
	w, err := mvcc.PeekWrite(k.record(i))
	return err != nil || w.StartTS > b.ts
}

// holder returns the first replica that holds the disputed record, and has lost no vote on it; -1
// if there is none.
func (b *keyVersions) holder() int {
	for i := range b.records {
		if b.stance(i) == holds && !b.outvoted[i] {
			return i
		}
	}
	return -1
}

// isDamaged tells whether known damage may have changed the records of a replica in a span.
//
// There are two sources. t.c.damaged has the rows in the damaged blocks that the store has met.
// p.Gaps is a reason why the replica may lack applied records, or "" if it is intact. p.GapSpans
// limits these gaps to some keys; if it is nil, any key may be affected.
func (t *regionDiff) isDamaged(p *replica, s cluster.Span) bool {
	inGaps := p.Gaps != "" && (p.GapSpans == nil || cluster.Overlap(p.GapSpans, s))
	return inGaps || cluster.Overlap(t.c.damaged[p.store], s)
}

// isDamagedAt is isDamaged for the key of b.
func (t *regionDiff) isDamagedAt(b *keyVersions, replica int) bool {
	oldestVersion := mvcc.AppendTS(bytes.Clone(b.key), 0) // it sorts last
	allVersions := cluster.Span{Start: b.key, End: append(oldestVersion, 0)}
	return t.isDamaged(b.replicas[replica], allVersions)
}
