package manifest

import (
	"fmt"
	"strconv"
	"strings"
)

// FileKind is the kind of a file in a RocksDB directory, by its name.
type FileKind uint8

const (
	// FileCurrent is CURRENT: the name of the MANIFEST and a newline.
	FileCurrent FileKind = iota + 1
	// FileManifest is MANIFEST-N.
	FileManifest
	// FileOptions is OPTIONS-N.
	FileOptions
	// FileLog is N.log, a WAL.
	FileLog
	// FileTable is N.sst, or its old form N.ldb.
	FileTable
	// FileBlob is N.blob. Titan has such files in titandb/. In db/ they would belong to native
	// BlobDB, which TiKV does not use.
	FileBlob
	// FileTemp is N.dbtmp or OPTIONS-N.dbtmp. RocksDB deletes it.
	FileTemp
	// FileIdentity is IDENTITY.
	FileIdentity
	// FileLock is LOCK.
	FileLock
	// FileInfoLog is LOG or LOG.old.*.
	FileInfoLog
)

// ParseFileName returns kind and number of a base name. ok is false for names that RocksDB ignores.
// The number is 0 for kinds without one. Any count of digits is valid, because %06d is a minimum
// width. All numbered kinds share one counter. Source: tikv/rocksdb 8.10.tikv file/filename.cc
// (ParseFileName).
func ParseFileName(name string) (kind FileKind, number uint64, ok bool) {
	switch name {
	case "CURRENT":
		return FileCurrent, 0, true
	case "IDENTITY":
		return FileIdentity, 0, true
	case "LOCK":
		return FileLock, 0, true
	}
	if name == "LOG" || strings.HasPrefix(name, "LOG.old.") {
		return FileInfoLog, 0, true
	}
	if rest, found := strings.CutPrefix(name, "MANIFEST-"); found {
		number, ok = parseNumber(rest)
		return FileManifest, number, ok
	}
	if rest, found := strings.CutPrefix(name, "OPTIONS-"); found {
		kind = FileOptions
		rest, isTemp := strings.CutSuffix(rest, ".dbtmp")
		if isTemp {
			kind = FileTemp
		}
		number, ok = parseNumber(rest)
		return kind, number, ok
	}
	digits, suffix, _ := strings.Cut(name, ".")
	number, ok = parseNumber(digits)
	if !ok {
		return 0, 0, false
	}
	switch suffix {
	case "log":
		return FileLog, number, true
	case "sst", "ldb":
		return FileTable, number, true
	case "blob":
		return FileBlob, number, true
	case "dbtmp":
		return FileTemp, number, true
	}
	return 0, 0, false
}

func parseNumber(s string) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, 64) // it accepts only digits, and no sign
	return n, err == nil
}

// ManifestName is the base name of MANIFEST number n.
func ManifestName(n uint64) string { return fmt.Sprintf("MANIFEST-%06d", n) }

// TableName is the base name of SST number n.
func TableName(n uint64) string {
	// This is a faster form of Sprintf("%06d.sst", n).
	var b [20]byte
	digits := strconv.AppendUint(b[:0], n, 10)
	return "00000"[:max(0, 6-len(digits))] + string(digits) + ".sst"
}
