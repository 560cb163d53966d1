package closing

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// After a repair with --quick, the old rows are still to be read. PD cannot tell whether that has
// happened, so check and compare take their directories out of the note when they find no error.

// CloseReread notes that a command has read the old rows of some stores, and has found them sound.
// A comparison counts only if it has had all stores.
func (ns Notes) CloseReread(command restart.RereadCommand, dirs []string) (err error) {
	for _, n := range ns.Find(Subject{Deployment: ns.Deployment, Dirs: dirs}) {
		i := slices.IndexFunc(n.Steps, func(s restart.Step) bool {
			return s.Reread != nil && s.Reread.Command == command
		})
		if i < 0 {
			continue
		}
		unread := slices.DeleteFunc(slices.Clone(n.Steps[i].Reread.Dirs),
			func(dir string) bool { return slices.Contains(dirs, dir) })
		switch {
		case len(unread) == 0:
			n.Steps = slices.Delete(n.Steps, i, i+1)
		case command == restart.RereadChecksums:
			n.Steps[i].Reread.Dirs = unread
		}
		err = errors.Join(err, ns.write(n))
	}
	return err
}

// rereadOf returns the step for those of its stores that a deployment still has. nodes is nil
// without a deployment. The step is zero if too few are left.
func rereadOf(r restart.Reread, nodes deploy.Nodes) restart.Step {
	if nodes == nil || len(r.Dirs) == 0 {
		return r.Step()
	}
	r.Dirs = slices.DeleteFunc(slices.Clone(r.Dirs),
		func(dir string) bool { return !slices.Contains(nodes.Dirs(), dir) })
	if len(r.Dirs) == 0 || len(r.Dirs) == 1 && r.Command == restart.RereadReplicas {
		return restart.Step{}
	}
	return r.Step()
}
