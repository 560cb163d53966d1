// Package wal reads the write-ahead logs (WALs) of a RocksDB directory. It decodes log records,
// which MANIFESTs use too, and write batches. It replays the WALs as DB::Open does.
// untracked.go notices a missing WAL that the MANIFEST does not track.
package wal
