package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
)

// measureFileFloor returns the floor of a deleted-rows file: the cost of writing, syncing and
// reading back that many bytes, in the place where run lets a rewind save its file.
func (b *runner) measureFileFloor(size int64) (usage, error) {
	return b.medianOf(func() (usage, error) { return run(b.self, "-file", fmt.Sprint(size)) })
}

// writeAndReadBack is the child of measureFileFloor. It uses the current directory.
func writeAndReadBack(size int64) (err error) {
	f, err := os.Create("floor")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buffer := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(buffer) // a disk may skip zeros
	for left := size; left > 0; left -= int64(len(buffer)) {
		if _, err := f.Write(buffer[:min(left, int64(len(buffer)))]); err != nil {
			return err
		}
	}
	if err := f.Sync(); err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.NewSectionReader(f, 0, size), buffer)
	return err
}
