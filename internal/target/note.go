package target

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"path"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/internal/nodestate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/resume/steps"
)

// lostNote is a file in the user's cache that names the nodes which the last repair has given up.
// Without it, each command would first wait for their dead hosts.
//
// After discard, the stores no longer know these nodes, and only the note does. A noted node that
// answers and has data then counts as a part of the cluster again.
type lostNote struct {
	// Topology is a hash of the deployment's nodes. If these change, readNote ignores the note.
	Topology string
	steps.LastRepair
}

// noteFile returns the path and the Topology of the lostNote. The path is "" if there is no cache.
func (c *Cluster) noteFile(cache string) (file, topology string) {
	if cache != "" {
		file = path.Join(cache, c.Flag.Name+"-"+url.PathEscape(c.Flag.Value)+".json")
	}
	return file, fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, c.Source, c.Nodes.IDs())))
}

func (c *Cluster) readNote() steps.LastRepair {
	file, topology := c.noteFile(c.env.CacheDir)
	const maxSize = 1 << 20
	b, err := base.ReadText(c.env.FS, file, maxSize)
	if err != nil {
		return steps.LastRepair{}
	}
	var n lostNote
	if err := json.Unmarshal(b, &n); err != nil || n.Topology != topology {
		return steps.LastRepair{}
	}
	return n.LastRepair
}

// writeNote saves last as the lostNote. It writes nothing if neither last nor the old note has a
// lost node. An error is only logged, because the stores have the same facts until discard.
func (c *Cluster) writeNote(last steps.LastRepair) {
	file, topology := c.noteFile(c.env.CacheDir)
	if file == "" || len(c.nodesLostAt(last))+len(c.notedLost) == 0 {
		return
	}
	note := lostNote{topology, last}
	if err := note.save(c.env.FS, file); err != nil {
		c.env.LogError("lost nodes not noted", err)
	}
}

func (n lostNote) save(fs base.FS, file string) error {
	b, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := fs.MkdirAll(path.Dir(file), 0o700); err != nil {
		return err
	}
	return base.ReplacePrivate(fs, file, ".tmp", b)
}

// RouteTo returns the way to a host. If a repair has given up all stores and members on that host,
// RouteTo tells the deployment not to wait long for it.
func (c *Cluster) RouteTo(ctx context.Context, at remote.Address) (remote.Route, error) {
	on := c.Nodes.Of(deploy.TiKV, deploy.PD).Named(at.Host)
	lost := append(c.States.In(nodestate.Lost, nodestate.OutsideRepair), c.notedLost...)
	allLost := len(on) > 0 && len(on.Without(lost)) == 0
	return c.Route(ctx, at, allLost)
}
