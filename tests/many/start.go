package many

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Start gives the store in dir a new MANIFEST, as each start of TiKV does.
func Start(fs fsys.FS, dir string) error {
	db := fs.PathJoin(dir, "db") + "/"
	current, err := fsys.ReadFile(fs, db+"CURRENT", fsys.LargeFile)
	var number int
	_, parseErr := fmt.Sscanf(string(current), "MANIFEST-%d", &number)
	if err := errors.Join(err, parseErr); err != nil {
		return err
	}
	next := fmt.Sprintf("MANIFEST-%06d", number+1000)
	return errors.Join(vfs.Copy(fs, db+strings.TrimSpace(string(current)), db+next),
		fsys.ReplaceFile(fs, db+"CURRENT", ".tmp", []byte(next+"\n"), ""))
}
