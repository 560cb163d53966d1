package compare

import (
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the records of one key about which the replicas of a region disagree. For
// example, A and B have a Put at 90, and C lacks it. That is a dispute, with the answers present,
// present and none. vote.go then decides who is right.
//
// The index of a region is the highest applied index of its replicas. Each store collects garbage
// by itself, up to the safe point. So even the replicas at that index must agree only in:
//
//   - all versions newer than the safe point;
//   - the version that a reader at the safe point finds;
//   - the lock;
//   - any version that several replicas still have.
//
// A replica that lags follows the same rule for the versions that it has: a committed version never
// changes. What it lacks proves nothing, because the entries that it has yet to apply may write any
// timestamp. They may also set flags in a record, and replace a lock, a rollback or a raw pair.
//
// TiKV's check (tikv/tikv src/storage/mvcc/consistency_check.rs) compares only versions and locks
// newer than the safe point.

// dispute is a record of one key about which the replicas do not agree.
type dispute struct {
	aboutLock bool   // false: about a version
	aspect    aspect // of that version
	// shownTS has, for each replica, the version to show to the operator. That is the disputed one,
	// or the next older readable Put or Delete if the replica lacks it; 0: none.
	shownTS []mvcc.TS
	// answers has a string for each replica that describes its record. Replicas agree if their
	// strings are equal. words.go has the special ones, such as abstains.
	answers []string
}

// aspect is one of the four questions about a version. See keyVersions.disputes.
type aspect int

const (
	aspectPresence aspect = iota
	aspectHead
	aspectValue
	aspectRecord
)

// newDispute returns a dispute in which all replicas still abstain.
func newDispute(replicas int) *dispute {
	return &dispute{shownTS: make([]mvcc.TS, replicas), answers: make([]string, replicas)}
}

// hasConflict tells whether two replicas contradict each other.
func (d *dispute) hasConflict() bool {
	first := abstains
	for _, s := range d.answers {
		if first == abstains {
			first = s
		} else if s != abstains && s != first {
			return true
		}
	}
	return false
}

// keyVersions has the records of one key in all replicas, and the dispute that is being decided.
// compareKey makes it. Its methods name a replica by its position in replicas.
type keyVersions struct {
	dispute  *dispute // voteOnKey sets it for each vote
	key      []byte   // of the database, without a timestamp
	raw      scan.RawMode
	replicas []*replica
	// records has the records of each replica.
	records []*keyRecords
	// numAtIndex is how many replicas are at the log index of the region. They come first, and the
	// others lag.
	numAtIndex int
	// safePoint is the time up to which GC may have deleted versions.
	safePoint mvcc.TS
	// onlyShared limits the comparison to records that several replicas have. It is set if a
	// store has sent the key only because it has old versions there. Other stores may have the key
	// without sending it. It is also set if GC may have destroyed the table of the key.
	onlyShared bool
	// mayBeCollected: GC can have deleted the version that a reader at Options.At finds.
	mayBeCollected bool
	// mayBeDestroyed: the table was dropped after Options.At, so GC can have deleted the lock, too.
	mayBeDestroyed bool

	// ts is the timestamp that is being compared. disputes advances it.
	ts mvcc.TS
	// mayBeAbsent means that any replica may lack the version at ts. Either onlyShared is set, or a
	// newer version hides this one at the safe point.
	mayBeAbsent bool
	// outvoted marks the replicas that have lost a vote at ts. They take part in no further vote
	// there. voteOnKey sets it, and disputes clears it for the next timestamp.
	outvoted []bool
	// overruled: a raft log has decided a dispute, against the majority or without one.
	// unconfirmed: the winner of a dispute may be wrong. voteOnRecord sets both.
	overruled, unconfirmed bool
}

// disputes yields the disputes about the key: those about its versions, the newest first, and then
// one about its lock. The caller votes on each, and notes the losers in b.outvoted.
//
// For each timestamp, the replicas answer four questions. Do they have a Put or a Delete there?
// What are its type, start_ts and short value? What is its long value? What is the entire record,
// with its flags? A question is a dispute if two replicas that do not abstain answer differently.
func (b *keyVersions) disputes() iter.Seq[*dispute] {
	// Each vote is among the winners of the one before, so that the last winners agree in all.
	aspects := []func(replica int) string{aspectPresence: b.presenceAnswer,
		aspectHead: b.headAnswer, aspectValue: b.valueAnswer, aspectRecord: b.recordAnswer}
	return func(yield func(*dispute) bool) {
		b.mayBeAbsent, b.outvoted = b.onlyShared, make([]bool, len(b.records))
		for _, ts := range b.timestamps() {
			b.ts = ts
			clear(b.outvoted)
			for asked, answer := range aspects {
				if b.isUndisputed() {
					break
				}
				d := b.collectAnswers(answer)
				d.aspect = aspect(asked)
				if d.hasConflict() && !yield(d) {
					return
				}
			}
			// A Put or Delete at or below the safe point lets GC delete all older versions.
			if !b.mayBeAbsent && b.ts <= b.safePoint {
				b.mayBeAbsent = len(b.replicasWithChange()) > 0
			}
		}
		clear(b.outvoted)
		if d := b.collectLockAnswers(); d.hasConflict() {
			yield(d)
		}
	}
}

// timestamps returns those of the versions of all replicas, the newest first.
func (b *keyVersions) timestamps() (all []mvcc.TS) {
	for _, k := range b.records {
		for _, v := range k.versions {
			all = append(all, v.ts)
		}
	}
	slices.Sort(all)
	slices.Reverse(all)
	return slices.Compact(all)
}

// isUndisputed tells whether all replicas have the same version at b.ts. If b.mayBeAbsent is set,
// some may lack it. This shortcut saves the four questions for most versions.
func (b *keyVersions) isUndisputed() bool {
	var first *keyRecords
	for _, k := range b.records {
		switch i := k.find(b.ts); {
		case i < 0 && b.mayBeAbsent:
		case i < 0:
			return false
		case first == nil:
			first = k
		case !k.hasSameVersion(i, first, first.find(b.ts)):
			return false
		}
	}
	return true
}

// collectAnswers collects the answers of the replicas about the version at ts.
func (b *keyVersions) collectAnswers(answer func(replica int) string) *dispute {
	d := newDispute(len(b.records))
	for i, k := range b.records {
		// A pair of RawKV has no timestamp, and any later entry may replace it.
		mayBeReplaced := b.ts == 0 && b.lags(i)
		if b.outvoted[i] || mayBeReplaced {
			continue // the replica abstains
		}
		d.answers[i], d.shownTS[i] = answer(i), b.ts
		if k.find(b.ts) < 0 {
			d.shownTS[i] = k.tsOf(k.findReadableChange(b.ts))
		}
	}
	return d
}

func (b *keyVersions) collectLockAnswers() *dispute {
	d := newDispute(len(b.records))
	d.aboutLock = true
	for i, k := range b.records[:b.numAtIndex] {
		if !b.onlyShared || k.hasEntireLock() {
			d.answers[i] = k.lockText()
		}
	}
	return d
}

func (b *keyVersions) lags(replica int) bool { return replica >= b.numAtIndex }

// replicasWithChange returns the replicas that are not outvoted, and at whose record at ts a reader
// stops: a Put, a Delete, or an undecodable record.
func (b *keyVersions) replicasWithChange() (replicas []int) {
	for i, k := range b.records {
		if j := k.find(b.ts); j >= 0 && k.isChange(j) && !b.outvoted[i] {
			replicas = append(replicas, i)
		}
	}
	return replicas
}
