package verify

import "github.com/tikv-repair/tikv-repair/ask"

// Locate gives the paths in violations the name of their host.
func Locate(all []Violation, h ask.Host) {
	for i := range all {
		all[i].Path, all[i].What = h.Locate(all[i].Path), h.Text(all[i].What)
	}
}

// Locate implements ask.Located.
func (p *Proof) Locate(h ask.Host) {
	p.Dir = h.Locate(p.Dir)
	Locate(p.Violations, h)
}
