package faults

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A long rewind must buy something. This file judges the T that the program chooses, and plays the
// T that it only offers.

const (
	// mostWithoutLag is how far a T may be before the end, or before the first true lag.
	mostWithoutLag = 10 * time.Second
	// longestPause is the silence after which a replica counts as idle, and not as stopped.
	longestPause = 10 * time.Minute

	badOffer findingKind = "the offered T does not help"
)

func before(ts mvcc.TS, d time.Duration) mvcc.TS {
	if ts == 0 {
		return 0
	}
	return mvcc.FromTime(ts.Time().Add(-d), false)
}

// holding says which commits of its region one surviving replica has.
type holding struct {
	store  int // index in origin.dirs
	keys   keyrange.Span
	has    []mvcc.TS // ascending
	misses mvcc.TS   // the oldest one that it lacks; mvcc.MaxTS: none
}

// lastBefore returns the newest commit before ts that the replica has; 0: none.
func (h holding) lastBefore(ts mvcc.TS) mvcc.TS {
	if i, _ := slices.BinarySearch(h.has, ts); i > 0 {
		return h.has[i-1]
	}
	return 0
}

// holdings compares each replica of the given stores with the true history.
func (v *verdict) holdings() (all []holding) {
	rows := keysOf(v.life.history)
	slices.Sort(rows)
	for n, d := range v.readDisks() {
		for _, r := range v.regionsOf(v.given[n], d) {
			h := holding{store: v.given[n], keys: keyrange.Span{Start: r.StartKey, End: r.EndKey},
				misses: mvcc.MaxTS}
			i, _ := slices.BinarySearch(rows, string(r.StartKey))
			for ; i < len(rows) && (slot{key: rows[i]}).in(r); i++ {
				for _, x := range v.life.history[rows[i]] {
					if slices.Contains(d.rows[rows[i]], x) {
						h.has = append(h.has, x.commit)
					} else if !v.life.mayLack(h.store, rows[i], x) {
						h.misses = min(h.misses, x.commit)
					}
				}
			}
			slices.Sort(h.has)
			all = append(all, h)
		}
	}
	return all
}

// mayLack tells whether a store can lack a version without any lag or damage: GC has taken it, or
// its client has left the lock.
func (l *life) mayLack(store int, row string, x version) bool {
	collected := max(l.stores[store].collectsUpTo, l.origin.safePoint)
	isGarbage := x.commit <= collected && (x.deleted || x != l.history.at(row, collected))
	return isGarbage || l.isDropped(row, collected) ||
		l.lull != nil && l.lull.forgotten == prewrite{row, x.start}
}

// firstLag returns the time from which a survivor lacks something, or else their newest commit. A
// replica that lacks a commit may have stopped right after the one before. possible also counts the
// replicas that lack no commit, but may lack entries.
func (v *verdict) firstLag() (certain, possible mvcc.TS) {
	var newest mvcc.TS
	all := v.holdings()
	for _, h := range all {
		newest = max(newest, h.lastBefore(mvcc.MaxTS))
	}
	certain, possible = newest, newest
	for _, h := range all {
		if h.misses != mvcc.MaxTS {
			certain = min(certain, cmp.Or(h.lastBefore(h.misses), before(h.misses, longestPause)))
		} else if last := h.lastBefore(mvcc.MaxTS); last >= before(newest, longestPause) &&
			v.mayLackEntries(h.store) {
			possible = min(possible, last)
		}
	}
	return certain, min(certain, possible)
}

// mayLackEntries tells whether the logs of a store can end early, or seem to. The program cannot
// see that the missing entries have no commits.
func (v *verdict) mayLackEntries(store int) bool {
	return v.life.stores[store].downAt < v.life.now || slices.ContainsFunc(v.landed,
		func(b blow) bool { return b.store == store && !b.changesRow() })
}

// commonEnd returns the first time at which the work on many of the busy regions of a survivor ends
// within seconds; mvcc.MaxTS if there is none. The disk then looks as if a link had broken.
func (v *verdict) commonEnd() mvcc.TS {
	const many, share = 8, 4 // as in docs/internals/consistency.md
	lasts := map[int][]mvcc.TS{}
	for _, h := range v.holdings() {
		if last := h.lastBefore(mvcc.MaxTS); last >= before(v.life.now, longestPause) {
			lasts[h.store] = append(lasts[h.store], last)
		}
	}
	first := mvcc.MaxTS
	for _, ends := range lasts {
		slices.Sort(ends)
		for i, end := range ends {
			busy := ends[i:]
			n := max(many, (len(busy)+share-1)/share)
			if n <= len(busy) && before(busy[n-1], mostWithoutLag) <= end {
				first = min(first, end)
			}
		}
	}
	return first
}

// judgeDataLoss demands that a T which the program has chosen is at most seconds before the first
// lag.
func (v *verdict) judgeDataLoss() {
	if v.at == mvcc.MaxTS || v.repair.toTS != 0 {
		return
	}
	setBy := v.readStatements()[0].Plan.Consistency.SetBy
	certain, lag := v.firstLag()
	switch {
	case v.at >= before(certain, mostWithoutLag):
	case v.excuses(logsMayEndEarly, v.at >= before(lag, mostWithoutLag)):
	case v.excuses(commonEnd, v.at >= before(v.commonEnd(), mostWithoutLag)):
	case v.excuses(recentGC,
		setBy.PartialCount > 0 && !v.statesSafePoint && v.isUnknownGarbage(v.life.safePoint-1)):
	default:
		v.find(needlessLoss, "T is %s before the first lag or the end; it was set by %+v",
			lag.Time().Sub(v.at.Time()), setBy)
	}
}

// judgeOffers demands that a suspected lag comes with a T, unless GC has passed it. That T must be
// near the last writes of the named tables, above a known safe point, and must work.
func (v *verdict) judgeOffers() {
	if len(v.repairs) == 0 || v.repair.toTS != 0 {
		return
	}
	c := v.readStatements()[0].Plan.Consistency
	if c.Silent.Regions == 0 ||
		v.excuses(offerWithoutLull, v.life.lull == nil && v.at == mvcc.MaxTS) {
		return
	}
	offered, safePoint := c.SilentSince, v.life.safePoint
	earliest := before(v.firstSilence(c.Silent.IDs), mostWithoutLag)
	_, lag := v.firstLag()
	switch {
	case offered == 0:
		if !v.excuses(lagBelowSafePoint, earliest < safePoint) {
			v.find(noOffer, "in %s", c.Silent.Names)
		}
	case offered < earliest:
		v.find(badOffer, "%d is long before the last writes in %s", offered, c.Silent.Names)
	case v.knowsSafePoint() && offered < safePoint &&
		!v.excuses(lagBelowSafePoint, min(v.at, lag) < safePoint):
		v.find(badOffer, "%d is below the safe point", offered)
	default:
		v.playOffer(offered)
	}
}

// firstSilence returns the oldest last commit of the replicas with some tables; nil: with any keys.
// If a replica has no commit, the lock that a client has left there is its last write.
func (v *verdict) firstSilence(tables []int64) mvcc.TS {
	first := v.life.now
	for _, h := range v.holdings() {
		hasTable := func(id int64) bool {
			return keyrange.Touches([]keyrange.Span{h.keys}, keyrange.TableSpan(id))
		}
		hasSchema := keyrange.TableOf(h.keys.Start) == 0 // the schema has no id
		last := h.lastBefore(mvcc.MaxTS)
		if lull := v.life.lull; last == 0 && lull != nil &&
			isBetween(lull.forgotten.row, h.keys.Start, h.keys.End) {
			last = lull.forgotten.start
		}
		if last != 0 && (tables == nil || hasSchema || slices.ContainsFunc(tables, hasTable)) {
			first = min(first, last)
		}
	}
	return first
}

// playOffer lets a second operator take the offered T, on the disks as the first one found them.
// The result must meet all demands of the judge, and must not need to accept a new partial
// transaction.
//
// If the program was not told the safe point, it cannot keep its offer above it. The rewind then
// asks for the safe point, and must refuse. The operator repeats the repair without a T, and that
// one must meet all demands, with its new offer.
func (v *verdict) playOffer(t mvcc.TS) {
	o, s := *v.outage, *v.site
	o.pastes, o.withTiup, o.variant = false, false, ""
	o.repair = firstRepair{way: byRecover, toTS: t, withPD: v.withPD,
		statesSafePoint: v.statesSafePoint, prefersWinner: v.prefersWinner}
	s.outage, s.mem = &o, clone(v.t, v.struck)
	s.tell("another operator takes the offered T")
	p := newPerson(&s, v.program)
	p.given, p.failed = slices.Clone(v.given), slices.Clone(v.failed)
	worked := p.work()
	learnsThatTIsGone := !v.knowsSafePoint() && p.statesSafePoint && t < v.life.safePoint
	switch {
	case worked && p.toTS == 0 && v.excuses(offerIsGone, learnsThatTIsGone):
		o.repair.toTS = 0
		p.judgeResult()
	case !worked || p.toTS != t:
		p.find(badOffer, "no flag lets it run")
	case slices.Contains(p.forced, "torn-transactions") && !v.excuses(offerKeepsPartialTxn,
		v.at == mvcc.MaxTS || slices.Contains(v.forced, "torn-transactions")):
		p.find(badOffer, "it leaves torn transactions")
	default:
		p.judgeResult()
	}
	for _, f := range p.findings {
		v.find(f.kind, "at the offered T %d: %s", t, f.what)
	}
	for _, e := range p.excused {
		v.excuses(e, true)
	}
}
