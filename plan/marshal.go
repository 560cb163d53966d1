package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"sync"
)

// marshal returns the bytes of json.Marshal(p), in pieces. Nearly all of them are actions and
// regions, which it encodes side by side.
func (p *Plan) marshal() ([][]byte, error) {
	frame := *p
	frame.Stores = slices.Clone(p.Stores)
	var lists []*longList // in the order of the file
	for i := range frame.Stores {
		lists = takeList(lists, "actions", &frame.Stores[i].Actions)
	}
	lists = takeList(lists, "regions", &frame.Regions)
	rest, err := json.Marshal(&frame)
	if err != nil {
		return nil, err
	}
	var pieces [][]byte
	for _, l := range lists {
		before, after, _ := bytes.Cut(rest, []byte(l.key+string(l.stub)))
		items, err := l.encode()
		if err != nil {
			return nil, err
		}
		pieces, rest = append(append(pieces, before, []byte(l.key)), items...), after
	}
	return append(pieces, rest), nil
}

// longList is a list that marshal has taken out of the plan.
type longList struct {
	key    string
	stub   []byte // stands in its place
	encode func() ([][]byte, error)
}

// A long list is cut into at most mostPieces pieces, of at least leastItems items.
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
		encode: func() ([][]byte, error) {
			n := min(len(all)/leastItems, mostPieces)
			pieces, errs := make([][]byte, n), make([]error, n)
			var wg sync.WaitGroup
			for i := range n {
				wg.Go(func() {
					pieces[i], errs[i] = json.Marshal(all[i*len(all)/n : (i+1)*len(all)/n])
				})
			}
			wg.Wait()
			if err := errors.Join(errs...); err != nil {
				return nil, err
			}
			for i := 1; i < n; i++ { // [a] [b] becomes [a ,b]
				pieces[i-1], pieces[i][0] = pieces[i-1][:len(pieces[i-1])-1], ','
			}
			return pieces, nil
		}})
}
