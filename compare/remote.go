package compare

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/remote"
)

var (
	sumsCall    = remote.Call[SumQuery, *Sums]("compare/sums")
	digestsCall = remote.Call[Query, *Digests]("compare/digests")
	recordsCall = remote.Stream[Query]("compare/records")
)

// Serve answers the calls of a Remote from a store.
func Serve(srv *remote.Server, s Store) {
	cluster.Serve(srv, s)
	sumsCall.Handle(srv, s.Sums)
	digestsCall.Handle(srv, s.Digests)
	cluster.HandleStream(srv, recordsCall, s.Records)
}

// Remote is a Store on another host, where Serve answers.
type Remote struct{ cluster.Remote }

// Sums implements Store.
func (r Remote) Sums(ctx context.Context, q SumQuery) (*Sums, error) {
	return sumsCall.Do(ctx, r.Session, q)
}

// Digests implements Store.
func (r Remote) Digests(ctx context.Context, q Query) (*Digests, error) {
	return digestsCall.Do(ctx, r.Session, q)
}

// Records implements Store.
func (r Remote) Records(ctx context.Context, q Query, w io.Writer) error {
	return recordsCall.Copy(ctx, r.Session, q, nil, w)
}
