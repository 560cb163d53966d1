package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
)

// marshal writes the same bytes as json.Marshal(p), but in pieces: the entire JSON would take more
// memory than the plan.
//
// Nearly all bytes belong to a few long lists: actions, regions and questions. marshal encodes a
// frame, which is a copy of the plan with a stub in place of each long list. Then it writes the
// frame, and replaces each stub by the real list.
func (p *Plan) marshal(w io.Writer) error {
	frame := *p
	frame.Stores = slices.Clone(p.Stores)
	var lists []*longList // in the order of the file
	if len(frame.Stores) >= minLongList {
		lists = takeList(lists, "stores", &frame.Stores, largeItemsPerPiece)
	} else {
		for i := range frame.Stores {
			lists = takeList(lists, "actions", &frame.Stores[i].Actions, itemsPerPiece)
		}
	}
	lists = takeList(lists, "regions", &frame.Regions, itemsPerPiece)
	lists = takeList(lists, "optional_questions", &frame.Optional, largeItemsPerPiece)
	rest, err := json.Marshal(&frame)
	if err != nil {
		return err
	}
	for _, l := range lists {
		before, after, _ := bytes.Cut(rest, []byte(l.key+string(l.stub)))
		if err := writeAll(w, before, []byte(l.key)); err != nil {
			return err
		}
		if err := l.write(w); err != nil {
			return err
		}
		rest = after
	}
	return writeAll(w, rest)
}

func writeAll(w io.Writer, pieces ...[]byte) error {
	for _, b := range pieces {
		if _, err := w.Write(b); err != nil {
			return err
		}
	}
	return nil
}

// longList is a list that marshal has taken out of the plan.
type longList struct {
	// key is the JSON before the list, such as `"regions":`.
	key string
	// stub is the JSON that the frame has in place of the list.
	stub []byte
	// write encodes the real list, several pieces in parallel, and writes it.
	write func(io.Writer) error
}

const (
	minLongList        = 64 // items of a long list
	itemsPerPiece      = 32 // actions or regions in a piece
	largeItemsPerPiece = 1  // a store or a question may have megabytes
	parallelPieces     = 32 // encoded at a time
)

// takeList replaces a long list by one empty item, which no plan has, and adds it to lists. A
// piece has n items.
func takeList[T any](lists []*longList, name string, list *[]T, n int) []*longList {
	all := *list
	if len(all) < minLongList {
		return lists
	}
	*list = make([]T, 1)
	stub, _ := json.Marshal(*list) // if this fails, so does the encoding of the frame
	write := func(w io.Writer) error { return writeList(w, all, n) }
	return append(lists, &longList{key: `"` + name + `":`, stub: stub, write: write})
}

// writeList writes a list that is not empty as JSON. It encodes pieces of n items in parallel.
func writeList[T any](w io.Writer, all []T, n int) error {
	opening := byte('[')
	buffers := make([]bytes.Buffer, parallelPieces) // reused: a plan can have gigabytes
	for batch := range slices.Chunk(all, parallelPieces*n) {
		parts := slices.Collect(slices.Chunk(batch, n))
		pieces, errs := make([][]byte, len(parts)), make([]error, len(parts))
		var wg sync.WaitGroup
		for i := range parts {
			wg.Go(func() {
				buffers[i].Reset()
				errs[i] = json.NewEncoder(&buffers[i]).Encode(parts[i])
				pieces[i] = buffers[i].Bytes()
			})
		}
		wg.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
		for i, b := range pieces { // [a] [b] becomes [a ,b
			b[0] = opening
			pieces[i] = bytes.TrimSuffix(b, []byte("]\n"))
			opening = ','
		}
		if err := writeAll(w, pieces...); err != nil {
			return err
		}
	}
	return writeAll(w, []byte("]"))
}
