package pd

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
)

// WrittenDirs returns the directories to which the PD of a data directory writes. Each can be a
// link to another disk.
func WrittenDirs(fs fsys.FS, dir string) []string {
	return []string{dir, fs.PathJoin(dir, memberDir, "wal"), fs.PathJoin(dir, memberDir, "snap"),
		fs.PathJoin(dir, regionmeta.Dir), fs.PathJoin(dir, hotRegionDir)}
}
