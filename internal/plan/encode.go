package plan

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"hash"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/core/jsonlines"
)

// This file writes the plan file. decode.go describes its format.

// Seal computes Hash. Call it after each change of the plan.
func (p *Plan) Seal() {
	p.Format, p.source, p.HasRows = PlanFormat, nil, p.actionsHaveRows()
	p.Hash = p.computeHash()
}

// computeHash returns the hash of the lines that this version makes of the fields.
func (p *Plan) computeHash() string {
	h := sha256.New()
	if err := p.writeLines(withoutNewlines{h}, ""); err != nil {
		panic(err) // every field is plain data
	}
	return hex.EncodeToString(h.Sum(nil))
}

type withoutNewlines struct{ hash.Hash }

func (h withoutNewlines) Write(text []byte) (int, error) {
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		h.Hash.Write(line)
	}
	return len(text), nil
}

func hashMember(hash string) []byte { return []byte(`"hash":"` + hash + `"`) }

// Write writes the plan file. A loaded plan keeps its bytes until Seal, because results and undo
// files refer to it by its hash.
func (p *Plan) Write(w io.Writer) error {
	switch {
	case p.source != nil:
		return withText(p.source, func(text io.Reader) error {
			// A file may change the bytes that it gets, so WriteTo must not pass it the source.
			_, err := io.Copy(w, struct{ io.Reader }{text})
			return err
		})
	case p.ExcerptOf != "": // its Hash is that of the entire plan
		return p.writeLines(w, p.computeHash())
	}
	return p.writeLines(w, p.Hash)
}

// Encode returns the content of the plan file.
func (p *Plan) Encode() ([]byte, error) {
	var b bytes.Buffer
	err := p.Write(&b)
	return b.Bytes(), err
}

// writeLines writes the same JSON as json.Marshal, with newlines, and with another hash.
func (p *Plan) writeLines(out io.Writer, hash string) error {
	header := *p
	header.Hash, header.Stores, header.Regions, header.Txns = hash, nil, nil, nil
	header.Questions, header.Optional, header.Losses, header.Problems = nil, nil, nil, nil
	text, err := json.Marshal(&header)
	if err != nil {
		return err
	}
	w, last := jsonlines.NewWriter(out), hashMember(hash)
	w.Text(string(text[:bytes.LastIndex(text, last)+len(last)]))
	writeStores(w, p.Stores)
	jsonlines.List(w, "regions", p.Regions)
	jsonlines.List(w, "transactions", p.Txns)
	if len(p.Questions) > 0 {
		jsonlines.List(w, "questions", p.Questions)
	}
	if len(p.Optional) > 0 {
		jsonlines.List(w, "optional_questions", p.Optional)
	}
	if p.Losses != nil {
		w.Member("losses", p.Losses)
	}
	jsonlines.List(w, "problems", p.Problems)
	w.End()
	return w.Flush()
}

func writeStores(w *jsonlines.Writer, stores []StorePlan) {
	if len(stores) == 0 {
		w.Member("stores", stores)
		return
	}
	before := ",\n\"stores\":[\n"
	for _, s := range stores {
		w.Text(before)
		w.Begin(struct {
			StorePlan
			Actions any `json:"actions,omitempty"` // hides those of StorePlan
		}{StorePlan: s})
		jsonlines.List(w, "actions", s.Actions)
		w.End()
		before = ",\n"
	}
	w.Text("\n]")
}

// A packed plan is a plan file in zstd, with about a twentieth of its size. Plans are packed on the
// way to a host, and in the undo files. All functions that decode a plan accept a packed one.
const (
	packedMagic  = "\x28\xb5\x2f\xfd"
	packedWindow = 256 << 10
)

func isPacked(file []byte) bool { return bytes.HasPrefix(file, []byte(packedMagic)) }

// Packed returns the packed plan.
func (p *Plan) Packed() ([]byte, error) {
	if isPacked(p.source) {
		return p.source, nil
	}
	return Pack(p.Write)
}

// Pack packs the plan file that write writes.
func Pack(write func(io.Writer) error) ([]byte, error) {
	var b bytes.Buffer
	z, _ := zstd.NewWriter(&b, zstd.WithEncoderLevel(zstd.SpeedFastest), // the options are valid
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(packedWindow))
	if err := write(z); err != nil {
		return nil, err
	}
	err := z.Close()
	return b.Bytes(), err
}

// withText calls read with the text of a plan file, which may be packed.
func withText(file []byte, read func(io.Reader) error) error {
	if !isPacked(file) {
		return read(bytes.NewReader(file))
	}
	z, err := zstd.NewReader(bytes.NewReader(file), zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxWindow(packedWindow))
	if err != nil {
		return err
	}
	defer z.Close()
	return read(io.LimitReader(z, jsonlines.MaxSize))
}
