package remotestore

import (
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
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

func (p place) texts(all []string) {
	for i, s := range all {
		all[i] = p.text(s)
	}
}

func (p place) problems(all []problem.JSON) {
	for i := range all {
		p.problem(&all[i])
	}
}

func (p place) problem(j *problem.JSON) {
	j.Where, j.What, j.Next = p.text(j.Where), p.text(j.What), p.text(j.Next)
	if j.Details != nil {
		j.Details = []byte(p.text(string(j.Details)))
	}
	*j = j.MapDirs(p.Session.Locate)
}

func (p place) result(r *repair.Result, err error) (*repair.Result, error) {
	if r != nil {
		r.Dir, r.Backup = p.Session.Locate(r.Dir), p.Session.Locate(r.Backup)
		p.problems(r.Problems)
		p.problems(r.Lost)
		p.texts(r.DamagedSSTs)
		if w := r.Rewind; w != nil {
			w.Backup = p.Session.Locate(w.Backup)
			p.problems(w.Problems)
		}
	}
	return r, err
}

func (p place) prepared(r *repair.Prepared, err error) (*repair.Prepared, error) {
	if err != nil {
		return nil, err
	}
	p.problems(r.Problems)
	if r.Preview != nil && r.Preview.RewoundBefore != nil {
		r.Preview.RewoundBefore.Dir = p.Dir()
	}
	r.Result, _ = p.result(r.Result, nil)
	return r, nil
}
