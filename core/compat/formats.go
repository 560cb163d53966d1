package compat

// Format is something on disk that older releases do not read. The value is its name in texts.
type Format string

// These formats can keep an older release of TiKV from working on a store.
//
// Newer MANIFEST records and newer options of RocksDB are no obstacle, so they are not listed.
// RocksDB skips such records (tikv/rocksdb db/version_edit.h kTagSafeIgnoreMask). TiKV ignores
// unknown options in a newer OPTIONS file (tikv/tikv components/engine_rocks/src/util.rs
// load_latest_options).
const (
	TableFormat5 Format = "version 5 of the table format"
	TableFormat6 Format = "version 6 of the table format"
	TableXXH3    Format = "tables with XXH3 checksums"
	BlobFileV3   Format = "the form of titandb's MANIFEST"
	RaftLogV2    Format = "version 2 of raft-engine's files"
	Witness      Format = "witness replicas"
	Unavailable  Format = "replicas in state Unavailable"
	Flashback    Format = "an unfinished flashback"
	AppliedAhead Format = "entries that were applied before they were in the raft log"
	SharedLocks  Format = "shared locks"
	SM4          Format = "encryption with SM4"
)

// rule says which releases know a format, what the others do, and how to get rid of it.
type rule struct {
	// since has the first releases that read the format. {"v7.5.5", "v8.4.0"} means the patches of
	// 7.5 from 7.5.5 on, and all releases from 8.4.0 on, but not 8.1.
	since  minVersions
	effect string // what a release without the format does; "it" is that release
	change string // how the operator can remove the format from the store
}

const (
	doesNotStart = "it does not start"
	thenCompact  = "; then compact all tables: tikv-ctl --pd PD-HOST:2379 compact-cluster " +
		"-c default,write,lock --bottommost force"
)

var formats = map[Format]rule{
	// tikv/rocksdb table/format.h: BlockBasedTableSupportedVersion, kLatestFormatVersion.
	TableFormat5: {minVersions{"v6.3.0"}, "it cannot read these tables",
		"start the newer release with format-version = 2 for each column family" + thenCompact},
	TableFormat6: {minVersions{"v8.4.0"}, "it cannot read these tables",
		"start the newer release with format-version = 2 for each column family" + thenCompact},
	// tikv/rocksdb include/rocksdb/table.h: ChecksumType.
	TableXXH3: {minVersions{"v6.3.0"}, "it cannot read these tables",
		"start the newer release with checksum = \"crc32c\" for each column family" + thenCompact},
	// tikv/titan src/version_edit.h: kAddedBlobFileV3. All releases that know it write it for every
	// file, except 7.5.6 and later patches of 7.5.
	BlobFileV3: {minVersions{"v7.5.5", "v8.4.0"}, doesNotStart,
		"start the newer release with rocksdb.defaultcf.titan.blob-run-mode = \"fallback\"" +
			thenCompact + ", until titandb has no blob file"},
	// tikv/raft-engine src/file_pipe_log/format.rs: Version. 6.2 knows a version 2 of another form.
	RaftLogV2: {minVersions{"v6.3.0"}, doesNotStart,
		"start the newer release once with raft-engine.enable = false: it moves the raft log into a " +
			"RocksDB; start the older release with the same setting"},
	// tikv/tikv components/raftstore/src: is_witness, PeerState::Unavailable, is_in_flashback.
	Witness: {minVersions{"v6.5.0"}, "it treats them as complete replicas, and rows are missing",
		"turn them into full replicas while the newer release runs"},
	Unavailable: {minVersions{"v6.6.0"}, "it treats them as complete replicas, and rows are missing",
		"let the newer release run until the replicas have their data"},
	Flashback: {minVersions{"v6.4.0"}, "it serves regions of which only a part went back",
		"finish the flashback while the newer release runs"},
	// tikv/tikv components/raftstore/src/store/entry_storage.rs: validate_states.
	AppliedAhead: {minVersions{"v8.1.0"},
		doesNotStart + " (\"applied index > max(commit index, recorded commit index)\")",
		"let the newer release run for some minutes without load, and stop it"},
	// tikv/tikv components/txn_types/src/lock.rs: FLAG_SHARED.
	SharedLocks: {minVersions{"v8.5.6", "v9.0.0"},
		"requests for these keys fail (\"bad format lock data\")",
		"let the newer release run until their transactions have ended"},
	// tikv/tikv components/encryption/src/config.rs: SM4_CTR.
	SM4: {minVersions{"v6.2.0"}, doesNotStart, "start the newer release with " +
		"security.encryption.data-encryption-method = \"aes256-ctr\"" + thenCompact},
}
