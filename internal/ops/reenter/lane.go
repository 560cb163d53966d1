package reenter

import (
	"errors"
	"fmt"
)

// A commit takes longer than many statements, so several transactions of the file share one. Such a
// group is full at groupLines lines. If it fails, its transactions are tried alone. The groups then
// grow with the streak of successes, so that frequent conflicts waste little work.
const (
	groupLines      = 1000
	streakPerMember = 4
	confidentStreak = groupLines * streakPerMember
)

// maxCollisions bounds the repetitions of a transaction that meets other sessions.
const maxCollisions = 20

// lane enters transactions through one connection.
type lane struct {
	*enterer
	session *session
	// streak counts the transactions since the last conflict.
	streak int
}

// attempt is the plan for the next few transactions of a lane. It holds if its group commits.
type attempt struct {
	draft
	// taken counts these transactions. The group has those to enter, and conflicts those that the
	// operator has selected in vain.
	taken         int
	group         []*pending
	conflicts     []*Conflict
	enteredBefore int
}

func (l *lane) enter(list []*pending) error {
	for len(list) > 0 {
		a, err := l.plan(list)
		if err != nil {
			return err
		}
		w, err := l.tryGroup(a.group)
		switch {
		case err == nil:
			a.commit()
			l.streak, list = l.streak+len(a.group), list[a.taken:]
			err = l.count(a)
		case len(a.group) > 1 && (isMismatch(err) || errorNumber(err) != 0):
			l.streak, err = 0, nil
		case errors.Is(err, errEnteredMeanwhile):
			a.group[0].wasEntered, err = true, nil
		case isMismatch(err):
			l.streak = 0
			a.group[0].conflict, err = l.findCulprit(a.group[0], w.moves, err)
		}
		if err != nil && len(a.group) > 0 {
			return fmt.Errorf("at transaction %s: %w", a.group[0].start, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) plan(list []*pending) (_ *attempt, err error) {
	a := &attempt{draft: draft{l.enterer, creators{}}}
	var lines int64
	for _, p := range list {
		isFull := len(a.group) > l.streak/streakPerMember || lines+p.count > groupLines
		if isFull && len(a.group) > 0 {
			break
		}
		conflict := p.conflict
		if p.isSelected && !p.wasEntered && conflict == nil {
			if conflict, err = a.findConflict(p); err != nil {
				return nil, err
			}
		}
		a.taken++
		switch {
		case !p.isSelected:
		case p.wasEntered:
			a.enteredBefore++
		case conflict != nil:
			a.conflicts = append(a.conflicts, conflict)
		default:
			a.group, lines = append(a.group, p), lines+p.count
		}
		if err := a.note(p, !p.wasEntered && (!p.isSelected || conflict != nil)); err != nil {
			return nil, err
		}
		if len(a.group) == 0 && len(a.conflicts) > 0 { // it is certain, so report it at once
			break
		}
	}
	return a, nil
}

// tryGroup enters some transactions as one, or rolls all of them back. It returns the writer of the
// last try.
//
// Updates are first tried in place, where they keep the newer values of other columns. If they take
// each other's unique values, their rows are moved instead.
func (l *lane) tryGroup(group []*pending) (*writer, error) {
	if len(group) == 0 {
		return nil, nil
	}
	moves := false
	for collisions := 0; ; {
		w := &writer{request: newRequest(l.session), moves: moves}
		switch err := l.try(w, group, true); {
		case isDuplicate(err) && !moves && w.movable > 1:
			moves = true
		case isCollision(err) && len(group) == 1 && collisions < maxCollisions:
			collisions++
		default:
			return w, err
		}
	}
}

// findCulprit repeats a transaction that has failed, statement by statement, and rolls it back.
func (l *lane) findCulprit(p *pending, moves bool, cause error) (*Conflict, error) {
	w := &writer{request: newRequest(l.session), moves: moves, isStepwise: true}
	switch err := l.try(w, []*pending{p}, false); {
	case isMismatch(err) && w.culprit != nil:
		return w.culprit.explain(l.session, p.transaction, w.step, err)
	case err == nil || isMismatch(err) || isCollision(err): // the rows have changed meanwhile
		return newConflict(p.transaction, cause.Error()), nil
	default:
		return nil, err
	}
}

// try writes a group in one SQL transaction. It rolls that back after an error, or unless keeps.
func (l *lane) try(w *writer, group []*pending, keeps bool) error {
	begin, commit, rollback := beginOptimistic, "COMMIT", "ROLLBACK"
	if len(group) == 1 { // it waits for the locks of applications, instead of failing
		begin = beginPessimistic
	}
	var err error
	if l.DryRun {
		commit, rollback = "RELEASE SAVEPOINT s", "ROLLBACK TO SAVEPOINT s"
		_, err = l.session.exec("SAVEPOINT s")
	} else {
		err = l.session.beginInJournal(begin, group)
	}
	if err == nil {
		err = w.write(l.sourcesOf(group))
	}
	if err == nil && keeps {
		_, err = l.session.exec(commit)
		if !isRejection(err) && !l.DryRun {
			l.hasCommitted.Store(true)
		}
		if err == nil {
			return nil
		}
	}
	if err == nil || isMismatch(err) || errorNumber(err) != 0 { // other errors end the session
		if _, rollbackErr := l.session.exec(rollback); rollbackErr != nil {
			return fmt.Errorf("%v; cannot roll back: %v", err, rollbackErr)
		}
	}
	return err
}

func (l *lane) sourcesOf(group []*pending) (rounds []changeSource) {
	if p := group[0]; p.isLarge {
		return []changeSource{func(use func(*change) error) error { return l.eachChange(p, use) }}
	}
	for _, round := range toRounds(group) {
		rounds = append(rounds, func(use func(*change) error) error { return each(round, use) })
	}
	return rounds
}

func each(changes []*change, use func(*change) error) error {
	for _, c := range changes {
		if err := use(c); err != nil {
			return err
		}
	}
	return nil
}
