package export

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// This file handles other keys: those that applications such as JuiceFS, RawKV clients and other
// keyspaces keep beside TiDB's.

// tidbKeys are the ranges of TiDB's keys, in order. They are narrow, because another application
// may have a prefix such as "myjfs" or "test".
//
// A key of the schema is "m" and an encoded name. All names but one begin with a capital letter
// (pingcap/tidb pkg/meta/meta.go). A key of a table is "t" and an id with its sign bit flipped.
var tidbKeys = [][2]string{{"mA", "m["}, {"mmetadata\xFFLock", "mmetadata\xFFLocl"},
	{"t\x80", "t\x81"}}

// AddOtherKeys makes History and Find read the other keys beside their tables. Calls without
// tables, such as PrintKeys, then read only the other keys. It tells whether there are any.
func (c *Cluster) AddOtherKeys(ctx context.Context) (exist bool, err error) {
	var skipped []cluster.Span
	for _, keys := range tidbKeys {
		skipped = append(skipped, c.span([]byte(keys[0]), []byte(keys[1])))
	}
	c.otherKeys = slices.DeleteFunc(keyrange.Outside(c.pairSpans(), skipped), cluster.Span.Empty)
	for _, s := range c.otherKeys {
		if exist, err = c.findAnyRow(ctx, s); err != nil || exist {
			break
		}
	}
	return exist, err
}

// hasOtherKeys tells whether a span reaches beyond the keys of TiDB.
func (c *Cluster) hasOtherKeys(s cluster.Span) bool {
	return !slices.ContainsFunc(tidbKeys, func(keys [2]string) bool {
		own := c.span([]byte(keys[0]), []byte(keys[1]))
		return own.Has(s.Start) && bytes.Compare(s.End, own.End) <= 0
	})
}

// selectWrites is selectRows with the other keys, if AddOtherKeys has added them.
func (c *Cluster) selectWrites(tables []*Table) (selection, error) {
	in, err := c.selectRows(tables)
	if tables != nil {
		in.addKeys(c.otherKeys)
	}
	return in, err
}
