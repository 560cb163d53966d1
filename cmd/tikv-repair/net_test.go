package main

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// overNet returns e with the network n. Unless n has far ends of its own, each host has the files
// of e: h1:/data is /data.
func overNet(e term.Env, n *hosts.Net) term.Env {
	if far := e; n.Far == nil {
		n.Far = func(_ transport.Address, pipes io.ReadWriteCloser) {
			term.ServeFar(context.Background(), far, addCommands, pipes)
		}
	}
	e.Remote = n.Options()
	return e
}
