package main

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/internal/closing"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// spellClosing makes the steps that follow resume ready to paste.
func (a *app) spellClosing(steps []restart.Step) []restart.Step {
	steps = closing.Guard(closing.Order(steps, nil), advice.Say("`status DIR…`"), a.Spell)
	a.SpellSteps(steps)
	return steps
}
