package agent

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A store does not know how the operator reaches it. So the control host adds the name of the host
// to the paths and the suggested commands in a result.

// Locate adds the name of the host h to the paths in the result. It implements rpc.Located.
func (r *Result) Locate(h rpc.Host) {
	r.Dir, r.UndoDir = h.Locate(r.Dir), h.Locate(r.UndoDir)
	LocateProblems(h, r.Problems)
	LocateProblems(h, r.Lost)
	locateTexts(h, r.DamagedSSTs)
	if w := r.Rewind; w != nil {
		w.UndoDir = h.Locate(w.UndoDir)
		LocateProblems(h, w.Problems)
	}
}

// Spell adds hosts and flags to the commands that the problems suggest.
func (r *Result) Spell(spell hint.Speller) {
	problem.Spell(spell, r.Problems, r.Lost)
	if r.Rewind != nil {
		problem.Spell(spell, r.Rewind.Problems)
	}
}

// LocateProblems adds the name of a host to the paths in its problems.
func LocateProblems(h rpc.Host, problems []problem.Record) {
	for i, j := range problems {
		j.Where, j.What, j.Next = h.Text(j.Where), h.Text(j.What), h.Text(j.Next)
		if j.Details != nil {
			j.Details = []byte(h.Text(string(j.Details)))
		}
		problems[i] = j.MapDirs(h.Locate)
	}
}

func locateTexts(h rpc.Host, texts []string) {
	for i, s := range texts {
		texts[i] = h.Text(s)
	}
}
