package pd

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// Live returns the facts that a repair needs of PD, such as the GC safe point, from the etcd keys
// of a running PD. It treats the keys like those in the directory of one stopped member. where is
// PD's URL, and stands for that directory. Live sorts keys in place.
func Live(where string, keys []etcd.KV) (*Evidence, error) {
	slices.SortFunc(keys, func(a, b etcd.KV) int { return bytes.Compare(a.Key, b.Key) })
	member, err := decode(where, &etcd.State{Keys: keys})
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "read PD's keys", Path: where,
			Err: err}
	}
	member.decideSafePoint()
	// Join also returns a comparison of the members, which says nothing for a single one.
	_, evidence, err := Join([]*MemberState{member})
	return evidence, err
}
