package undo

import "github.com/tikv-repair/tikv-repair/engine"

// verifyUndone verifies the restored store. If clean has moved the raft log to another engine, the
// layout from before the undo names the wrong one, and is found anew.
func (l *directory) verifyUndone() (err error) {
	if l.tx.J.Ordered {
		if l.layout, err = engine.Discover(l.fs, l.dir, l.o.Overrides); err != nil {
			return err
		}
	}
	return verifyUndone(l.fs, l.layout, l.tx, l.o)
}
