package diskusage

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Locate turns each directory in the report from DIR into HOST:DIR, also inside sentences (h.Text)
// and suggested commands (h.Advice). Package rpc calls it when the report arrives from another
// host. All hosts may use the same paths, so a path alone would not identify the store.
func (r *Report) Locate(h rpc.Host) {
	r.Dir, r.Skipped = h.Locate(r.Dir), h.Text(r.Skipped)
	for _, d := range r.Disks {
		d.Dir = h.Locate(d.Dir)
	}
	Reports{r}.Spell(h.Advice)
}

// Reports are the disk space reports of several stores.
type Reports []*Report

// Spell rewrites all suggested commands in place with spell, which adds hosts or flags to them. A
// report holds each suggestion twice: structured in Advice, and as a string in Next. Respell
// updates both.
func (all Reports) Spell(spell hint.Speller) {
	for _, r := range all {
		for i := range r.UndoFiles {
			spell.Respell(&r.UndoFiles[i].Advice, &r.UndoFiles[i].Next)
		}
		problem.Spell(spell, r.Kept)
		if r.GC != nil {
			spell.Respell(&r.GC.Advice, &r.GC.Next)
		}
	}
}
