package txn

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// AtKey names the records that a transaction has left at a user key.
type AtKey struct {
	Key   []byte
	Start mvcc.TS
}

// KeyState answers an AtKey.
type KeyState struct {
	CommitTS   mvcc.TS `json:",omitempty"` // 0: there is no commit record
	Type       byte    `json:",omitempty"` // of that record
	RolledBack bool    `json:",omitempty"`
	// Locks are those of all transactions, without their values. Hidden is true if damage may hide
	// the records of the key. LockOf then returns ErrHidden.
	Locks  []mvcc.Lock `json:",omitempty"`
	Hidden bool        `json:",omitempty"`
}

// Lookups collects the lookups of keys on a remote store, so that one round trip answers many. It
// has those methods of Evidence that read a key. The caller works in rounds:
//   - It judges its transactions. Each new lookup finds nothing, and is noted as open.
//   - It sends the keys of Open to the store, and passes the answers to Take.
//   - It judges again. The verdicts count only when no lookup is open any more.
type Lookups struct {
	// states has an entry for each lookup so far. The entry is zero until Take fills it.
	states map[keyStart]*KeyState
	// locks has one entry of states for each user key. LockOf can use any, because each has all
	// locks of the key.
	locks map[string]*KeyState
	// open are the lookups without an answer. Take empties the list.
	open []AtKey
}

type keyStart struct {
	key   string
	start mvcc.TS
}

// Open returns the keys that have no answer. They are sorted: neighbouring keys are in the same
// blocks.
func (l *Lookups) Open() []AtKey {
	slices.SortFunc(l.open, func(a, b AtKey) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Start, b.Start))
	})
	return l.open
}

// Take stores the answers of the store: one state for each key of Open, in that order.
func (l *Lookups) Take(states []KeyState) {
	for i, k := range l.open {
		*l.states[keyStart{string(k.Key), k.Start}] = states[i]
	}
	l.open = nil
}

// lookUp returns the state of a transaction at a key. The first call for them adds an open lookup,
// and returns an empty state.
func (l *Lookups) lookUp(user []byte, start mvcc.TS) *KeyState {
	if l.states == nil {
		l.states, l.locks = map[keyStart]*KeyState{}, map[string]*KeyState{}
	}
	k := keyStart{string(user), start}
	if l.states[k] == nil {
		l.states[k] = new(KeyState)
		l.locks[k.key] = l.states[k]
		l.open = append(l.open, AtKey{[]byte(k.key), start})
	}
	return l.states[k]
}

// WriteByStart implements Evidence.
func (l *Lookups) WriteByStart(user []byte, start mvcc.TS) (mvcc.TS, mvcc.Write, bool, error) {
	k := l.lookUp(user, start)
	return k.CommitTS, mvcc.Write{Type: k.Type, StartTS: start}, k.CommitTS != 0, nil
}

// RollbackAt implements Evidence.
func (l *Lookups) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	return l.lookUp(user, start).RolledBack, nil
}

// LockOf implements Evidence.
func (l *Lookups) LockOf(user []byte) ([]mvcc.Lock, error) {
	k := l.locks[string(user)]
	if k == nil {
		// Any start_ts will do, because each answer has all locks of the key.
		k = l.lookUp(user, mvcc.MaxTS)
	}
	if k.Hidden {
		return nil, ErrHidden
	}
	return k.Locks, nil
}

// WithoutValue returns a copy of the fields of a lock that decide about its transaction.
func WithoutValue(l mvcc.Lock) mvcc.Lock {
	l.Primary, l.ShortValue, l.Tail = bytes.Clone(l.Primary), nil, nil
	l.Secondaries = slices.Clone(l.Secondaries)
	for i, k := range l.Secondaries {
		l.Secondaries[i] = bytes.Clone(k)
	}
	return l
}
