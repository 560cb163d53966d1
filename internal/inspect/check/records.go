package check

import (
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// checkRecords reads the data column families in parallel. It checks the MVCC invariants in live
// regions, counts records outside them, and looks for keys that are neither data nor local state.
func (c *checker) checkRecords(ctx context.Context) error {
	if c.store.DB == nil {
		return nil
	}
	if c.options.Quick {
		c.noteUnchecked("block checksums, raft log entries, data outside regions, MVCC invariants, Titan " +
			"values: left out by a quick check")
		return nil
	}
	c.checkLocalKeys()
	if !c.regionsRead {
		return nil
	}
	mode, err := c.store.RawMode()
	if err != nil {
		// The SST that RawMode reads is damaged. The other SSTs and the MANIFEST are enough.
		mode = c.detectRawMode()
	}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(max(1, c.options.Threads))
	// To read the data only once, runFirstPass may have made these checks already, while it
	// verified the SSTs. Report its results, and read only the spans that it could not check.
	unchecked := c.submitFirstPass(mode)
	for _, w := range c.splitIntoShards(unchecked, mode) {
		g.Go(func() error { return w.runSecondPass(ctx) })
	}
	err = g.Wait()
	c.reportStrayKeys(&c.strayRawKeys)
	return err
}

// checkLocalKeys checks the keys that are no data keys: only TiKV's own records belong there.
func (c *checker) checkLocalKeys() {
	for _, name := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		stray := &problem.StrayKeys{CF: name}
		for _, b := range []scan.Span{{End: []byte{'z'}}, {Start: []byte{'z' + 1}}} {
			v, err := c.store.DB.CF(name).NewStream(b.Start, b.End, nil)
			if err != nil {
				c.reportError("column family "+name, err)
				continue
			}
			for ok := v.First(); ok; ok = v.Next() {
				if !isStoreRecord(name, v.User()) {
					countStrayKey(stray, v.User())
				}
			}
			if err := cmp.Or(v.Err(), v.Close()); err != nil {
				c.reportError("column family "+name, err)
			}
		}
		c.reportStrayKeys(stray)
	}
}

// isStoreRecord tells whether a key is one under which TiKV describes the store itself.
func isStoreRecord(cf string, key []byte) bool {
	kind, _, _, local := raftstate.ParseLocalKey(key)
	return local && cf == scan.CFDefault && (kind == raftstate.KeyStoreIdent ||
		kind == raftstate.KeyBootstrapRegion || kind == raftstate.KeyStoreRecoverState)
}
