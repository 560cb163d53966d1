package fsys

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// ConfirmFormat decides whether an unknown version or type in a file is a newer format, or damage.
// It is for fields without a checksum. A newer TiKV writes many such files, so the value counts
// only if another file of the same kind has it, or if there is no other file.
//
// unknown is the error of class ErrUnsupported for path. decode returns the error of the same
// fields in another file. ConfirmFormat returns unknown, or an error of class ErrCorrupt.
func ConfirmFormat(fs FS, path string, unknown error, decode func(path string) error) error {
	own, ok := errors.AsType[*errs.Error](unknown)
	if !ok {
		return unknown
	}
	result := unknown
	for other, err := range listSiblings(fs, path) {
		if err == nil {
			err = decode(other)
		}
		if e, ok := errors.AsType[*errs.Error](err); ok && e.Reason == own.Reason {
			return unknown
		}
		if err == nil {
			result = errs.Corruptf(path, 0, "%s, and no other file has that", own.Reason)
		} else if errors.Is(err, errs.ErrIO) && !errors.Is(err, os.ErrNotExist) &&
			!errs.Unreadable(err) {
			return err
		}
	}
	return result
}

// listSiblings yields the other files of a directory with the same extension. It first guesses the
// next file numbers, so that 100,000 files of a newer format do not each list the directory.
func listSiblings(fs FS, path string) iter.Seq2[string, error] {
	const guesses = 64
	dir, own := fs.PathDir(path), fs.PathBase(path)
	stem, extension, _ := strings.Cut(own, ".")
	return func(yield func(string, error) bool) {
		number, err := strconv.Atoi(stem)
		for i := 1; err == nil && i <= guesses; i++ {
			if !yield(fs.PathJoin(dir, fmt.Sprintf("%06d.%s", number+i, extension)), nil) {
				return
			}
		}
		names, err := fs.List(dir)
		if err != nil {
			yield("", errs.IO("list", dir, err))
			return
		}
		for _, name := range slices.Backward(slices.Sorted(slices.Values(names))) {
			if name != own && strings.HasSuffix(name, "."+extension) &&
				!yield(fs.PathJoin(dir, name), nil) {
				return
			}
		}
	}
}
