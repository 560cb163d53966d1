package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
)

// marshal writes the bytes of json.Marshal(p), in pieces: all of them would take more memory than
// the plan. Nearly all are actions, regions and questions, which it encodes side by side.
func (p *Plan) marshal(w io.Writer) error {
	frame := *p
	frame.Stores = slices.Clone(p.Stores)
	var lists []*longList // in the order of the file
	if len(frame.Stores) >= longFrom {
		lists = takeList(lists, "stores", &frame.Stores, 1)
	} else {
		for i := range frame.Stores {
			lists = takeList(lists, "actions", &frame.Stores[i].Actions, smallItems)
		}
	}
	lists = takeList(lists, "regions", &frame.Regions, smallItems)
	lists = takeList(lists, "optional_questions", &frame.Optional, 1) // one may have megabytes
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
	key   string
	stub  []byte // stands in its place
	write func(io.Writer) error
}

const (
	longFrom   = 64 // items of a long list
	smallItems = 32 // actions or regions in a piece
	mostPieces = 32 // encoded at a time
)

// takeList replaces a long list by one empty item, which no plan has, and adds it to lists. A
// piece has n items.
func takeList[T any](lists []*longList, name string, list *[]T, n int) []*longList {
	all := *list
	if len(all) < longFrom {
		return lists
	}
	*list = make([]T, 1)
	stub, _ := json.Marshal(*list) // the frame has the same error
	return append(lists, &longList{key: `"` + name + `":`, stub: stub,
		write: func(w io.Writer) error {
			before := byte('[')
			for batch := range slices.Chunk(all, mostPieces*n) {
				parts := slices.Collect(slices.Chunk(batch, n))
				pieces, errs := make([][]byte, len(parts)), make([]error, len(parts))
				var wg sync.WaitGroup
				for i := range parts {
					wg.Go(func() { pieces[i], errs[i] = json.Marshal(parts[i]) })
				}
				wg.Wait()
				if err := errors.Join(errs...); err != nil {
					return err
				}
				for i, b := range pieces { // [a] [b] becomes [a ,b
					b[0], before, pieces[i] = before, ',', b[:len(b)-1]
				}
				if err := writeAll(w, pieces...); err != nil {
					return err
				}
			}
			return writeAll(w, []byte("]"))
		}})
}
