package export

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// PrintKeys prints the keys from Lower to Upper that differ, with their values in hex. It needs no
// tables.
func PrintKeys(ctx context.Context, from, to *Cluster, m *scan.Meter, w io.Writer) (*Changes,
	error) {
	out := bufio.NewWriter(w)
	c := &Changes{}
	d := &differ{c: c, others: to.others, found: func(what Change, a, b *side) error {
		now := b
		if what == Deleted {
			now = a
		}
		key := now.rows.UserKey()
		fmt.Fprintf(out, "%c %s", "+~-"[what], mvcc.DescribeUserKey(key))
		if what == Changed {
			fmt.Fprintf(out, ": %s ->", hex.EncodeToString(a.value))
		} else {
			out.WriteByte(':')
		}
		_, err := fmt.Fprintf(out, " %s\n", hex.EncodeToString(now.value))
		return err
	}}
	for _, p := range to.between() {
		if p.store < 0 {
			c.Gaps = append(c.Gaps, Gap{userBorder(p.lower), userBorder(p.upper)})
			continue
		}
		v := to.views[p.store]
		for _, s := range v.SlicesIn(p.lower, p.upper, 1<<62) {
			old := chunk{view: from.views[p.store], slice: s}
			err := d.chunk(ctx, old, chunk{view: v, slice: s}, m)
			if err != nil {
				return nil, errors.Join(err, out.Flush())
			}
		}
	}
	return c, base.IO("write", "the output", out.Flush())
}
