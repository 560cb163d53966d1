package check

import (
	"cmp"
	"encoding/hex"
	"errors"
	"os"
	"path"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This tool also takes a master key from a flag, or from last_tikv.toml. TiKV has only its
// configuration: it tries master-key, and then previous-master-key (tikv/tikv v8.5.7
// components/encryption/src/manager/mod.rs DataKeyManager::new).

const (
	masterKey   = "security.encryption.master-key"
	previousKey = "security.encryption.previous-master-key"
)

// errUntried says that a configuration names a master key that Check cannot try.
var errUntried = errors.New("the master key was not tried")

// errKeyFileForm says that TiKV refuses the file of master-key, whatever key it holds.
var errKeyFileForm = errors.New("the master key file has a wrong form")

// checkMasterKey reports a configuration whose master keys do not open the store.
func (c *checker) checkMasterKey(config compat.Settings) {
	if config.Values == nil {
		return
	}
	isSealed := false
	err := crypt.TryKeys(c.store.FS, c.store.Layout.Dir, func(seal crypt.Seal) ([][]byte, error) {
		isSealed = true
		return c.readMasterKeys(config, seal)
	})
	switch {
	case errors.Is(err, errUntried):
		c.noteUnchecked("whether the master key of the configuration is the right one")
	case errors.Is(err, errKeyFileForm):
		c.add(&problem.RefusedSetting{Store: c.storeID(), Path: config.Path, Setting: masterKey,
			Value: config.Values[masterKey+".path"],
			Reason: `it does not start ("mismatch master key file size"): ` +
				"the key file has a wrong form",
			Change: problem.NextStep(
				hint.Words("rewrite the key file with exactly 64 hex digits " +
					"and one line feed, 65 bytes"))})
	case isSealed && errors.Is(err, errs.ErrUnsupported):
		c.add(&problem.RefusedSetting{Store: c.storeID(), Path: config.Path, Setting: masterKey,
			Value:  cmp.Or(config.Values[masterKey+".path"], config.Values[masterKey+".type"]),
			Reason: `it does not start ("Both master key failed"): the store needs another key`,
			Change: problem.NextStep(hint.Words("copy [security.encryption] from last_tikv.toml to " +
				"the configuration file, and make sure that its key exists"))})
	}
}

// readMasterKeys returns the keys with which TiKV would try to open a seal.
func (c *checker) readMasterKeys(config compat.Settings, seal crypt.Seal) ([][]byte, error) {
	var keys [][]byte
	workDir := c.options.Open.Overrides.WorkDir
	for _, name := range []string{masterKey, previousKey} {
		kind, file := config.Values[name+".type"], config.Values[name+".path"]
		if kind == "kms" && seal.Vendor != "" {
			return nil, errUntried
		}
		if kind != "file" {
			continue
		}
		if !path.IsAbs(file) {
			file = path.Join(workDir, file)
		}
		content, err := fsys.ReadText(c.store.FS, file, engine.MaxConfig)
		// Only under tiup is it certain that TiKV sees the same files.
		if err != nil && (workDir == "" || !errors.Is(err, os.ErrNotExist)) {
			return nil, errUntried
		}
		if err != nil {
			continue
		}
		if key, ok := c.parseKeyFile(file, content); ok {
			keys = append(keys, key)
		} else if name == masterKey { // TiKV opens the previous key only if it needs it
			return nil, errKeyFileForm
		}
	}
	return keys, nil
}

// parseKeyFile is as strict as TiKV (components/encryption/src/master_key/file.rs). It looks at the
// size of the file, because fsys.ReadText has taken a byte order mark out of content.
func (c *checker) parseKeyFile(file string, content []byte) (key []byte, ok bool) {
	const size = 64 + 1
	digits, endsLine := strings.CutSuffix(string(content), "\n")
	key, err := hex.DecodeString(digits)
	info, statErr := c.store.FS.Stat(file)
	return key, err == nil && endsLine && statErr == nil && info.Size() == size
}
