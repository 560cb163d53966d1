// Package replay keeps a name that releases have promised to programs which read stores: see the
// example of package scan. The code is in scan/replay.
package replay

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Tablets is the value for scan.Options.Tablets: see [replay.Tablets].
func Tablets(s *scan.Store, o rocks.Options) error { return replay.Tablets(s, o) }
