package repair

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"strconv"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// skimmer reads a JSON file that may not fit into memory, and keeps a part of it.
type skimmer struct {
	d *json.Decoder
	// visit is called before each value, and reads it with enter, keep or skip. A path looks like
	// ".stores[].actions". index counts the elements of an array.
	visit func(path string, index int) error
	kept  bytes.Buffer
	all   io.Writer       // gets the skipped values, too, and no white space
	raw   json.RawMessage // the value that keep or skip has read
}

// skimFile calls read with a skimmer for a file. kind names the file in errors.
func skimFile(fs base.FS, path, kind string, read func(*skimmer) error) error {
	f, err := base.OpenText(fs, path)
	if err != nil {
		return err
	}
	defer f.Close()
	in := &failedRead{Reader: f}
	d := json.NewDecoder(bufio.NewReaderSize(in, 64<<10))
	d.UseNumber()
	switch err := read(&skimmer{d: d, all: io.Discard}); {
	case in.err != nil:
		return base.IO("read", path, in.err)
	case err != nil:
		return commit.NotOurs(path, kind, err)
	}
	return nil
}

// failedRead tells an error of the disk from one in the JSON.
type failedRead struct {
	io.Reader
	err error
}

func (r *failedRead) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

func (s *skimmer) skip() error {
	if err := s.d.Decode(&s.raw); err != nil {
		return err
	}
	if bytes.IndexByte(s.raw, '\n') >= 0 {
		var line bytes.Buffer
		if err := json.Compact(&line, s.raw); err != nil {
			return err
		}
		s.raw = line.Bytes()
	}
	_, err := s.all.Write(s.raw)
	return err
}

func (s *skimmer) keep() error {
	err := s.skip()
	s.kept.Write(s.raw)
	return err
}

// enter visits the values in an object or array. Of an array, only the first ones can be kept.
func (s *skimmer) enter(path string) error {
	both := func(text string) {
		s.kept.WriteString(text)
		_, _ = io.WriteString(s.all, text) // a hash does not fail
	}
	open, err := s.d.Token()
	if err != nil {
		return err
	}
	if open != json.Delim('{') && open != json.Delim('[') {
		b, err := json.Marshal(open)
		both(string(b))
		return err
	}
	both(open.(json.Delim).String())
	for i := 0; s.d.More(); i++ {
		before, inner := s.kept.Len(), path+"[]"
		if i > 0 {
			both(",")
		}
		if open == json.Delim('{') {
			key, err := s.d.Token()
			if err != nil {
				return err
			}
			inner = path + "." + key.(string)
			both(strconv.Quote(key.(string)) + ":")
		}
		start := s.kept.Len()
		if err := s.visit(inner, i); err != nil {
			return err
		}
		if s.kept.Len() == start {
			s.kept.Truncate(before)
		}
	}
	end, err := s.d.Token()
	if err != nil {
		return err
	}
	both(end.(json.Delim).String())
	return nil
}

// result decodes the next value, the result of a repair, without its list of regions.
func (s *skimmer) result(into any) error {
	s.kept.Reset()
	s.visit = func(path string, _ int) error {
		switch path {
		case "", ".regions":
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

// SkimResult reads a file with the result of a repair, and leaves out its list of regions.
func SkimResult(fs base.FS, path string, into any) error {
	return skimFile(fs, path, "result", func(s *skimmer) error { return s.result(into) })
}
