// Package discover finds the data directories of TiKV and PD on the machine that it runs on.
package discover

import (
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
)

// Found are data directories, sorted. Running are those on which a process runs.
type Found struct {
	Stores  []string `json:"stores"`
	PDs     []string `json:"pd"`
	Running []string `json:"running"`
	// Clusters are the same directories, divided by cluster.
	Clusters []Cluster `json:"clusters"`
}

// Find looks in these places. Command lines and systemd units name data directories, and
// usualDirGlobs matches the directories themselves.
var (
	processGlob = "/proc/[0-9]*/cmdline"
	unitGlobs   = []string{"/etc/systemd/system/*.service", "/usr/lib/systemd/system/*.service",
		"/lib/systemd/system/*.service"}
	usualDirGlobs = []string{"/tidb-data/*", "/data*/tidb-data/*", "/data*/tikv*", "/data*/pd*",
		"/data*/deploy/data", "/var/lib/tikv*", "/var/lib/pd*", "/home/*/.tiup/data/*/*/data",
		"/root/.tiup/data/*/*/data"}
)

// Find looks at processes, at systemd's units with the scripts and configurations that they name,
// and at the usual places of tiup and of packages. It skips what it may not read.
func Find(fs fsys.FS) Found {
	running := map[string]bool{}
	var dirs []string
	for _, f := range glob(fs, processGlob) {
		args := strings.Split(read(fs, f), "\x00")
		if name := path.Base(args[0]); name == "tikv-server" || name == "pd-server" {
			// Depth 1: the command line may name a configuration.
			for _, dir := range findDataDirs(fs, strings.Join(args, "\n"), 1) {
				dirs = append(dirs, dir)
				running[path.Clean(dir)] = true
			}
		}
	}
	for _, pattern := range unitGlobs {
		for _, f := range glob(fs, pattern) {
			if text := read(fs, f); mentionsServer.MatchString(text) {
				// Depth 2: the unit may name a script, and the script a configuration.
				dirs = append(dirs, findDataDirs(fs, text, 2)...)
			}
		}
	}
	for _, pattern := range usualDirGlobs {
		dirs = append(dirs, glob(fs, pattern)...)
	}
	for i := range dirs {
		dirs[i] = path.Clean(dirs[i])
	}
	slices.Sort(dirs)
	out := Found{Stores: []string{}, PDs: []string{}, Running: []string{}}
	for _, dir := range slices.Compact(dirs) {
		_, err := engine.Discover(fs, dir, engine.Overrides{})
		mayBeStore := !errors.Is(err, errs.ErrNotStore)
		if describe.IsPD(fs, dir) {
			out.PDs = append(out.PDs, dir)
		} else if exists, _ := fsys.Exists(fs, dir); exists && mayBeStore {
			out.Stores = append(out.Stores, dir) // perhaps a damaged one
		} else {
			continue
		}
		if running[dir] {
			out.Running = append(out.Running, dir)
		}
	}
	out.Clusters = groupByCluster(fs, out)
	return out
}

var (
	mentionsServer = regexp.MustCompile(`tikv|pd-server|run_pd`)
	// configOrScript matches the configuration of a server, or the script that starts it.
	configOrScript = regexp.MustCompile(`/[^"'\s=]+\.(?:toml|sh)\b`)
)

// findDataDirs returns the data directories that a command line, a unit, a script or a
// configuration names, and those that the files in it name, down to the given depth.
func findDataDirs(fs fsys.FS, text string, depth int) []string {
	out := engine.DataDirsIn(text)
	if depth > 0 {
		for _, f := range configOrScript.FindAllString(text, -1) {
			out = append(out, findDataDirs(fs, read(fs, f), depth-1)...)
		}
	}
	return out
}

// read returns the text of a file; "" if it cannot be read.
func read(fs fsys.FS, name string) string {
	b, err := fsys.ReadFile(fs, name, fsys.SmallFile)
	if err != nil {
		return ""
	}
	return string(b)
}

// glob returns the paths that match an absolute pattern.
func glob(fs fsys.FS, pattern string) []string {
	paths := []string{"/"}
	for _, part := range strings.Split(pattern, "/")[1:] {
		var next []string
		for _, dir := range paths {
			if !strings.ContainsAny(part, "*[") {
				next = append(next, path.Join(dir, part))
				continue
			}
			names, err := fs.List(dir)
			if err != nil {
				continue
			}
			for _, name := range names {
				if ok, _ := path.Match(part, name); ok {
					next = append(next, path.Join(dir, name))
				}
			}
		}
		paths = next
	}
	return paths
}
