package space

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// Locate implements ask.Located: it adds the store's host to the directories and the advice of a
// report.
func (r *Report) Locate(h ask.Host) {
	r.Dir, r.Skipped = h.Locate(r.Dir), h.Text(r.Skipped)
	for _, d := range r.Disks {
		d.Dir = h.Locate(d.Dir)
	}
	Reports{r}.Spell(h.Advice)
}

// Reports are those of several stores.
type Reports []*Report

// Spell rewrites the suggested commands of all reports with spell.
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
