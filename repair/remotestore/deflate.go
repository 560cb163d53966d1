package remotestore

import (
	"cmp"
	"io"

	"github.com/klauspost/compress/flate"
)

// Answers, reports and plans are JSON, which deflates to about a tenth. Unlike zstd, the format
// needs little memory for each of many stores.

// deflate compresses what write writes to out.
func deflate(out io.Writer, write func(*flate.Writer) error) error {
	w, err := flate.NewWriter(out, flate.BestSpeed)
	if err != nil {
		return err
	}
	return cmp.Or(write(w), w.Close())
}

// inflate is the inverse of deflate. It ends as in ends, so with the error of a call.
func inflate(in io.Reader) io.Reader {
	return io.MultiReader(flate.NewReader(in), in)
}
