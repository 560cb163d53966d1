package verify

import "github.com/tikv-repair/tikv-repair/internal/rpc"

// Locate gives the paths in violations the name of their host.
func Locate(all []Violation, h rpc.Host) {
	for i := range all {
		all[i].Path, all[i].What = h.Locate(all[i].Path), h.Text(all[i].What)
	}
}

// Locate implements rpc.Located.
func (p *Proof) Locate(h rpc.Host) {
	p.Dir = h.Locate(p.Dir)
	Locate(p.Violations, h)
}
