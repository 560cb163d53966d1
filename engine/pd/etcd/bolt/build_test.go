package bolt

import (
	"bytes"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"testing"

	bbolt "go.etcd.io/bbolt"
)

// The library must accept a built file, read each record, and be able to delete them all.
func TestBuild(t *testing.T) {
	r := rand.New(rand.NewSource(1))
	buckets := map[string]Bucket{}
	for _, n := range []int{0, 1, 2, 3, 4, 5, 6, 7, 50, 3000} {
		b := Bucket{}
		for i := range n {
			b[fmt.Sprintf("%0*d", 1+r.Intn(300), i)] = bytes.Repeat([]byte{byte(i)}, r.Intn(5000))
		}
		buckets[fmt.Sprint(n)] = b
	}
	path := filepath.Join(t.TempDir(), "db")
	must(t, os.WriteFile(path, Build(buckets), 0o600))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	must(t, err)
	defer db.Close()
	verify := func(tx *bbolt.Tx) error { return <-tx.Check() }
	must(t, db.View(verify))
	must(t, db.Update(func(tx *bbolt.Tx) error {
		for name, want := range buckets {
			b := tx.Bucket([]byte(name))
			if got := b.Stats().KeyN; got != len(want) {
				t.Errorf("bucket %s has %d keys", name, got)
			}
			for key, value := range want {
				if !bytes.Equal(b.Get([]byte(key)), value) {
					t.Errorf("bucket %s: the value of %s differs", name, key)
				}
				must(t, b.Delete([]byte(key)))
			}
		}
		return nil
	}))
	must(t, db.View(verify))
}
