package console

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// Plans, results and pages are the operator's own files. They are on the control host, and never
// touch the disk of a store.

// maxOwnFile is the size of the largest file that is sent to a host, in bytes.
const maxOwnFile = 1 << 30

type ownFile struct {
	Path string
	Data []byte
}

var (
	readErrand = NewErrand("read", func(_ context.Context, a *App, path string) ([]byte, error) {
		if !a.flagNames("plan", path) {
			return nil, a.forbidden("read", path)
		}
		return base.ReadSupplied(a.FS, path, maxOwnFile)
	})
	writeErrand = NewErrand("write",
		func(_ context.Context, a *App, f ownFile) (remote.None, error) {
			if !a.flagNames("output", f.Path) && !a.flagNames("html", f.Path) {
				return remote.None{}, a.forbidden("write", f.Path)
			}
			return remote.None{}, base.ReplacePrivate(a.FS, f.Path, base.OutputSuffix, f.Data)
		})
)

// flagNames tells whether the operator has given path as the value of a flag.
func (a *App) flagNames(flag, path string) bool {
	f := a.cmd.Flag(flag)
	return f != nil && path != "" && f.Value.String() == path
}

// ReadOwn calls read for the file of --plan.
func ReadOwn[T any](a *App, path string, read func(base.FS, string) (T, error)) (v T, err error) {
	if !a.Beside() {
		return read(a.FS, path)
	}
	b, err := readErrand.Do(a, path)
	if err != nil {
		return v, err
	}
	return ReadBytes(path, b, read)
}

// ReadBytes calls read for a file that has the contents b.
func ReadBytes[T any](path string, b []byte,
	read func(base.FS, string) (T, error)) (v T, err error) {
	mem := base.NewMem(vfs.NewMem())
	if err := base.WriteFileSync(mem, mem.PathBase(path), b, ""); err != nil {
		return v, err
	}
	return read(mem, mem.PathBase(path))
}

// WriteOwn calls write for the file of -o or --html.
func (a *App) WriteOwn(path string, write func(fs base.FS, path string) error) error {
	if !a.Beside() {
		return write(a.FS, path)
	}
	mem := base.NewMem(vfs.NewMem())
	if err := write(mem, "file"); err != nil {
		return err
	}
	b, err := base.ReadFile(mem, "file")
	if err == nil {
		_, err = writeErrand.Do(a, ownFile{path, b})
	}
	return err
}
