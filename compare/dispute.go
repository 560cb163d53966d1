package compare

import (
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The records of a key are compared one timestamp after the other, the newest first. Each store
// collects garbage by itself, up to the safe point. So the replicas at the index of the region must
// agree only in these records:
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
	aboutLock bool      // it is in the lock column family
	shownTS   []mvcc.TS // the version that each replica has there, or in its place; 0: none
	// answers has a string for each replica that describes its record. Replicas agree if their
	// strings are equal. words.go has the special ones, such as abstains.
	answers []string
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

// ballot has the records of one key in all replicas, and the dispute that is being decided.
// compareKey makes it. Its methods name a replica by its position in replicas.
type ballot struct {
	*dispute
	key      []byte // of the database, without a timestamp
	replicas []*replica
	// records has the records of each replica.
	records []*keyRecords
	// numAtIndex is how many replicas are at the log index of the region. They come first, and the
	// others lag.
	numAtIndex int
	// safePoint is the time up to which GC may have deleted versions.
	safePoint mvcc.TS
	// onlyShared means that only replicas with garbage at the key have sent it. The others seem to
	// be empty, so only versions that several replicas have are compared.
	onlyShared bool
	// mayBeCollected: GC can have deleted the version that a reader at Options.At finds.
	mayBeCollected bool
	// mayBeDestroyed: the table is dropped since, so GC can have deleted the lock, too.
	mayBeDestroyed bool

	// ts is the timestamp that is being compared. hidden means that a newer version hides it at the
	// safe point, so that any replica may lack it. disputes sets both as it goes.
	ts          mvcc.TS
	mayBeAbsent bool
	// outvoted marks the replicas that have lost a vote at ts. They take part in no further vote
	// there. voteOnKey sets it, and disputes clears it for the next timestamp.
	outvoted []bool
}

// disputes yields the disputes about the key: those about its versions, the newest first, and then
// one about its lock. The caller votes on each, and notes the losers in b.outvoted.
//
// For each timestamp, the replicas answer four questions. Do they have a Put or a Delete there?
// What are its type, start_ts and short value? What is its long value? What is the entire record,
// with its flags? A question is a dispute if two replicas that do not abstain answer differently.
func (b *ballot) disputes() iter.Seq[*dispute] {
	// Each vote is among the winners of the one before, so that the last winners agree in all.
	aspects := []func(replica int) string{b.presenceAnswer, b.headAnswer, b.valueAnswer,
		b.recordAnswer}
	return func(yield func(*dispute) bool) {
		b.mayBeAbsent, b.outvoted = b.onlyShared, make([]bool, len(b.records))
		for _, ts := range b.timestamps() {
			b.ts = ts
			clear(b.outvoted)
			for _, aspect := range aspects {
				if b.isUndisputed() {
					break
				}
				d := b.collectAnswers(aspect)
				if !d.hasConflict() {
					continue
				}
				if !yield(d) {
					return
				}
			}
			// A Put or Delete at or below the safe point lets GC delete all older versions.
			if !b.mayBeAbsent && b.ts <= b.safePoint {
				b.mayBeAbsent = len(b.replicasWithChange()) > 0
			}
		}
		clear(b.outvoted)
		if d := b.collectLockAnswers(); d.hasConflict() && !b.onlyShared {
			yield(d)
		}
	}
}

// timestamps returns those of the versions of all replicas, the newest first.
func (b *ballot) timestamps() (all []mvcc.TS) {
	for _, k := range b.records {
		for _, v := range k.versions {
			all = append(all, v.ts)
		}
	}
	slices.Sort(all)
	slices.Reverse(all)
	return slices.Compact(all)
}

// isUndisputed tells whether all replicas have the same version at b.ts. If b.hidden is set, some
// may lack it. This shortcut saves the four questions for most versions.
func (b *ballot) isUndisputed() bool {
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
func (b *ballot) collectAnswers(answer func(replica int) string) *dispute {
	d := &dispute{shownTS: make([]mvcc.TS, len(b.records)), answers: make([]string, len(b.records))}
	for i, k := range b.records {
		// A pair of RawKV has no timestamp, and any later entry may replace it.
		mayBeReplaced := b.ts == 0 && b.lags(i)
		if b.outvoted[i] || mayBeReplaced {
			continue // the replica abstains
		}
		d.answers[i], d.shownTS[i] = answer(i), b.ts
		if k.find(b.ts) < 0 {
			d.shownTS[i] = k.tsOf(k.findNewest(b.ts))
		}
	}
	return d
}

func (b *ballot) collectLockAnswers() *dispute {
	d := &dispute{aboutLock: true, shownTS: make([]mvcc.TS, len(b.records)),
		answers: make([]string, len(b.records))}
	for i, k := range b.records[:b.numAtIndex] {
		d.answers[i] = k.lockText()
	}
	return d
}

func (b *ballot) lags(replica int) bool { return replica >= b.numAtIndex }

// hasAllCommits tells whether a replica has applied all commits of the key up to Options.At, the
// time of the comparison. That holds for each replica at the index of the region. It also holds for
// a lagging replica with a commit of the key after that time (later is not 0), because the commits
// of one key are applied in order.
func (b *ballot) hasAllCommits(replica int) bool {
	return !b.lags(replica) || b.records[replica].later != 0
}

// replicasWithChange returns the replicas that are not outvoted, and at whose record at ts a reader
// stops: a Put, a Delete, or an undecodable record.
func (b *ballot) replicasWithChange() (replicas []int) {
	for i, k := range b.records {
		if j := k.find(b.ts); j >= 0 && k.decidesRow(j) && !b.outvoted[i] {
			replicas = append(replicas, i)
		}
	}
	return replicas
}

// presenceAnswer says whether a replica has the Put or Delete at b.ts: present or none. The replica
// abstains if GC or its lag can explain a missing record.
//
// For example, the safe point is 100, and replica A has a Delete at 90. B has no version of the
// key. B answers present, because GC deletes a Delete together with all older versions. C has only
// a Put at 80. C answers none, because its readers find a row that should be deleted.
func (b *ballot) presenceAnswer(replica int) string {
	k, deciders := b.records[replica], b.replicasWithChange()
	switch {
	case b.mayBeAbsent || len(deciders) == 0:
		return abstains
	case slices.Contains(deciders, replica):
		return present
	case !b.hasAllCommits(replica):
		return abstains
	case b.ts > b.safePoint:
		return none
	}
	// The replica lacks a version at or below the safe point. That is a fault only if a reader at
	// the safe point gets another result here than on the replicas with the version (deciders).
	hasRow := func(i int) bool {
		return !b.records[i].readsAsNothing(b.records[i].find(b.ts), b.safePoint)
	}
	older := k.findDecider(b.ts)
	switch {
	case older >= 0 && !k.readsAsNothing(older, b.safePoint):
		return none
	case !slices.ContainsFunc(deciders, hasRow):
		// No reader finds a row, here or there.
		return present
	case older < 0 && !slices.ContainsFunc(deciders, b.hasAllCommits):
		// Only lagging replicas have the row. An entry that they lack may have deleted it, and GC
		// may then have removed both versions here.
		return abstains
	}
	return none
}

// headAnswer returns the parts of a Put or a Delete that never change.
func (b *ballot) headAnswer(replica int) string {
	k := b.records[replica]
	if i := k.find(b.ts); i >= 0 {
		return k.headText(i)
	}
	return abstains
}

// valueAnswer returns the hash of the long value of the version at b.ts, or says that the value is
// missing or unreadable. A replica abstains if it has no record that needs a long value.
//
// GC deletes a value before its record. So a replica without the value also abstains if no reader
// needs the version, or if the replica lags.
func (b *ballot) valueAnswer(replica int) string {
	k := b.records[replica]
	i := k.find(b.ts)
	if i < 0 {
		return abstains
	}
	w, err := mvcc.PeekWrite(k.record(i))
	if err != nil || !w.NeedsDefault() {
		return abstains
	}
	mayLack := b.mayBeAbsent || b.lags(replica) || b.isInvisible(replica)
	if mayLack && k.commitText(i) == abstains {
		return abstains
	}
	return k.valueText(w.StartTS)
}

// recordAnswer returns the entire record, with its flags. It may also be a rollback or a Lock.
func (b *ballot) recordAnswer(replica int) string {
	k := b.records[replica]
	switch i := k.find(b.ts); {
	case b.mayBeAbsent || b.lags(replica):
		return abstains
	case b.isInvisible(replica):
		return invisible
	case i < 0:
		return none
	default:
		return string(k.record(i))
	}
}

// isInvisible tells whether the record at b.ts gives no row to any reader at the safe point or
// later. For that, b.ts must be at or below the safe point. The record must be missing, or be a
// rollback, a Lock, a Delete, or a Put that its gc_fence hides. All these count as equal.
func (b *ballot) isInvisible(replica int) bool {
	k := b.records[replica]
	i := k.find(b.ts)
	return b.ts <= b.safePoint && (i < 0 || !k.decidesRow(i) || k.readsAsNothing(i, b.safePoint))
}
