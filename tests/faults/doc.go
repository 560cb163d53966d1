// Package faults tests the fault model of docs/faults.md on real fixtures, in two ways.
//
// The walk (walk_test.go) gives each fault to each store, one at a time, and runs recover.
//
// The simulator of outages lets faults meet. A seed makes one outage:
//
//	origin.go    a real fixture, and the regions in which its life can go on
//	life.go      transactions, splits, a dropped table, GC and lag; live.go writes them to the stores
//	schema.go    TiDB's schema; age.go and lull.go add the states of old and of quiet clusters
//	outage.go    up to four faults on any stores; strike.go applies them
//	shared.go    faults that most replicas have in the same way
//	raftmove.go  an unfinished move of raft logs to the other engine
//	leftovers.go files that the engines leave by themselves, and that are no fault
//	circle.go    no repair ends while check still asks for it
//	operator.go  a person who types a repair, and then does what the program prints
//	returns.go   a lost host comes back after the repair
//	reading.go   a person who only reads rows; ledger.go has tables for the formats of SQL
//	tired.go     a person who pastes any printed command, in any order
//	flaky.go     reads that fail once, and must not change the plan
//	ignored.go   reset and --quick must not go on over damage that they meet
//	quick.go     --quick must save what a full repair saves; oldrows.go has its faults
//	judge.go     what must hold afterwards; rows.go has the true rows, disks.go what was left of them
//	excuses.go   the keys and times for which a flag or a warning excuses a wrong row
//	harm.go      the kinds of findings in which a row is lost or wrong
//	simulate.go  runs seeds, and shrinks one that fails; story.go tells what a seed draws
//
// Both share the faults (files.go, records.go), and a model of TiKV (tikv.go, served.go). The
// simulator needs the command line, so its test is TestOutages in cmd/tikv-repair.
package faults
