package rewrite

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// These facts of Read let package keptrows complete the undo files without another pass over the
// deleted versions.

// ReplacedSSTs returns the numbers of the write-CF SSTs that the rewind replaces.
func (e *Effect) ReplacedSSTs() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.changed)),
		func(number uint64) bool { return e.changed[number] == 0 })
}

// EachLongValue calls fn with the database key of each long value of a deleted version, in order.
func (e *Effect) EachLongValue(fn func(key []byte) error) error {
	return e.defaultRecords.Each(0, func(k ikey.Key, _ []byte) error { return fn(k.User) })
}

// AbsentRows returns the xxh3 hashes of changed rows that have no value at T, of their database
// keys without timestamps. If these do not fit into memory, it returns only some.
func (e *Effect) AbsentRows() []uint64 { return slices.Clone(e.absent.hashes) }
