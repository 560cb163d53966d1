// Package enginejudge lets the real raft-engine, RocksDB and etcd judge check. From a seed, one of
// them meets a fault while it writes a data directory, and then opens a copy of that directory.
// README.md has the faults and the verdict.
//
// The judge is the test of this package. It needs Linux on amd64, and runs the program as a binary.
package enginejudge
