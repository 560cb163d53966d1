package fsys

import (
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Held are the locks that this process holds on a directory.
type Held []io.Closer

// Close releases all locks. It can be called again.
func (h *Held) Close() error {
	var failures []error
	for _, c := range *h {
		failures = append(failures, errs.IO("unlock", "", c.Close()))
	}
	*h = nil
	return errors.Join(failures...)
}
