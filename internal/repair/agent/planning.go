package agent

import (
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Planning is the handle of a command that fills in a Part by itself, without a plan for the
// cluster. The edits of single regions do so.
type Planning struct{ w *writer }

// Begin connects part to a data directory. local then answers the calls that write the part, such
// as Fence and Commit, and those of the loss check. Begin also prints the warnings about the store.
//
// part.Store must be open. The caller fills in the change afterwards, and then calls Prepared.
func Begin(local *rpc.Local, part *Part, o *Options) Planning {
	const elapsed = 0
	o.startClock(o.Now, elapsed)
	commit.Notes(part.Store, o.Say, o.Say) // prints unexpected and expected warnings alike
	for _, tail := range part.Store.DroppedTails() {
		o.Say("note: %s", tail)
	}
	w := &writer{fs: part.Store.FS, dir: local.Dir(), options: o}
	local.Attach(w)
	w.setPart(local, part)
	return Planning{w}
}

// Stopped adds the state of the store and the next step to an error. It returns nil for nil.
func (p Planning) Stopped(err error) error { return p.w.explainStop(err) }

// Prepared describes the change, when it is planned.
func (p Planning) Prepared() *Prepared { return p.w.describeChange() }
