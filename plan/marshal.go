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
	for i := range frame.Stores {
		lists = takeList(lists, "actions", &frame.Stores[i].Actions)
	}
	lists = takeList(lists, "regions", &frame.Regions)
	lists = takeList(lists, "optional_questions", &frame.Optional)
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

// A long list is cut into pieces of leastItems items. At most mostPieces are encoded at a time.
const mostPieces, leastItems = 32, 32

// takeList replaces a long list by one empty item, which no plan has, and adds it to lists.
func takeList[T any](lists []*longList, name string, list *[]T) []*longList {
	all := *list
	if len(all) < 2*leastItems {
		return lists
	}
	*list = make([]T, 1)
	stub, _ := json.Marshal(*list) // the frame has the same error
	return append(lists, &longList{key: `"` + name + `":`, stub: stub,
		write: func(w io.Writer) error {
			before := byte('[')
			for batch := range slices.Chunk(all, mostPieces*leastItems) {
				parts := slices.Collect(slices.Chunk(batch, leastItems))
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
