package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
)

// FileOwner returns a problem if the owner of the store cannot open all its files.
func (s *Store) FileOwner() *problem.FileOwner {
	inaccessible := engine.FindClosed(s.FS, s.Layout)
	if inaccessible == nil {
		return nil
	}
	const maxListedFiles = 10
	roots := ""
	for _, root := range inaccessible.Roots {
		roots += " " + hint.Quote(root)
	}
	command := fmt.Sprintf("chown -RH %d:%d%s", inaccessible.Owner.UID, inaccessible.Owner.GID,
		roots)
	if inaccessible.Modes {
		command += " && chmod -R u+rwX" + roots
	}
	return &problem.FileOwner{Store: s.Ident.StoreID, UID: inaccessible.Owner.UID,
		Unsure: inaccessible.Unsure,
		Files:  inaccessible.Files[:min(len(inaccessible.Files), maxListedFiles)],
		Count:  len(inaccessible.Files), Command: command}
}
