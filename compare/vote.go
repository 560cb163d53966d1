package compare

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// This file decides which replicas of a region are wrong if their records of a key differ. The
// replicas that contradict the majority are called odd. A tally collects the results of a region.
//
// A ballot b covers one key, and b.items[i] has the records of replica i. A dispute is one record
// in which the replicas differ: the lock if b.lock is set, else the version at b.ts. b.answers[i]
// describes that record in replica i. The answer is abstains if the replica need not have the
// record, for example because it lags.
//
// A vote decides each dispute. Stores lose records far more often than they invent them, so the
// answer of a replica that lacks a record does not always count:
//
//   - Known damage may have taken the record. The records that a damaged replica has do count.
//   - The comparison is at a time below the GC safe point, and GC may have taken the record.
//   - A raft log shows that the record was written, and not deleted since. See logged.go.
//   - The replica has the record, and lacks only its value.
//
// The first vote is on whether the record exists. The next ones are on its content, each among the
// winners of the vote before. Each replica gives a string as its answer. An answer wins if more
// than half of the replicas with a vote give it.
//
// For example, A has a Put, and B and C lack it. If all are intact, A is odd. If B and C have known
// damage at that key, only A has a vote, and B and C are odd.

// stance is what a replica has of the disputed record in a dispute.
type stance uint8

const (
	// hasOther: the dispute is about a lock, or the replica has a record that is no readable row.
	hasOther stance = iota
	// holds: the replica has a Put with its value, or a Delete.
	holds
	// lacks: the replica has no record with that timestamp, or cannot read its value.
	lacks
)

// commitText returns the unchanging parts of the disputed version in a replica, with the hash of
// its value. It returns abstains unless the replica has a Delete or a readable Put.
func (b *ballot) commitText(replica int) string {
	k := b.records[replica]
	if i := k.find(b.ts); i >= 0 && !b.aboutLock {
		return k.commitText(i)
	}
	return abstains
}

func (b *ballot) stance(replica int) stance {
	k := b.records[replica]
	switch {
	// mayBeDestroyed: the table has been dropped, so GC may have deleted the lock.
	case b.aboutLock && b.mayBeDestroyed && len(k.lock) == 0:
		return lacks
	case b.aboutLock:
		return hasOther
	case k.find(b.ts) < 0, b.lacksOnlyValue(replica):
		return lacks
	case b.commitText(replica) != abstains:
		return holds
	}
	return hasOther
}

// lacksOnlyValue tells whether the dispute is about a value that a replica cannot read.
func (b *ballot) lacksOnlyValue(replica int) bool {
	answer := b.answers[replica]
	return answer == noValue || strings.HasPrefix(answer, unreadable)
}

// isImpossible tells whether a replica has the disputed record in a form that TiKV never writes.
func (b *ballot) isImpossible(replica int) bool {
	k := b.records[replica]
	i := k.find(b.ts)
	if b.aboutLock || i < 0 {
		return false
	}
	w, err := mvcc.PeekWrite(k.record(i))
	return err != nil || w.StartTS > b.ts
}

// holder returns the first replica that holds the disputed record, and has lost no vote on it; -1
// if there is none.
func (b *ballot) holder() int {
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
func (t *tally) isDamaged(p *replica, s cluster.Span) bool {
	if cluster.Overlap(t.c.damaged[p.store], s) {
		return true
	}
	if p.Gaps == "" {
		return false
	}
	return p.GapSpans == nil || cluster.Overlap(p.GapSpans, s)
}

// isDamagedAt is isDamaged for the key of a ballot.
func (t *tally) isDamagedAt(b *ballot, replica int) bool {
	oldestVersion := mvcc.AppendTS(bytes.Clone(b.key), 0) // it sorts last
	allVersions := cluster.Span{Lower: b.key, Upper: append(oldestVersion, 0)}
	return t.isDamaged(b.replicas[replica], allVersions)
}

// hasVote tells whether the answer of a replica counts. A record that TiKV never writes does not
// count. Otherwise the stance decides:
//   - holds: it counts, unless damage may have brought back an outdated record.
//   - lacks: it counts, unless one of the four reasons at the top of this file applies.
//   - hasOther: it counts, unless the replica is damaged at the key.
func (t *tally) hasVote(b *ballot, replica int) bool {
	damaged := t.isDamagedAt(b, replica)
	if b.isImpossible(replica) {
		return false
	}
	switch b.stance(replica) {
	case holds:
		if !damaged {
			return true
		}
		return !t.mayBeUncovered(b, replica) && !t.mayHaveLostDeletion(b, replica)
	case lacks:
		// The four reasons are damage, a lost value that another replica has, GC (mayBeCollected),
		// and a raft log that has the record (isConfirmed).
		onlyValue := b.lacksOnlyValue(replica) && b.holder() >= 0
		return !damaged && !onlyValue && !b.mayBeCollected && !t.group.isConfirmed(b)
	}
	return !damaged
}

// mayBeUncovered tells whether a damaged replica may show an outdated form of the record, because
// it has lost the newer form. For that, an intact replica must hold the record in another form.
//
// TiKV overwrites such a record in two cases. A raw pair without a timestamp (b.ts is 0) gets a new
// value. Or a rollback sets a flag in a commit record, which leaves its commitText the same.
func (t *tally) mayBeUncovered(b *ballot, replica int) bool {
	for i := range b.records {
		rewritten := b.ts == 0 || b.commitText(i) == b.commitText(replica)
		if rewritten && b.stance(i) == holds && b.answers[i] != abstains &&
			b.answers[i] != b.answers[replica] && !t.isDamagedAt(b, i) {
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
func (t *tally) mayHaveLostDeletion(b *ballot, replica int) bool {
	p := b.replicas[replica]
	damagedAtAnyKey := p.Gaps != "" && p.GapSpans == nil
	if damagedAtAnyKey || b.ts > t.c.gcHorizon() {
		return false
	}
	for i, k := range b.records[:len(t.atIndex)] { // the lagging replicas come after these
		if len(k.versions) == 0 && t.hasVote(b, i) {
			return true
		}
	}
	return false
}

// voteOnKey holds a vote on each dispute about one key, and blames the replicas that lose. Each
// vote can have different losers.
func (t *tally) voteOnKey(b *ballot, disputes iter.Seq[*dispute]) {
	t.out.Disputed = addRow(t.out.Disputed, b.key)
	faults := make([]keyFault, len(b.replicas))
	undecided := false
	for d := range disputes {
		b.dispute = d
		odd, hasMajority := t.vote(b.dispute, func(i int) bool { return t.hasVote(b, i) })
		// A version is given up if a replica holds it, but no winner of the vote does.
		// confirmFromLogs may still find it in the raft logs.
		holder := b.holder()
		givenUp := holder >= 0 && (!hasMajority || !b.isKept(odd))
		if givenUp {
			t.group.noteDoubted(b, holder, notFromLag)
		}
		if !hasMajority {
			undecided, odd = true, t.findUntrusted(b)
		}
		for _, i := range odd {
			t.addFault(&faults[i], b, i, givenUp && hasMajority)
		}
		// The losers take part in no further vote at this timestamp.
		for _, i := range odd {
			b.outvoted[i] = true
		}
	}
	t.out.Undecided += int64(plan.Btoi(undecided))
	// Count the key once for each replica, however many votes the replica has lost.
	for i, f := range faults {
		if !f.differs {
			continue
		}
		o := t.blame(b.replicas[i], !f.unexplained)
		o.Keys, o.Alone = o.Keys+1, o.Alone+int64(plan.Btoi(f.alone))
		o.Wrong = o.Wrong || f.wrong
		if f.lacks {
			o.Lacks = addRow(o.Lacks, b.key)
		}
	}
}

// findUntrusted returns the replicas to blame although a dispute has no majority. They have
// answered, but have no vote, because their record is impossible or their key is damaged. Whoever
// is right, these replicas must not stay as they are.
func (t *tally) findUntrusted(b *ballot) (replicas []int) {
	for i, answer := range b.answers {
		if answer == abstains || t.hasVote(b, i) {
			continue
		}
		if b.isImpossible(i) || t.isDamagedAt(b, i) {
			replicas = append(replicas, i)
		}
	}
	return replicas
}

// keyFault says how a replica contradicts the majority at one key. addFault sets the fields, and
// voteOnKey adds them to the replica's Odd.
type keyFault struct {
	differs     bool // the replica has lost a vote
	unexplained bool // neither known damage nor GC accounts for that
	wrong       bool // it has a record that the majority contradicts
	lacks       bool // it lacks a record outside of known damage
	alone       bool // it has a version that no right replica has
}

// addFault adds one vote that a replica has lost. givenUp: no right replica holds the record.
func (t *tally) addFault(f *keyFault, b *ballot, replica int, givenUp bool) {
	damaged, stance := t.isDamagedAt(b, replica), b.stance(replica)
	f.differs = true
	// Known damage explains any difference. GC explains only a missing record.
	explainedByGC := stance == lacks && b.mayBeCollected
	if !damaged && !explainedByGC {
		f.unexplained = true
	}
	switch {
	case stance == lacks:
		f.lacks = f.lacks || !damaged
	case stance == holds && givenUp:
		f.wrong, f.alone = true, true
	case !damaged || t.hasVote(b, replica):
		f.wrong = true
	}
}

// isKept tells whether a replica that is not among the odd ones holds the disputed record.
func (b *ballot) isKept(odd []int) bool {
	for i := range b.records {
		if b.stance(i) == holds && !b.outvoted[i] && !slices.Contains(odd, i) {
			return true
		}
	}
	return false
}

// countVotes returns the places of the replicas that contradict the majority of those with a vote,
// and the number of votes. It returns false if there is no majority.
func (d *dispute) countVotes(hasVote func(replica int) bool) (odd []int, votes int, ok bool) {
	count := map[string]int{}
	for i, s := range d.answers {
		if s != abstains && hasVote(i) {
			count[s]++
			votes++
		}
	}
	for i, s := range d.answers {
		if 2*count[s] > votes {
			ok = true
		} else if s != abstains {
			odd = append(odd, i)
		}
	}
	return odd, votes, ok
}

// vote returns the positions of the replicas that contradict the majority. Without a majority, ok
// is false. If any replica had a vote then, it sets Region.NoMajority.
func (t *tally) vote(d *dispute, hasVote func(replica int) bool) (odd []int, ok bool) {
	odd, votes, ok := d.countVotes(hasVote)
	if !ok {
		t.out.NoMajority = t.out.NoMajority || votes > 0
		return nil, false
	}
	return odd, true
}

// blame notes that a replica contradicts the majority. explained: damage or GC accounts for that.
func (t *tally) blame(p *replica, explained bool) *Odd {
	if t.odd[p] == nil {
		t.odd[p] = &Odd{StoreID: p.store.StoreID, Damaged: true}
	}
	t.odd[p].Damaged = t.odd[p].Damaged && explained
	return t.odd[p]
}

// mostSpans bounds a list of rows. Its last span grows over all further ones.
const mostSpans = 256

// addRow adds the row of a database key to a list.
func addRow(rows []plan.Span, key []byte) []plan.Span {
	// Nine bytes 0xFF sort after each timestamp of eight bytes. A span has keys without the 'z'.
	afterVersions := bytes.Repeat([]byte{0xFF}, 9)
	row := plan.Span{Start: bytes.Clone(key[1:]), End: slices.Concat(key[1:], afterVersions)}
	if len(rows) < mostSpans {
		return append(rows, row)
	}
	rows[len(rows)-1] = rows[len(rows)-1].Hull(row)
	return rows
}
