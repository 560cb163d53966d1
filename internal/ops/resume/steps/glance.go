package steps

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Glance is what the locks and the listing of a directory show. It costs no read of data.
type Glance struct {
	// Runs: TiKV has locked the store.
	Runs bool
	// Files is a hash of the names, sizes and times of the files of a stopped store. It is "" for a
	// member of PD, and if the look has failed.
	Files string
}

var askGlance = rpc.New("steps/glance", local.glance)

// Glance looks at each directory. A failed look is no error: the check of the store reports it.
func (d Dirs) Glance(ctx context.Context) map[string]Glance {
	all := map[string]Glance{}
	for _, o := range askGlance.Try(ctx, d.Stores, rpc.Empty{}) {
		all[o.Dir()] = o.Answer
	}
	return all
}

func (l local) glance(context.Context, rpc.Empty) (Glance, error) {
	if pd.Is(l.fs, l.dir) {
		return Glance{}, nil
	}
	layout, err := engine.Discover(l.fs, l.dir, l.scan.Places())
	if err != nil {
		return Glance{}, err
	}
	locks, err := layout.Lock(l.fs, fsys.LockShared)
	if isLockedByServer(err) {
		return Glance{Runs: true}, nil
	} else if err != nil {
		return Glance{}, err
	}
	defer locks.Close()
	h := sha256.New()
	for _, dir := range layout.WrittenDirs() {
		if dir == "" || strings.HasPrefix(dir, layout.Dir+"/") { // the first walk has seen it
			continue
		}
		if err := fsys.Walk(l.fs, dir, func(path string, st vfs.FileInfo) {
			fmt.Fprintln(h, path, st.Size(), st.ModTime().UnixNano())
		}); err != nil {
			return Glance{}, err
		}
	}
	return Glance{Files: fmt.Sprintf("%x", h.Sum(nil))}, nil
}

func isLockedByServer(err error) bool {
	return errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun)
}

// FindStore is for one recorded path, which may lead anywhere today. It tells whether that has a
// stopped store of a cluster, or one that is too damaged to name its cluster. pending is the id of
// the repair of the cluster after which TiKV has not run; "" if there is none.
func (d Dirs) FindStore(ctx context.Context, cluster uint64) (pending string, isThere bool) {
	if g, _ := askGlance.Of(ctx, d.Stores[0], rpc.Empty{}); g.Files == "" {
		return "", false
	}
	f, err := readFacts.Of(ctx, d.Stores[0], d.Tablets)
	return f.PlanID, errs.Unreadable(err) || f.Store != nil && f.Store.ClusterID == cluster
}
