package compare

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// dispute is a record of one key about which the replicas do not agree.
type dispute struct {
	lock bool      // it is in the lock column family
	at   []mvcc.TS // the version that each replica has there; 0: none
	says []string  // what each replica has; equal strings mean equal records
}

// abstains is the word of a replica that lacks a record, if garbage collection may have deleted it.
const abstains = ""

// none is the word of a replica that lacks a record which it should have.
const none = "none"

// judge finds the newest record of one key that the replicas should have in common, and do not.
// level are those at the same log index, late those at earlier ones.
func judge(level, late []*item, safePoint mvcc.TS) *dispute {
	newest := between(level, safePoint)
	for i := 0; newest != nil && i < len(late); i++ {
		newest.ask(late[i], level)
	}
	for i, k := range late {
		d := behind(level, k, safePoint)
		if d == nil || newest != nil && slices.Max(d.at) <= slices.Max(newest.at) {
			continue
		}
		last := len(level)
		d.at = slices.Insert(d.at, last, make([]mvcc.TS, i)...)
		d.says = slices.Insert(d.says, last, make([]string, i)...)
		for _, o := range late[i+1:] {
			d.ask(o, level)
		}
		newest = d
	}
	return newest
}

// ask adds the word of a replica at an earlier log index. It has one only about the newest version:
// an older one may have been replaced after its index.
func (d *dispute) ask(k *item, level []*item) {
	says, ts := abstains, mvcc.TS(0)
	newest := slices.Max(d.at)
	if j := k.find(newest); newest != 0 && j >= 0 {
		if k.contradictsAll(j, level) {
			says, ts = k.text(j), newest
		}
		for i, at := range d.at {
			if at == newest && (k.text(j) == d.says[i] || k.committed(j) == d.says[i]) {
				says, ts = d.says[i], at
			}
		}
	}
	d.says, d.at = append(d.says, says), append(d.at, ts)
}

// contradictsAll tells whether others hold a Put or Delete of a replica, and all in another form.
// If the replica lacks the value, only its record counts.
func (k *item) contradictsAll(version int, others []*item) bool {
	head, whole, held := k.head(version), k.committed(version), false
	for _, o := range others {
		j := o.find(k.versions[version].ts)
		if j < 0 || o.committed(j) == abstains {
			continue
		}
		if o.head(j) == head && (whole == abstains || o.committed(j) == whole) {
			return false
		}
		held = true
	}
	return held && head != abstains
}

// between finds the newest record that replicas at the same log index must have in common, and do
// not. keys are the records of one key. Each store collects garbage by itself, up to the safe
// point. So only these records must agree:
//   - all versions newer than the safe point;
//   - the version that a reader at the safe point finds;
//   - the lock;
//   - any version that several replicas still have.
//
// TiKV's check (tikv/tikv src/storage/mvcc/consistency_check.rs) compares only versions and locks
// newer than the safe point.
func between(keys []*item, safePoint mvcc.TS) *dispute {
	if !slices.ContainsFunc(keys, func(k *item) bool { return !k.same(keys[0]) }) {
		return nil
	}
	for i := 0; ; i++ {
		newest := mvcc.TS(0)
		for _, k := range keys {
			if i < len(k.versions) && k.versions[i].ts > safePoint {
				newest = max(newest, k.versions[i].ts)
			}
		}
		if newest == 0 {
			break
		}
		if d := compareOne(keys, newest, func(k *item) int { return k.find(newest) }); d != nil {
			return d
		}
	}
	visible := func(k *item) int { return k.visible(safePoint) }
	if d := compareOne(keys, safePoint, visible); d != nil {
		return d
	}
	if slices.ContainsFunc(keys, func(k *item) bool { return len(k.lock) > 0 }) {
		d := &dispute{lock: true, at: make([]mvcc.TS, len(keys))}
		for _, k := range keys {
			d.says = append(d.says, k.lockText())
		}
		if d.real() {
			return d
		}
	}
	return common(keys)
}

// behind finds a record that a replica has, and that the others, at a later log index, lack or have
// differently. Records that only the others have prove nothing: the entries between the two
// indexes may have written them, with any timestamp.
func behind(others []*item, k *item, safePoint mvcc.TS) *dispute {
	if len(k.versions) > 0 && k.versions[0].ts == 0 {
		return nil // a raw pair without versions: a later entry may have replaced the value
	}
	if k.later != 0 { // the missing entries cannot change what a reader at Options.At finds
		visible := func(k *item) int { return k.visible(mvcc.MaxTS) }
		if d := compareOne(append(slices.Clone(others), k), mvcc.MaxTS, visible); d != nil {
			return d
		}
	}
	for i, v := range k.versions {
		if k.committed(i) == abstains {
			continue
		}
		d := &dispute{}
		for _, o := range others {
			says := abstains
			if o.lacks(v.ts, safePoint) {
				says = none
			}
			d.says, d.at = append(d.says, says), append(d.at, o.tsOf(o.newest(v.ts)))
		}
		d.says, d.at = append(d.says, k.text(i)), append(d.at, v.ts)
		if d.real() {
			return d
		}
		if v.ts <= safePoint {
			break // older versions may have been collected
		}
	}
	return common(append(slices.Clone(others), k))
}

// within tells whether another replica has come at least as far with a key: it has the newest
// version or a later one, and it has the lock or the end of its transaction.
// A row that neither has for a reader does not count: GC may have removed it from one.
func (k *item) within(o *item) bool {
	if len(k.lock) == 0 && k.visible(mvcc.MaxTS) < 0 && o.visible(mvcc.MaxTS) < 0 {
		return true
	}
	if len(k.versions) > 0 && (len(o.versions) == 0 || o.versions[0].ts < k.versions[0].ts) ||
		k.tsOf(k.newest(mvcc.MaxTS)) > o.tsOf(o.newest(mvcc.MaxTS)) {
		return false
	}
	if len(k.lock) == 0 || bytes.Equal(k.lock, o.lock) {
		return true
	}
	locks, _, err := mvcc.ParseLocks(k.lock)
	return err == nil && !slices.ContainsFunc(locks, func(l mvcc.Lock) bool {
		for i := range o.versions {
			if w, err := mvcc.PeekWrite(o.record(i)); err == nil && w.StartTS == l.StartTS {
				return false
			}
		}
		return true
	})
}

// lacks tells whether a replica has lost a committed version. Below the safe point, a newer version
// replaces it, and if the key has none at all, it may have been deleted.
func (k *item) lacks(ts, safePoint mvcc.TS) bool {
	if ts > safePoint {
		return k.find(ts) < 0
	}
	newest := k.tsOf(k.newest(mvcc.MaxTS))
	return newest != 0 && newest < ts
}

// newest returns the index of the newest Put or Delete at or before t; -1 if there is none.
func (k *item) newest(t mvcc.TS) int {
	for i, v := range k.versions {
		if v.ts <= t && k.committed(i) != abstains {
			return i
		}
	}
	return -1
}

// tsOf returns the timestamp of a version; 0 for the index -1.
func (k *item) tsOf(i int) mvcc.TS {
	if i < 0 {
		return 0
	}
	return k.versions[i].ts
}

// compareOne compares one version of each replica, which pick chooses; -1 means none. Then the
// dispute has the version that a reader at t finds instead.
func compareOne(keys []*item, t mvcc.TS, pick func(*item) int) *dispute {
	first, equal := pick(keys[0]), true
	for _, k := range keys[1:] {
		equal = equal && keys[0].equal(first, k, pick(k))
	}
	if equal {
		return nil
	}
	d := &dispute{}
	for _, k := range keys {
		says := none
		i := pick(k)
		if i >= 0 {
			says = k.text(i)
		} else {
			i = k.newest(t)
		}
		d.says, d.at = append(d.says, says), append(d.at, k.tsOf(i))
	}
	return d
}

// equal tells whether a version is the same in two replicas; -1 means none.
func (k *item) equal(i int, o *item, j int) bool {
	if i < 0 || j < 0 {
		return i == j
	}
	record := k.record(i)
	if k.versions[i].ts != o.versions[j].ts || !bytes.Equal(record, o.record(j)) {
		return false
	}
	w, err := mvcc.PeekWrite(record)
	if err != nil || !w.NeedsDefault() {
		return true
	}
	a, here := k.value(w.StartTS)
	b, there := o.value(w.StartTS)
	return here == there && a == b
}

// common compares the Puts and Deletes that several replicas have. A committed version never
// changes its value, so this also holds for replicas at different log indexes.
func common(keys []*item) *dispute {
	for n, k := range keys {
		for i, v := range k.versions {
			equal := true
			for _, o := range keys[n+1:] {
				j := o.find(v.ts)
				equal = equal && (j < 0 || k.equal(i, o, j))
			}
			if equal {
				continue
			}
			// A wrong start_ts also makes the value seem lost, so the records come first.
			for _, word := range []func(*item, int) string{(*item).head, (*item).committed} {
				d := &dispute{at: make([]mvcc.TS, len(keys)), says: make([]string, len(keys))}
				for m, o := range keys {
					if j := o.find(v.ts); j >= 0 {
						d.at[m], d.says[m] = v.ts, word(o, j)
					}
				}
				if d.real() {
					return d
				}
			}
		}
	}
	return nil
}

// real tells whether two replicas contradict each other.
func (d *dispute) real() bool {
	first := abstains
	for _, s := range d.says {
		if first == abstains {
			first = s
		} else if s != abstains && s != first {
			return true
		}
	}
	return false
}

// text returns everything that a replica has of a version: the record, and the hash of its value.
func (k *item) text(i int) string {
	w, err := mvcc.PeekWrite(k.record(i))
	s := fmt.Sprintf("%d %s", k.versions[i].ts, k.record(i))
	if err == nil && w.NeedsDefault() {
		s += k.valueText(w.StartTS)
	}
	return s
}

func (k *item) valueText(start mvcc.TS) string {
	if sum, found := k.value(start); found {
		if sum == (hash{}) {
			return fmt.Sprintf("unreadable %p", k) // agrees with no other replica
		}
		return string(sum[:])
	}
	return "no value"
}

// head returns the parts of the record of a Put or a Delete that never change. A rollback can set
// flags in the record later.
func (k *item) head(i int) string {
	w, err := mvcc.ParseWrite(k.record(i))
	if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return abstains
	}
	return fmt.Sprintf("%c %d %v %s", w.Type, w.StartTS, w.HasShortValue, w.ShortValue)
}

// committed is head with the hash of a long value. Garbage collection deletes the value before the
// record, so a replica without it abstains.
func (k *item) committed(i int) string {
	s := k.head(i)
	if w, err := mvcc.PeekWrite(k.record(i)); s != abstains && err == nil && w.NeedsDefault() {
		sum, found := k.value(w.StartTS)
		if !found || sum == (hash{}) {
			return abstains
		}
		s += string(sum[:])
	}
	return s
}

// lockText returns the lock with the hashes of its values.
func (k *item) lockText() string {
	if len(k.lock) == 0 {
		return none
	}
	b := bytes.NewBuffer(bytes.Clone(k.lock))
	locks, _, err := mvcc.ParseLocks(k.lock)
	for _, l := range locks {
		if err == nil && l.NeedsDefault() {
			b.WriteString(k.valueText(l.StartTS))
		}
	}
	return b.String()
}
