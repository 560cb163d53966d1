package undo

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// skimmer reads a JSON file that may not fit into memory, such as the plan of a large cluster. It
// builds a smaller JSON text without the unwanted values, which the caller can unmarshal.
//
// For example, the input is {"id":4,"regions":[{...},{...}]}. If visit enters "" and ".regions",
// keeps ".id" and skips ".regions[]", then kept is {"id":4,"regions":[]}.
type skimmer struct {
	decoder *json.Decoder
	// visit is called before each value, and reads it with enter, keep or skip. A path looks like
	// ".stores[].actions". index counts the elements of an array.
	visit func(path string, index int) error
	// kept is the JSON without the skipped values. keep and enter write it.
	kept bytes.Buffer
	// hashSink gets the entire JSON in compact form, with the skipped values, so that a caller can
	// hash it.
	hashSink  io.Writer
	lastValue json.RawMessage // the value that keep or skip has read
}

// jsonFile is a kind of file with its limits, in bytes.
type jsonFile struct {
	name                        string
	maxFileBytes, maxValueBytes int64 // of the file, and of a value that a skimmer keeps or skips
}

var (
	planFile   = jsonFile{"plan", journal.MaxPlanFile, journal.MaxPlanFile}
	resultFile = jsonFile{"result", commit.MaxResultFile, 32 << 20}
	// The result in a backup is smaller than its plan.
	backupResult = jsonFile{"result", journal.MaxPlanFile, journal.MaxPlanFile}
)

// open opens a file of this kind. A plan in a pipe is kept in memory, because it is read again.
func (k jsonFile) open(fs fsys.FS, path string) (io.ReadCloser, error) {
	if k != planFile || !fsys.IsStream(fs, path) {
		return fsys.OpenLimited(fs, path, k.maxFileBytes)
	}
	b, err := fsys.ReadJSONText(fs, path, k.maxFileBytes)
	return io.NopCloser(bytes.NewReader(b)), err
}

// skimFile calls read with a skimmer for a file.
func skimFile(fs fsys.FS, path string, kind jsonFile, read func(*skimmer) error) error {
	f, err := kind.open(fs, path)
	if err != nil {
		return err
	}
	defer f.Close()
	in := &jsonSource{r: bufio.NewReaderSize(f, 64<<10), limit: kind.maxValueBytes}
	in.decoder = json.NewDecoder(in)
	in.decoder.UseNumber()
	err = read(&skimmer{decoder: in.decoder, hashSink: io.Discard})
	switch {
	case in.err != nil:
		return errs.IO("read", path, in.err)
	case err != nil:
		return commit.NotOurs(path, kind.name, in.locate(err))
	}
	return nil
}

// jsonSource is the input of a decoder. It counts the lines, and bounds what the decoder buffers.
type jsonSource struct {
	r io.Reader
	// decoder reads from this source.
	decoder *json.Decoder
	// read counts the bytes given to the decoder. Read fails if it holds more than limit undecoded
	// bytes.
	read, limit int64
	// lines counts the newlines given to the decoder.
	lines int
	err   error // of the disk, and not in the JSON
}

func (s *jsonSource) Read(b []byte) (int, error) {
	if s.read-s.decoder.InputOffset() > s.limit {
		return 0, fmt.Errorf("a value has more than %d MiB", s.limit>>20)
	}
	n, err := s.r.Read(b[:min(len(b), 64<<10)])
	if err != nil && err != io.EOF {
		s.err = err
	}
	s.read, s.lines = s.read+int64(n), s.lines+bytes.Count(b[:n], []byte("\n"))
	return n, err
}

// locate adds the line at which the decoder has stopped to its error.
func (s *jsonSource) locate(err error) error {
	// rest is the input that the decoder has buffered, and not yet consumed.
	rest, _ := io.ReadAll(s.decoder.Buffered())
	at := faultOffset(rest)
	if errors.As(err, new(*json.SyntaxError)) {
		err = fsys.AtCharacter(rest[max(at, 0):], err)
	}
	linesBeforeRest := s.lines - bytes.Count(rest, []byte("\n"))
	return fmt.Errorf("line %d: %w", linesBeforeRest+fsys.LineAt(rest, at), err)
}

// faultOffset returns the offset of the syntax error in the first JSON value of text. If that value
// is valid, it returns the offset at which the value begins.
func faultOffset(text []byte) int64 {
	value := bytes.TrimLeft(text, ",: \t\r\n")
	start := int64(len(text) - len(value))
	err := json.Unmarshal(value, new(json.RawMessage))
	var syntax *json.SyntaxError
	if !errors.As(err, &syntax) || strings.Contains(syntax.Error(), "after top-level value") {
		return start
	}
	return start + syntax.Offset - 1
}

// skip reads the next value into s.lastValue and s.hashSink, but not into s.kept.
func (s *skimmer) skip() error {
	if err := s.decoder.Decode(&s.lastValue); err != nil {
		return err
	}
	if bytes.IndexByte(s.lastValue, '\n') >= 0 {
		var line bytes.Buffer
		if err := json.Compact(&line, s.lastValue); err != nil {
			return err
		}
		s.lastValue = line.Bytes()
	}
	_, err := s.hashSink.Write(s.lastValue)
	return err
}

// keep reads the next value like skip, and adds it to s.kept.
func (s *skimmer) keep() error {
	err := s.skip()
	s.kept.Write(s.lastValue)
	return err
}

// enter reads the object or array at path, and calls s.visit for each value in it. If visit skips
// the first value, it must skip all others, too: s.kept would otherwise get a leading comma.
func (s *skimmer) enter(path string) error {
	emit := func(text string) {
		s.kept.WriteString(text)
		_, _ = io.WriteString(s.hashSink, text) // a hash does not fail
	}
	open, err := s.decoder.Token()
	if err != nil {
		return err
	}
	if open != json.Delim('{') && open != json.Delim('[') { // a plain value, such as null
		b, err := json.Marshal(open)
		emit(string(b))
		return err
	}
	emit(open.(json.Delim).String())
	for i := 0; s.decoder.More(); i++ {
		before, inner := s.kept.Len(), path+"[]"
		if i > 0 {
			emit(",")
		}
		if open == json.Delim('{') {
			key, err := s.decoder.Token()
			if err != nil {
				return err
			}
			inner = path + "." + key.(string)
			emit(strconv.Quote(key.(string)) + ":")
		}
		start := s.kept.Len()
		if err := s.visit(inner, i); err != nil {
			return err
		}
		if s.kept.Len() == start { // the value was skipped, so take back its comma and key
			s.kept.Truncate(before)
		}
	}
	end, err := s.decoder.Token()
	if err != nil {
		return err
	}
	emit(end.(json.Delim).String())
	return nil
}

// decodeResult decodes the next value, the result of a repair, without its list of regions.
func (s *skimmer) decodeResult(into any) error {
	s.kept.Reset()
	s.visit = func(path string, _ int) error {
		switch path {
		case "[]":
			return errors.New("this is a list, not a result")
		case "", ".regions", ".region_hashes":
			// Read these piece by piece. They grow with the number of regions, and the size of a
			// single value is limited.
			return s.enter(path)
		case ".regions[]":
			return s.skip()
		}
		return s.keep()
	}
	if err := s.visit("", 0); err != nil {
		return err
	}
	return json.Unmarshal(s.kept.Bytes(), into)
}

// SkimResult reads the result in the backup of a repair, and leaves out its list of regions.
func SkimResult(fs fsys.FS, path string, into any) error {
	return skimFile(fs, path, backupResult, func(s *skimmer) error { return s.decodeResult(into) })
}
