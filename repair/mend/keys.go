package mend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// planKeys changes nothing but the records of the given keys.
func (m *mending) planKeys() (changes bool, err error) {
	keys := slices.DeleteFunc(slices.Clone(m.args.Keys),
		func(k string) bool { return k == RawKeys })
	if len(keys) > 0 {
		if err := m.heal.FindBroken(keys, false); err != nil {
			return false, err
		}
		if err := m.dropBroken(); err != nil {
			return false, err
		}
	}
	raw, err := m.dropRaw(keys)
	return m.heal.Broken() > 0 || m.heal.Restored > 0 || raw, err
}

// dropRaw deletes the raw keys among keys, or all if the arguments have RawKeys. It returns whether
// there are any.
func (m *mending) dropRaw(keys []string) (bool, error) {
	if slices.Contains(m.args.Keys, RawKeys) {
		keys = nil
	} else if len(keys) == 0 {
		return false, nil
	}
	p, err := m.heal.DropRaw(keys, func(r scan.Region) { m.MultiStore(r.State.Region.Peers) })
	if p != nil {
		m.Result.Lost = append(m.Result.Lost, problem.Describe([]problem.Problem{p})...)
	}
	return p != nil, err
}
