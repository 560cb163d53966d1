package space

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// Locate implements ask.Located.
func (r *Report) Locate(h ask.Host) {
	r.Dir, r.Skipped = h.Locate(r.Dir), h.Text(r.Skipped)
	for _, d := range r.Disks {
		d.Dir = h.Locate(d.Dir)
	}
	Reports{r}.Spell(h.Advice)
}

// Reports are those of several stores.
type Reports []*Report

// Spell replaces the next steps.
func (all Reports) Spell(spell advice.Speller) {
	for _, r := range all {
		for i := range r.Backups {
			spell.Respell(&r.Backups[i].Advice, &r.Backups[i].Next)
		}
		problem.Spell(spell, r.Kept)
		if r.GC != nil {
			spell.Respell(&r.GC.Advice, &r.GC.Next)
		}
	}
}
