package pdclient

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

func TestKeysInPages(t *testing.T) {
	var all []string
	for i := range 2*keysPerPage + 1 {
		all = append(all, fmt.Sprintf("k%05d", i))
	}
	pd := fakepd.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct {
			Key   []byte
			Limit int
		}
		if json.NewDecoder(r.Body).Decode(&q) != nil || q.Limit == 0 {
			http.Error(w, "received message larger than max", http.StatusTooManyRequests)
			return
		}
		first, _ := slices.BinarySearch(all, string(q.Key))
		var page []map[string][]byte
		for _, key := range all[first:min(first+q.Limit, len(all))] {
			page = append(page, map[string][]byte{"key": []byte(key)})
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"kvs": page, "more": first+q.Limit < len(all)})
	}))
	defer pd.Close()
	c, err := New(fsys.NewOS(), Options{URL: pd.URL})
	if err != nil {
		t.Fatal(err)
	}
	keys, err := c.readKeys(t.Context(), keyRange{"k", "l"})
	if err != nil || len(keys) != len(all) || string(keys[len(all)-1].Key) != all[len(all)-1] {
		t.Errorf("%d keys of %d, %v", len(keys), len(all), err)
	}
}
