package collect

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// disk describes the space of a store; nil if its file system does not tell.
func disk(s *scan.Store) *report.Disk {
	d, ok := s.Layout.Disk(s.FS)
	if !ok {
		return nil
	}
	out := &report.Disk{ID: replicastate.FingerprintOf([]byte(d.ID)), Size: d.Size, Free: d.Free,
		Placeholder: d.Placeholder, Reserve: engine.DefaultReserveSpace,
		Data: uint64(s.DataBytes()), Log: uint64(s.LogBytes())}
	if c := cmp.Or(s.Layout.Config, s.Layout.Given); c != nil {
		out.Capacity, out.Reserve = c.Capacity, c.ReserveSpace
	}
	return out
}
