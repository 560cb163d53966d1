package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Settings flattens a TiKV configuration: "rocksdb.defaultcf.titan.min-blob-size" → "32KiB".
// Strings have no quotes, lists have the form of TOML. The result contains all settings, secrets
// too, so print only selected ones.
func Settings(path string, b []byte) (map[string]string, error) {
	tree, err := parseTOML(path, b)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	flatten("", tree, out)
	return out, nil
}

func flatten(prefix string, v any, out map[string]string) {
	switch v := v.(type) {
	case map[string]any:
		if prefix != "" {
			prefix += "."
		}
		for k, e := range v {
			flatten(prefix+k, e, out)
		}
	case []any:
		items := make([]string, len(v))
		for i, e := range v {
			items[i] = fmt.Sprint(e)
			if s, ok := e.(string); ok {
				items[i] = fmt.Sprintf("%q", s)
			}
		}
		out[prefix] = "[" + strings.Join(items, ", ") + "]"
	default:
		out[prefix] = fmt.Sprint(v)
	}
}

// findConfigInUndoFiles returns the newest last_tikv.toml that a repair has moved into its undo
// files, or "". Without the file, nothing else in the store names a raft directory outside of it.
func findConfigInUndoFiles(fs fsys.FS, dir string) (string, error) {
	root := fs.PathJoin(dir, undoRoot)
	plans, err := list(fs, root)
	if err != nil {
		return "", err
	}
	best, bestAt := "", editOrder{}
	for _, p := range plans {
		b, err := fsys.ReadFile(fs, fs.PathJoin(root, p, "journal.json"), fsys.LargeFile)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", err
		}
		var j struct {
			editOrder
			Saved []struct {
				Path     string `json:"path"`
				UndoPath string `json:"backup"`
			} `json:"saved"`
			Moved []string `json:"moved"`
		}
		// Ignore a journal that does not parse. The commands that need it report the damage.
		if err := json.Unmarshal(b, &j); err != nil {
			continue
		}
		if !slices.Contains(j.Moved, LastConfig) || bestAt.isAfter(j.editOrder) {
			continue
		}
		for _, s := range j.Saved {
			if s.Path == LastConfig {
				best, bestAt = s.UndoPath, j.editOrder
				if !strings.HasPrefix(best, "/") {
					best = fs.PathJoin(dir, best)
				}
			}
		}
	}
	return best, nil
}
