package audit

import (
	"encoding/binary"
	"testing"
	"time"
)

// An import of raw pairs with a TTL: each store adds the TTL to its own clock.
func TestImportedTTL(t *testing.T) {
	dir, stores := copies(t, "raw-v1ttl")
	expiry := time.Now().Add(240 * time.Hour).UTC()
	write := func(stores []string, expiry time.Time) {
		value := binary.BigEndian.AppendUint64([]byte("v"), uint64(expiry.Unix()))
		put(t, stores, pair("pair", string(value)))
	}
	write(stores[:2], expiry)
	write(stores[2:], expiry.Add(time.Second))
	contains(t, tool(t, dir, 0, "check", "s1", "s2", "s3"), "hold the same data")

	wrong := expiry.Add(time.Hour)
	write(stores[2:], wrong)
	out, _ := run(t, dir, "check s1 s2 s3")
	contains(t, out, "odd-replica", "value 76 until "+expiry.Format(time.RFC3339)+" on stores 1, 2",
		"value 76 until "+wrong.Format(time.RFC3339)+" on store 3")
}
