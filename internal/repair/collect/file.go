package collect

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// maxReportLine is the maximum length of a line in a report, in bytes. The longest lines are those
// of regions with a very long log.
const maxReportLine = 256 << 20

// WriteFile writes the output of write to path, compressed with zstd. See fsys.WriteOutput.
func WriteFile(fs fsys.FS, path string, write func(io.Writer) error) error {
	return fsys.WriteOutput(fs, progress.Unrefused(fs), path, func(w io.Writer) error {
		z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		if err != nil {
			return err
		}
		writeErr := write(z)
		closeErr := z.Close()
		return errors.Join(writeErr, closeErr)
	})
}

// ReadFiles adds the lines of report files to the planner's input, and then closes that input.
func ReadFiles(fs fsys.FS, paths []string, in *report.Input) error {
	size := int64(0)
	for _, path := range paths {
		st, err := fs.Stat(path)
		if err != nil {
			return errs.IO("open", path, err)
		}
		size += st.Size()
	}
	defer progress.Begin(fs, "reading the reports").Reads(size).End()
	for _, path := range paths {
		if err := ReadFile(fs, path, in); err != nil {
			return err
		}
	}
	return in.Close()
}

// Lines takes the lines of reports, as report.Input does.
type Lines interface {
	Add(line []byte) error
	// CheckComplete returns an error if the lines so far end in the middle of a report.
	CheckComplete() error
}

// ReadFile adds a report file, compressed or not, to lines. The caller closes lines after the last
// file.
func ReadFile(fs fsys.FS, path string, lines Lines) error {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer f.Close()
	lineNumber := 0
	explain := func(err error) error {
		var sys *os.PathError
		if errors.As(err, &sys) || errors.Is(err, errs.ErrIO) {
			return errs.IO("read", path, err)
		}
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "read report", Path: path,
			Reason: fmt.Sprintf("line %d", lineNumber), Err: err,
			Advice: hint.Say("`collect DIR -o %s`", path)}
	}
	z := decoders.Get().(*zstd.Decoder)
	defer decoders.Put(z)
	r, err := plainReader(f, z)
	if err != nil {
		return explain(err)
	}
	sc := bufio.NewScanner(r)
	sc.Buffer(make([]byte, 64<<10), maxReportLine)
	sc.Split(reportLines())
	for sc.Scan() {
		lineNumber++
		if err := lines.Add(sc.Bytes()); err != nil {
			return explain(err)
		}
	}
	lineNumber++ // the errors below are about the line after the last good one
	if err := sc.Err(); err != nil {
		return explain(err)
	}
	if err := lines.CheckComplete(); err != nil {
		return explain(err)
	}
	return nil
}

// reportLines returns bufio.ScanLines for a report. It searches each byte once, and does not search
// the end of a line that cannot be JSON.
func reportLines() bufio.SplitFunc {
	searched := 0
	return func(data []byte, atEOF bool) (int, []byte, error) {
		if len(data) > 0 && !strings.ContainsRune("{ \t\r\n", rune(data[0])) {
			return 0, nil, errors.New("not a line of a report: it does not begin with {")
		}
		if i := bytes.IndexByte(data[searched:], '\n'); i >= 0 {
			end := searched + i
			searched = 0
			return end + 1, bytes.TrimSuffix(data[:end], []byte("\r")), nil
		}
		if !atEOF {
			if searched = len(data); searched >= maxReportLine {
				return 0, nil, fmt.Errorf("the line has more than %d MiB", maxReportLine>>20)
			}
			return 0, nil, nil
		}
		searched = 0
		return bufio.ScanLines(data, atEOF)
	}
}

// zstdMagic begins a zstd frame (RFC 8878, 3.1.1).
const zstdMagic = "\x28\xb5\x2f\xfd"

// decoders lets reports share zstd decoders, because each decoder allocates a large window.
var decoders = sync.Pool{New: func() any {
	z, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(64<<20))
	return z // only the options can be wrong
}}

// plainReader returns the contents of r, decompressed by z if r is a zstd frame.
func plainReader(r io.Reader, z *zstd.Decoder) (io.Reader, error) {
	b := bufio.NewReaderSize(r, 64<<10)
	head, err := b.Peek(len(zstdMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(head) != zstdMagic {
		return fsys.DecodeText(b)
	}
	return z, z.Reset(b)
}
