package ops

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// lostNote is a file in the user's cache that names the nodes which the last repair has given up.
// Without it, each command would first wait for their dead hosts.
//
// After discard, the stores no longer know these nodes, and only the note does. A noted node that
// answers and has data then counts as a part of the cluster again.
type lostNote struct {
	// Topology is a hash of the deployment's nodes. If these change, only Nodes still counts.
	Topology string
	steps.LastRepair
	// Nodes are the lost nodes of the cluster at Source. After a scale-in, nothing else knows the
	// way to their hosts.
	Source string
	Nodes  deploy.Nodes
}

// noteFile returns the path and the Topology of the lostNote. The path is "" if there is no cache.
func (c *Cluster) noteFile(cache string) (file, topology string) {
	if cache != "" {
		file = path.Join(cache, c.Flag.Name+"-"+url.PathEscape(c.Flag.Value)+".json")
	}
	return file, fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, c.Source, c.Nodes.IDs())))
}

// readNote returns the noted repair, and the lost nodes that the deployment has forgotten.
func (c *Cluster) readNote() (last steps.LastRepair, forgotten deploy.Nodes) {
	file, topology := c.noteFile(c.env.CacheDir)
	const maxSize = 1 << 20
	b, err := fsys.ReadText(c.env.FS, file, maxSize)
	var note lostNote
	if err != nil || json.Unmarshal(b, &note) != nil {
		return last, nil
	}
	if note.Topology == topology {
		last = note.LastRepair
	}
	if note.Source == c.Source && c.systemd != nil {
		forgotten = note.Nodes.Without(note.Nodes.Named(c.Nodes.IDs()...))
	}
	return last, forgotten
}

// NoteStart notes that TiKV has started. If the repaired stores are silent later, the note then
// still shows that a returned store must not serve.
func (c *Cluster) NoteStart() {
	if last := c.facts.Last.LastRepair; last.InPlace && c.IsEntire() {
		last.InPlace = false
		c.writeNote(last)
	}
}

// writeNote saves last as the lostNote. It writes nothing if neither last nor the old note has a
// lost node. An error is only logged, because the stores have the same facts until discard.
func (c *Cluster) writeNote(last steps.LastRepair) {
	file, topology := c.noteFile(c.env.CacheDir)
	lost := nodestate.LostAt(last, slices.Concat(c.Nodes, c.facts.Forgotten))
	if file == "" || len(lost)+len(c.notedLost) == 0 {
		return
	}
	b, _ := json.Marshal(lostNote{topology, last, c.Source, lost}) // plain data
	err := c.env.FS.MkdirAll(path.Dir(file), 0o700)
	if err == nil {
		err = fsys.ReplacePrivate(c.env.FS, file, ".tmp", b)
	}
	if err != nil {
		c.env.LogError("lost nodes not noted", err)
	}
}

// RouteTo returns the way to a host. If a repair has given up all stores and members on that host,
// RouteTo tells the deployment not to wait long for it.
func (c *Cluster) RouteTo(ctx context.Context, at transport.Address) (transport.Route, error) {
	on := append(c.Nodes.Of(deploy.TiKV, deploy.PD), c.facts.Forgotten...).Named(at.Host)
	lost := slices.Concat(c.States.In(nodestate.Lost, nodestate.OutsideRepair), c.notedLost,
		c.facts.Forgotten)
	allLost := len(on) > 0 && len(on.Without(lost)) == 0
	return c.Route(ctx, at, allLost)
}
