package space

import (
	"github.com/tikv-repair/tikv-repair/ask"
)

// Locate implements ask.Located.
func (r *Report) Locate(h ask.Host) {
	to := h.Locate
	r.Dir = to(r.Dir)
	for _, d := range r.Disks {
		d.Dir = to(d.Dir)
	}
	for i := range r.Backups {
		b := &r.Backups[i]
		b.Advice = b.Advice.MapDirs(to)
		b.Next = b.Advice.String()
	}
	for i, p := range r.Kept {
		r.Kept[i] = p.MapDirs(to)
	}
}
