package report

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
)

// maxReportLine is the maximum length of a line in a report, in bytes. The longest lines are those
// of regions with a very long log.
const maxReportLine = 256 << 20

// TempSuffix ends the name of a report file that is not complete yet.
const TempSuffix = ".tikv-repair.tmp"

// WriteFile creates the file path from the output of write, compressed with zstd. The file gets its
// name only when it is complete and on disk. It replaces an existing file.
func WriteFile(fs base.FS, path string, write func(io.Writer) error) (err error) {
	tmp := path + TempSuffix
	f, err := fs.Create(tmp, base.DiskWriteCategory)
	if err != nil {
		return base.IO("create", tmp, err)
	}
	defer func() {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			_ = progress.Unrefused(fs).Remove(tmp) // err already has the first error
		}
	}()
	z, err := zstd.NewWriter(f, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	if err := errors.Join(write(z), z.Close()); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return base.IO("sync", tmp, err)
	}
	err, f = f.Close(), nil
	if err != nil {
		return base.IO("close", tmp, err)
	}
	return base.RenameSync(fs, tmp, path)
}

// ReadFiles adds the lines of report files to in, and closes it. Before that, it calls room with
// the size of all files.
func ReadFiles(fs base.FS, paths []string, in *plan.Input, room func(size int64)) error {
	size := int64(0)
	for _, path := range paths {
		st, err := fs.Stat(path)
		if err != nil {
			return base.IO("open", path, err)
		}
		size += st.Size()
	}
	room(size)
	defer progress.Begin(fs, "reading the reports").Reads(size).End()
	for _, path := range paths {
		if err := ReadFile(fs, path, in); err != nil {
			return err
		}
	}
	return in.Close()
}

// ReadFile adds the lines of a report file, compressed or not, to in. Close in after the last file.
func ReadFile(fs base.FS, path string, in *plan.Input) error {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return base.IO("open", path, err)
	}
	defer f.Close()
	n := 0
	bad := func(err error) error {
		var sys *os.PathError
		if errors.As(err, &sys) || errors.Is(err, base.ErrIO) {
			return base.IO("read", path, err)
		}
		return &base.Error{Class: base.ErrPlanMismatch, Op: "read report", Path: path,
			Reason: fmt.Sprintf("line %d", n), Err: err,
			Advice: advice.Say("`collect DIR -o %s`", path)}
	}
	r, err := plainReader(f)
	if err != nil {
		return bad(err)
	}
	sc := bufio.NewScanner(r)
	sc.Buffer(make([]byte, 64<<10), maxReportLine)
	for sc.Scan() {
		n++
		if err := in.Add(sc.Bytes()); err != nil {
			return bad(err)
		}
	}
	n++
	if err := sc.Err(); err != nil {
		return bad(err)
	}
	if err := in.Whole(); err != nil {
		return bad(err)
	}
	return nil
}

// zstdMagic begins a zstd frame (RFC 8878, 3.1.1).
const zstdMagic = "\x28\xb5\x2f\xfd"

// plainReader returns the contents of r, decompressed if r is a zstd frame.
func plainReader(r io.Reader) (io.Reader, error) {
	b := bufio.NewReaderSize(r, 64<<10)
	head, err := b.Peek(len(zstdMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(head) != zstdMagic {
		return b, nil
	}
	return zstd.NewReader(b, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(64<<20))
}
