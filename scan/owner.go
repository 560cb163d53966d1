package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// FileOwner returns a problem if the owner of the store cannot open all its files.
func (s *Store) FileOwner() *problem.FileOwner {
	c := engine.FindClosed(s.FS, s.Layout)
	if c == nil {
		return nil
	}
	const most = 10
	roots := ""
	for _, root := range c.Roots {
		roots += " " + advice.Quote(root)
	}
	command := fmt.Sprintf("chown -RH %d:%d%s", c.Owner.UID, c.Owner.GID, roots)
	if c.Modes {
		command += " && chmod -R u+rwX" + roots
	}
	return &problem.FileOwner{Store: s.Ident.StoreID, UID: c.Owner.UID, Unsure: c.Unsure,
		Files: c.Files[:min(len(c.Files), most)], Count: len(c.Files), Command: command}
}
