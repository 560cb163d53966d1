package check

import (
	"errors"
	"path"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Installed is what will start on a store, as far as a deployment or --config tells. Unlike a
// Target, nobody has asked about it. So Check reports only what keeps TiKV down.
type Installed struct {
	// Release counts as unknown if it is no number, such as "nightly".
	Release string
	// ConfigPath is the configuration file, which need not exist. If Config has its text,
	// ConfigPath only names it.
	ConfigPath, Config string
	// IsDeployed: TiKV sees the store at the same path as Check does.
	IsDeployed bool
}

// checkInstalled adds the problems with which the installed TiKV does not start on s.
func (c *checker) checkInstalled(s compat.Store) {
	installed := c.options.Installed
	config := c.readInstalledConfig(s.Last)
	c.noteLabels(config)
	c.checkMasterKey(config)
	problems := compat.CheckConfig(s, config)
	if v, err := compat.Parse(installed.Release); err == nil {
		problems, _ = compat.Check(v, s, config, compat.Cluster{})
	}
	for _, p := range problems {
		setting, _ := p.(*problem.RefusedSetting)
		if setting != nil && !installed.IsDeployed && namesDirectory(setting.Setting) {
			continue // --config also serves to find the parts of a copy on which no TiKV will start
		}
		isMoved := setting != nil && setting.IsOfMovedStore()
		if p.Severity() == problem.Error || isMoved && c.store.Layout.StaleConfig() {
			c.add(p)
		}
	}
}

func namesDirectory(setting string) bool {
	return strings.HasSuffix(setting, "dir") || strings.HasSuffix(setting, "path")
}

// readInstalledConfig returns the configuration, without Values if it cannot be read. last is
// last_tikv.toml.
func (c *checker) readInstalledConfig(last compat.Settings) compat.Settings {
	installed, fs := c.options.Installed, c.store.FS
	config := compat.Settings{Path: installed.ConfigPath}
	if config.Path == "" {
		return config
	}
	content := []byte(installed.Config)
	var err error
	if len(content) == 0 {
		if content, err = fsys.ReadText(fs, config.Path, engine.MaxConfig); err != nil {
			c.noteUnchecked("settings: the configuration file cannot be read")
			return config
		}
	}
	values, err := engine.Settings(config.Path, content)
	if errors.Is(err, errs.ErrUsage) { // above a limit of ours; TiKV may accept the file
		c.noteUnchecked("settings: " + errs.Reason(err))
		return config
	}
	if err != nil {
		c.add(&problem.RefusedSetting{Store: c.storeID(), Path: config.Path,
			Reason: errs.Reason(err), Change: problem.NextStep(hint.Words("correct the file"))})
		return config
	}
	// TiKV resolves symbolic links before it compares directories.
	for name, value := range values {
		if was := last.Values[name]; path.IsAbs(value) && path.IsAbs(was) {
			if id := fsys.DirID(fs, value); id != "" && id == fsys.DirID(fs, was) {
				values[name] = was
			}
		}
	}
	if installed.IsDeployed { // the start scripts override it with a flag
		delete(values, "storage.data-dir")
	}
	config.Values = values
	return config
}
