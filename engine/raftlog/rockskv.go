package raftlog

import (
	"bytes"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// dbKV shows a column family as a KV.
//
// Most callers look up one region after the other. So dbKV keeps a stream open: the block that it
// has decoded also has the next regions. If the stream is in use or damaged, each lookup opens its
// own, which reads only the SSTs that it needs.
type dbKV struct {
	cf *rocks.CF
	mu sync.Mutex // of the fields below
	// stream is the shared stream. The first jump opens it and sets opened; it stays nil if that
	// fails.
	stream *rocks.Stream
	opened bool
}

// jump moves the open stream to the first record at or after key. It returns nil if that fails.
func (k *dbKV) jump(key []byte) *rocks.Stream {
	if !k.opened {
		k.opened = true
		// Ignore the error: the caller then reads without the shared stream, and meets the error
		// again if it concerns that lookup.
		k.stream, _ = k.cf.NewStream(nil, nil, nil)
	}
	if k.stream == nil {
		return nil
	}
	k.stream.Jump(key)
	if k.stream.Err() != nil {
		return nil
	}
	return k.stream
}

func (k *dbKV) Get(key []byte) ([]byte, bool, error) {
	// Try the shared iterator if it is free. Unless it finds a plain value, do a normal lookup.
	if k.mu.TryLock() {
		defer k.mu.Unlock()
		v := k.jump(key)
		found := v != nil && v.Valid() && bytes.Equal(v.User(), key)
		if found && v.Kind() != ikey.KindBlobIndex {
			return bytes.Clone(v.Value()), true, nil
		}
	}
	v, kind, ok, err := k.cf.Get(key)
	if err != nil && err == k.cf.GapAt(key) {
		// As in raft-engine, a state is missing if damage has taken it. The database lists the gap.
		return nil, false, nil
	}
	if ok && kind == ikey.KindBlobIndex {
		return nil, false, errBlob(key)
	}
	return v, ok, err
}

func (k *dbKV) Scan(start, end []byte, fn func(key, value []byte) error) error {
	if k.mu.TryLock() {
		defer k.mu.Unlock()
		if v := k.jump(start); v != nil {
			return scanTo(v, v.Valid(), end, fn)
		}
	}
	v, err := k.cf.NewStream(start, end, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	return scanTo(v, v.First(), end, fn)
}

// scanTo calls fn for the records from the current one, if there is one, to end.
func scanTo(v *rocks.Stream, ok bool, end []byte, fn func(key, value []byte) error) error {
	for ; ok && (end == nil || bytes.Compare(v.User(), end) < 0); ok = v.Next() {
		if v.Kind() == ikey.KindBlobIndex {
			return errBlob(v.User())
		}
		if err := fn(v.User(), v.Value()); err != nil {
			return err
		}
	}
	return v.Err()
}

func errBlob(key []byte) error {
	return &errs.Error{Class: errs.ErrUnsupported, Op: "read raft log", Key: bytes.Clone(key),
		Reason: "the raft database keeps values in Titan blob files"}
}
