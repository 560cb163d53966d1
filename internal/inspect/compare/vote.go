package compare

import (
	"bytes"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
)

// This file decides which replicas of a region are wrong if their records of a key differ. The
// replicas that contradict the majority are called odd. A regionDiff collects the results of a
// region.
//
// A keyVersions has the records of one key in all replicas. A dispute is one lock or version in
// which they differ. Each replica describes that record by a string, its answer, or abstains. An
// answer wins if more than half of the replicas with a vote give it. For example:
//
//	replica   records     answer    stance
//	A         Put at 90   present   holds
//	B, C      nothing     none      lacks
//
// If all are intact, A is odd. If B and C have known damage at that key, only A has a vote, and B
// and C are odd. voters.go says who has a vote. The answer only groups the replicas; the stance
// tells whether a loser lacks the record, or holds a wrong one.
//
// The first vote is on whether the record exists. The next ones are on its content, each among the
// winners of the vote before. On the content, a raft log outranks the majority: see contest.go.

// voteOnKey holds a vote on each dispute about one key, and blames the replicas that lose. Each
// vote can have different losers.
func (t *regionDiff) voteOnKey(b *keyVersions, disputes iter.Seq[*dispute]) {
	t.out.Disputed = addRow(t.out.Disputed, b.key)
	faults := make([]keyFault, len(b.replicas))
	undecided := false
	for d := range disputes {
		b.dispute = d
		odd, hasMajority := t.voteOnRecord(b)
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
	t.out.Undecided += int64(replicastate.Btoi(undecided))
	t.out.ByLog += int64(replicastate.Btoi(b.overruled))
	t.out.UnconfirmedKeys += int64(replicastate.Btoi(b.unconfirmed))
	t.blameForKey(b, faults)
}

// blameForKey counts the key once for each replica with a fault, however many votes it has lost.
func (t *regionDiff) blameForKey(b *keyVersions, faults []keyFault) {
	for i, f := range faults {
		if !f.differs {
			continue
		}
		o := t.blame(b.replicas[i], !f.unexplained)
		o.Keys, o.Alone = o.Keys+1, o.Alone+int64(replicastate.Btoi(f.alone))
		o.Wrong = o.Wrong || f.wrong
		if f.lacks {
			o.Lacks = addRow(o.Lacks, b.key)
		}
	}
}

// findUntrusted returns the replicas to blame although a dispute has no majority. They have
// answered, but have no vote, because their record is impossible or their key is damaged. Whoever
// is right, these replicas must not stay as they are.
func (t *regionDiff) findUntrusted(b *keyVersions) (replicas []int) {
	for i, answer := range b.dispute.answers {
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
// blameForKey adds them to the replica's Odd.
type keyFault struct {
	differs     bool // the replica has lost a vote
	unexplained bool // neither known damage nor GC accounts for that
	wrong       bool // it has a record that the majority contradicts
	lacks       bool // it lacks a record outside of known damage
	alone       bool // it has a version that no right replica has
}

// addFault adds one vote that a replica has lost. givenUp: no right replica holds the record.
func (t *regionDiff) addFault(f *keyFault, b *keyVersions, replica int, givenUp bool) {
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
func (b *keyVersions) isKept(odd []int) bool {
	for i := range b.records {
		if b.stance(i) == holds && !b.outvoted[i] && !slices.Contains(odd, i) {
			return true
		}
	}
	return false
}

// countVotes returns the positions of the replicas that contradict the majority of those with a
// vote, and the number of votes. It returns false if there is no majority.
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
func (t *regionDiff) vote(d *dispute, hasVote func(replica int) bool) (odd []int, ok bool) {
	odd, votes, ok := d.countVotes(hasVote)
	if !ok {
		t.out.NoMajority = t.out.NoMajority || votes > 0
		return nil, false
	}
	return odd, true
}

// blame notes that a replica contradicts the majority. explained: damage or GC accounts for that.
func (t *regionDiff) blame(p *replica, explained bool) *Odd {
	if t.odd[p] == nil {
		t.odd[p] = &Odd{StoreID: p.store.StoreID, Damaged: true}
	}
	t.odd[p].Damaged = t.odd[p].Damaged && explained
	return t.odd[p]
}

// mostSpans bounds a list of rows. Its last span grows over all further ones.
const mostSpans = 256

// addRow adds the row of a database key to a list.
func addRow(rows []keyrange.Span, key []byte) []keyrange.Span {
	// Nine bytes 0xFF sort after each timestamp of eight bytes. A span has keys without the 'z'.
	afterVersions := bytes.Repeat([]byte{0xFF}, 9)
	row := keyrange.Span{Start: bytes.Clone(key[1:]), End: slices.Concat(key[1:], afterVersions)}
	if len(rows) < limits.Of(mostSpans) {
		return append(rows, row)
	}
	rows[len(rows)-1] = rows[len(rows)-1].Hull(row)
	return rows
}
