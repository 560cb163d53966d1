// Package planner chooses the replica that each region keeps, and the changes that each store needs
// for that. docs/internals/planner.md explains the rules with an example.
//
// The planner is a line of steps: see steps.go. Each step takes the results that it reads, and
// returns its own. No step changes the result of another one, and tests/arch checks that.
//
//	step                result        decides
//	prepareInput        input         which replicas have gaps or wrong raft records
//	completeLogs        input         which log entries a replica takes from other stores
//	chooseReplicas      replicaSet    the best replica of each region
//	divideKeys          keyMap        the replica that serves each key
//	findEnds            logEnds       whether these replicas have all committed entries
//	decideTransactions  transactions  the outcome of locks, and the torn transactions
//	judgeRegions        diagnosis     the regions that need a repair
//	planChanges         changes       the actions of each store
//
// A review then says what the repaired cluster lacks. It does not get the changes.
//
// A step that needs rows or log entries adds a question to the notes, and goes on without the
// answer. The caller asks the stores, and plans again.
//
// Throughout the package, g is a group: the replicas of one region. p, o and w are reports of
// replicas, and w is the one that is kept. q is a member in a region's list of peers. x is a range
// of the key space. The descriptor of a region is its range, its epoch and its peers.
package planner
