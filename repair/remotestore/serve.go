package remotestore

import (
	asked "github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

// Host is what a far end has of its own.
type Host struct {
	Local   *asked.Local
	FS      base.FS
	Threads int // the control host may have other cores
	Say     func(format string, args ...any)
}

type server struct {
	*remote.Server
	Host
}

// Serve registers the calls of Other. It opens nothing.
func Serve(rs *remote.Server, h Host) {
	(&server{rs, h}).serveOther(region.LocalOther(h.FS, h.Local, h.Threads, h.Say))
}
