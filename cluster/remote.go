package cluster

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// One call for each method of Store.
var (
	describeCall     = remote.Call[bool, *Info]("read/describe")
	resetCall        = remote.Call[remote.None, remote.None]("read/reset")
	damageCall       = remote.Call[remote.None, Damage]("read/damage")
	logsCall         = remote.Call[[]LogRange, []Log]("read/logs")
	catchUpCall      = remote.Call[[]Goal, []CaughtUp]("read/catch-up")
	locksCall        = remote.Call[Query, []Locked]("read/locks")
	lookupCall       = remote.Call[[]TxnAtKey, []KeyState]("read/lookup")
	commitsCall      = remote.Call[CommitQuery, map[mvcc.TS]mvcc.TS]("read/commits")
	resolveCall      = remote.Call[Resolution, remote.None]("read/resolve")
	cutCall          = remote.Call[CutQuery, [][]Piece]("read/cut")
	countCall        = remote.Call[Query, []Tally]("read/count")
	historyCall      = remote.Call[HistoryQuery, *Counts]("read/history")
	transactionsCall = remote.Call[[]mvcc.TS, []Transaction]("read/transactions")
	keysCall         = remote.Call[[][]byte, []*show.KeyReport]("read/keys")
	rowsCall         = remote.Stream[RowQuery]("read/rows")
	versionsCall     = remote.Stream[VersionQuery]("read/versions")
	changesCall      = remote.Stream[ChangeQuery]("read/changes")
)

// Serve answers the calls of a Remote from a store.
func Serve(srv *remote.Server, s Store) {
	describeCall.Handle(srv, s.Describe)
	resetCall.Handle(srv, func(ctx context.Context, _ remote.None) (remote.None, error) {
		return remote.None{}, s.Reset(ctx)
	})
	damageCall.Handle(srv, func(ctx context.Context, _ remote.None) (Damage, error) {
		return s.Damage(ctx)
	})
	logsCall.Handle(srv, s.Logs)
	catchUpCall.Handle(srv, s.CatchUp)
	locksCall.Handle(srv, s.Locks)
	lookupCall.Handle(srv, s.Lookup)
	commitsCall.Handle(srv, s.Commits)
	resolveCall.Handle(srv, func(ctx context.Context, r Resolution) (remote.None, error) {
		return remote.None{}, s.Resolve(ctx, r)
	})
	cutCall.Handle(srv, s.Cut)
	countCall.Handle(srv, s.Count)
	historyCall.Handle(srv, s.History)
	transactionsCall.Handle(srv, s.Transactions)
	keysCall.Handle(srv, s.Keys)
	HandleStream(srv, rowsCall, s.Rows)
	HandleStream(srv, versionsCall, s.Versions)
	HandleStream(srv, changesCall, s.Changes)
}

// HandleStream registers a method that writes a stream.
func HandleStream[Q any](srv *remote.Server, call remote.Stream[Q],
	method func(context.Context, Q, io.Writer) error) {
	call.Handle(srv, func(ctx context.Context, q Q, _ io.Reader, w io.Writer) error {
		return method(ctx, q, w)
	})
}

// Remote is a Store on another host, where Serve answers. Each method is one round trip.
type Remote struct{ Session *remote.Session }

// Describe implements Store.
func (r Remote) Describe(ctx context.Context, readAhead bool) (*Info, error) {
	info, err := describeCall.Do(ctx, r.Session, readAhead)
	if err == nil {
		info.Dir, info.Host = r.Session.String(), r.Session.Host
	}
	return info, err
}

// Reset implements Store.
func (r Remote) Reset(ctx context.Context) error {
	_, err := resetCall.Do(ctx, r.Session, remote.None{})
	return err
}

// Damage implements Store.
func (r Remote) Damage(ctx context.Context) (Damage, error) {
	return damageCall.Do(ctx, r.Session, remote.None{})
}

// Logs implements Store.
func (r Remote) Logs(ctx context.Context, ranges []LogRange) ([]Log, error) {
	return logsCall.Do(ctx, r.Session, ranges)
}

// CatchUp implements Store.
func (r Remote) CatchUp(ctx context.Context, goals []Goal) ([]CaughtUp, error) {
	return catchUpCall.Do(ctx, r.Session, goals)
}

// Locks implements Store.
func (r Remote) Locks(ctx context.Context, q Query) ([]Locked, error) {
	return locksCall.Do(ctx, r.Session, q)
}

// Lookup implements Store.
func (r Remote) Lookup(ctx context.Context, keys []TxnAtKey) ([]KeyState, error) {
	return lookupCall.Do(ctx, r.Session, keys)
}

// Commits implements Store.
func (r Remote) Commits(ctx context.Context, q CommitQuery) (map[mvcc.TS]mvcc.TS, error) {
	return commitsCall.Do(ctx, r.Session, q)
}

// Resolve implements Store.
func (r Remote) Resolve(ctx context.Context, res Resolution) error {
	_, err := resolveCall.Do(ctx, r.Session, res)
	return err
}

// Cut implements Store.
func (r Remote) Cut(ctx context.Context, q CutQuery) ([][]Piece, error) {
	return cutCall.Do(ctx, r.Session, q)
}

// Count implements Store.
func (r Remote) Count(ctx context.Context, q Query) ([]Tally, error) {
	return countCall.Do(ctx, r.Session, q)
}

// History implements Store.
func (r Remote) History(ctx context.Context, q HistoryQuery) (*Counts, error) {
	return historyCall.Do(ctx, r.Session, q)
}

// Transactions implements Store.
func (r Remote) Transactions(ctx context.Context, starts []mvcc.TS) ([]Transaction, error) {
	return transactionsCall.Do(ctx, r.Session, starts)
}

// Keys implements Store.
func (r Remote) Keys(ctx context.Context, keys [][]byte) ([]*show.KeyReport, error) {
	return keysCall.Do(ctx, r.Session, keys)
}

// Rows implements Store.
func (r Remote) Rows(ctx context.Context, q RowQuery, w io.Writer) error {
	return rowsCall.Copy(ctx, r.Session, q, nil, w)
}

// Versions implements Store.
func (r Remote) Versions(ctx context.Context, q VersionQuery, w io.Writer) error {
	return versionsCall.Copy(ctx, r.Session, q, nil, w)
}

// Changes implements Store.
func (r Remote) Changes(ctx context.Context, q ChangeQuery, w io.Writer) error {
	return changesCall.Copy(ctx, r.Session, q, nil, w)
}
