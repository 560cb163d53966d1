package remotestore

import (
	"github.com/tikv-repair/tikv-repair/remote"
)

// place is the repair.Place of a session. All hosts have the same paths, so it adds the host to the
// paths in the answers of the far end.
type place struct {
	Session *remote.Session
	text    func(string) string // see remote.Address.Namer
}

func placeOf(s *remote.Session) place { return place{s, s.Namer()} }

func (p place) Dir() string  { return p.Session.String() }
func (p place) Host() string { return p.Session.Host }
