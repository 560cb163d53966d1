package restart

import "strings"

// This file finds the settings that the operator had tuned, so that TiKV can be started with them
// again. It compares last_tikv.toml, the configuration of the store's last run, with TiKV's
// defaults.

// settingDefault is the default of one setting of TiKV. Defaults change between releases, which are
// told apart by their series of RocksDB. rocksDB is the series for which the default holds:
// oldRocksDB (TiKV before 6.3), newRocksDB (TiKV 8.4 and later), or anyRocksDB.
type settingDefault struct {
	name, value, rocksDB string
}

// anyRocksDB marks a default that holds for all series of RocksDB.
const anyRocksDB = ""

const (
	levelsKV   = `["no", "no", "lz4", "lz4", "lz4", "zstd", "zstd"]`
	levelsNone = `["no", "no", "no", "no", "no", "no", "no"]`
)

// settingDefaults are the defaults of settings that change the form of new files. TiKV can read the
// store with any value (tikv/tikv 5.4 … master src/config/mod.rs DefaultCfConfig, WriteCfConfig,
// LockCfConfig, RaftCfConfig, TitanCfConfig, RaftEngineConfig). A setting whose default changed
// within one series of RocksDB is not listed for that series.
var settingDefaults = append(columnFamilyDefaults(), []settingDefault{
	{"rocksdb.defaultcf.block-size", "64KiB", oldRocksDB},
	{"rocksdb.defaultcf.block-size", "32KiB", newRocksDB},
	{"rocksdb.writecf.block-size", "64KiB", oldRocksDB},
	{"rocksdb.writecf.block-size", "32KiB", newRocksDB},
	{"rocksdb.lockcf.block-size", "16KiB", anyRocksDB},
	{"rocksdb.raftcf.block-size", "16KiB", anyRocksDB},
	{"rocksdb.defaultcf.whole-key-filtering", "true", anyRocksDB},
	{"rocksdb.writecf.whole-key-filtering", "false", anyRocksDB},
	{"rocksdb.lockcf.whole-key-filtering", "true", anyRocksDB},
	{"rocksdb.raftcf.whole-key-filtering", "true", anyRocksDB},
	{"rocksdb.defaultcf.compression-per-level", levelsKV, anyRocksDB},
	{"rocksdb.writecf.compression-per-level", levelsKV, anyRocksDB},
	{"rocksdb.lockcf.compression-per-level", levelsNone, anyRocksDB},
	{"rocksdb.raftcf.compression-per-level", levelsNone, anyRocksDB},
	{"rocksdb.defaultcf.bottommost-level-compression", "zstd", anyRocksDB},
	{"rocksdb.writecf.bottommost-level-compression", "zstd", anyRocksDB},
	{"rocksdb.lockcf.bottommost-level-compression", "disable", anyRocksDB},
	{"rocksdb.raftcf.bottommost-level-compression", "disable", anyRocksDB},
	{"rocksdb.defaultcf.titan.blob-file-compression", "lz4", oldRocksDB},
	{"rocksdb.defaultcf.titan.blob-file-compression", "zstd", newRocksDB},
	{"rocksdb.defaultcf.titan.blob-run-mode", "normal", anyRocksDB},
	{"rocksdb.defaultcf.titan.level-merge", "false", anyRocksDB},
	{"raft-engine.format-version", "2", anyRocksDB},
	{"raft-engine.recovery-read-block-size", "16KiB", anyRocksDB},
	{"raft-engine.recovery-threads", "4", anyRocksDB},
	{"raft-engine.target-file-size", "128MiB", anyRocksDB},
	{"raft-engine.purge-threshold", "10GiB", anyRocksDB},
	{"raft-engine.purge-rewrite-garbage-ratio", "0.6", anyRocksDB},
}...)

func columnFamilyDefaults() []settingDefault {
	var out []settingDefault
	for _, cf := range []string{"default", "write", "lock", "raft"} {
		p := "rocksdb." + cf + "cf."
		out = append(out, settingDefault{p + "format-version", "2", anyRocksDB},
			settingDefault{p + "checksum", "crc32c", anyRocksDB},
			settingDefault{p + "num-levels", "7", anyRocksDB},
			settingDefault{p + "dynamic-level-bytes", "true", anyRocksDB},
			settingDefault{p + "use-bloom-filter", "true", anyRocksDB},
			settingDefault{p + "bloom-filter-bits-per-key", "10", anyRocksDB},
			settingDefault{p + "prop-size-index-distance", "4194304", anyRocksDB},
			settingDefault{p + "prop-keys-index-distance", "40960", anyRocksDB})
	}
	return out
}

// addTuning adds each setting whose value in last_tikv.toml differs from its known default. require
// leaves out those that the configuration file has already. DangerTuning marks them as mere tuning.
func (c *settingsList) addTuning() {
	for _, def := range settingDefaults {
		lastValue := c.last(def.name)
		// c.in.Line is the store's series of RocksDB.
		forOtherSeries := def.rocksDB != anyRocksDB && def.rocksDB != c.in.Line
		forUnusedEngine := c.in.RaftRocks && strings.HasPrefix(def.name, "raft-engine.")
		if lastValue == "" || forOtherSeries || c.isSame(lastValue, def.value) || forUnusedEngine {
			continue
		}
		const noReason = ""
		c.require(def.name, lastValue, SettingRecorded, DangerTuning, def.value, noReason,
			noEvidence)
	}
}
