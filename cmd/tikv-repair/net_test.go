package main

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// overNet returns e with the network n. Unless n has far ends of its own, each host has the files
// of e: h1:/data is /data.
func overNet(e console.Env, n *hosts.Net) console.Env {
	if far := e; n.Far == nil {
		n.Far = func(_ remote.Address, pipes io.ReadWriteCloser) {
			console.ServeFar(context.Background(), far, addCommands, pipes)
		}
	}
	e.Remote = n.Options()
	return e
}
