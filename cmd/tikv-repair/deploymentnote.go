package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"path"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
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
func (t *deployed) noteFile(cache string) (file, topology string) {
	if cache != "" {
		file = path.Join(cache, t.Flag.Name+"-"+url.PathEscape(t.Flag.Value)+".json")
	}
	return file, fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, t.Source, t.Nodes.IDs())))
}

func (a *app) readNote() steps.LastRepair {
	file, topology := a.deployed.noteFile(a.CacheDir)
	const maxSize = 1 << 20
	b, err := base.ReadText(a.FS, file, maxSize)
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
func (a *app) writeNote(last steps.LastRepair) {
	file, topology := a.deployed.noteFile(a.CacheDir)
	if file == "" || len(a.deployed.nodesLostAt(last))+len(a.deployed.notedLost) == 0 {
		return
	}
	note := lostNote{topology, last}
	if err := note.save(a.FS, file); err != nil {
		a.Log.Info("lost nodes not noted", "error", err.Error())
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

// route returns the way to a host. If the lostNote calls all stores and members on that host lost,
// route tells the deployment not to wait long for it.
func (t *deployed) route(ctx context.Context, at remote.Address) (remote.Route, error) {
	on := t.Nodes.Of(deploy.TiKV, deploy.PD).Named(at.Host)
	allLost := len(on) > 0 && len(on.Without(t.notedLost)) == 0
	return t.Route(ctx, at, allLost)
}
