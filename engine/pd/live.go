package pd

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// Live builds the Evidence from the etcd keys of a running PD. where is PD's URL. Live sorts keys
// in place.
func Live(where string, keys []etcd.KV) (*Evidence, error) {
	slices.SortFunc(keys, func(a, b etcd.KV) int { return bytes.Compare(a.Key, b.Key) })
	k, err := decode(where, &etcd.State{Keys: keys})
	if err != nil {
		return nil, &base.Error{Class: base.ErrUnsupported, Op: "read PD's keys", Path: where,
			Err: err}
	}
	_, e, err := Join([]*Knowledge{k})
	return e, err
}
