package bank

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Claims are the statements of a repair about its result. The zero value claims that nothing is
// lost, and that transactions are consistent.
type Claims struct {
	T            mvcc.TS // of a rewind; 0: none
	MayBePartial bool
	Losses       []Loss
}

// Loss is a range of keys and time in which a repair says that commits may be missing.
type Loss struct {
	Kind       LossKind
	Start, End []byte  // encoded like the borders of a region; no End: up to the last key
	After      mvcc.TS // the range has the later commits
	Until      mvcc.TS // up to this one; 0: all
}

// LossesOf returns the claims of a loss statement.
func LossesOf(statement *plan.Losses) (out []Loss) {
	for _, r := range statement.Ranges {
		l := Loss{Start: r.Start, End: r.End, After: r.Since, Until: r.Until}
		switch {
		case r.Fate == plan.FateComplete:
			continue
		case r.Fate == plan.FateIdle:
			l.Kind = IfNotIdle
		case r.Cause == replicastate.LossEntries || r.Cause == replicastate.LossDeleted ||
			r.Cause == replicastate.LossRecreated:
			l.Kind = GivenUp
		}
		out = append(out, l)
	}
	return out
}

// LossKind tells which commits a Loss excuses.
type LossKind int

const (
	// NotOnDisk excuses commits that no disk holds.
	NotOnDisk LossKind = iota
	// GivenUp also excuses commits that a disk holds.
	GivenUp
	// IfNotIdle is NotOnDisk for keys that the repair takes for idle. If a commit is missing there,
	// the repair does not claim that transactions are consistent.
	IfNotIdle
)

func (l Loss) has(v Version) bool {
	key := mvcc.EncodeBytes(nil, []byte(v.Key))
	return v.CommitTS > l.After && (l.Until == 0 || v.CommitTS <= l.Until) &&
		bytes.Compare(key, l.Start) >= 0 &&
		(len(l.End) == 0 || bytes.Compare(key, l.End) < 0)
}

// Version is one key of a commit.
type Version struct {
	Key      string
	CommitTS mvcc.TS
}

// Disks describes the stores before the repair.
type Disks struct {
	// Hold has the versions that can be read on some store.
	Hold map[Version]bool
	// Lied: disks have lost synced writes without a trace. A repair cannot name these.
	Lied bool
}

// FaultKind is a broken promise.
type FaultKind string

const (
	Unbalanced FaultKind = "the books do not balance, and the repair did not say so"
	Discarded  FaultKind = "a version that a disk held is missing"
	Unnamed    FaultKind = "an acknowledged version is missing, and outside of all named losses"
	AfterT     FaultKind = "a version that is newer than T is served"
	WrongValue FaultKind = "a version has a balance that was not committed"
)

// Fault is one case of a broken promise. Unbalanced has no Version.
type Fault struct {
	Kind FaultKind
	Version
}

func (f Fault) String() string {
	if f.Kind == Unbalanced {
		return string(f.Kind)
	}
	return fmt.Sprintf("%s: key %X, commit_ts %d", f.Kind, f.Key, f.CommitTS)
}

// Verdict compares books with a ledger.
type Verdict struct {
	// Lost are the acknowledged commits that lack a key, with or without an excuse.
	Lost   Ledger
	Faults []Fault
}

// Judge holds the books against the acknowledged commits and the claims of the repair.
func (b *Books) Judge(ledger Ledger, disks Disks, claims Claims) Verdict {
	var v Verdict
	mayBePartial := claims.MayBePartial
	for _, c := range ledger {
		lost := false
		// found has the states of the account that the row or the index shows.
		judge := func(key []byte, want State, found ...State) {
			version := Version{string(key), c.CommitTS}
			named := func(kind LossKind) bool {
				return slices.ContainsFunc(claims.Losses, func(l Loss) bool {
					return l.Kind == kind && l.has(version)
				})
			}
			served := slices.ContainsFunc(found, func(s State) bool {
				return s.Version >= want.Version
			})
			changed := slices.ContainsFunc(found, func(s State) bool {
				return s.Version == want.Version && s != want
			})
			deleted := claims.T != 0 && c.CommitTS > claims.T
			lost = lost || !served
			var fault FaultKind
			switch {
			case served && deleted:
				fault = AfterT
			case changed:
				fault = WrongValue
			case served || deleted || named(GivenUp):
			case disks.Hold[version]:
				fault = Discarded
			case named(IfNotIdle):
				mayBePartial = true
			case !named(NotOnDisk) && !disks.Lied:
				fault = Unnamed
			}
			if fault != "" {
				v.Faults = append(v.Faults, Fault{fault, version})
			}
		}
		for _, x := range c.Changes {
			var row []State
			if s, ok := b.rows[x.Account]; ok {
				row = []State{s}
			}
			judge(x.Row(), x.State, row...)
			judge(x.Entry(x.Balance), x.State, b.index[x.Account]...)
		}
		if lost {
			v.Lost = append(v.Lost, c)
		}
	}
	if !mayBePartial && !b.Balance() {
		v.Faults = append(v.Faults, Fault{Kind: Unbalanced})
	}
	return v
}
