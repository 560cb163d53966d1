package main

import (
	"strings"
	"testing"
)

// Rows that nobody has compared may be the last ones.
func TestUncomparedRowsAreAPossibleLoss(t *testing.T) {
	for _, line := range []string{"tombstone --regions 580", "mend --other-replicas whole"} {
		t.Run(line, func(t *testing.T) {
			w := newPower3(t)
			if strings.HasPrefix(line, "mend") {
				w.flip("/store1/db/000028.log", 60000)
			}
			want := []string{"Data loss", "possible", "table 8", "no other replica was seen"}
			w.run(0, line+" --yes --force rows-not-compared /store1", want...)
			w.run(0, "status /store1", want...)
			w.run(0, "status --json /store1", `"table": "table 83"`, `"keys": `,
				`"certainty": "possible"`)
		})
	}
}
