// Package decide chooses the replica that each region keeps, and the changes that each store needs
// for that. docs/internals/planner.md explains the rules with an example.
//
// It is a line of steps: see Run. Each step takes the results that it reads, and returns its own.
// No step changes the result of another one, and tests/arch checks that.
//
//	step                result         decides
//	PrepareInput        Input          which replicas have gaps or wrong raft records
//	completeLogs        Input          which log entries a replica takes from other stores
//	chooseReplicas      replicaSet     the best replica of each region
//	divideKeys          keyMap         the replica that serves each key
//	findEnds            logEnds        whether these replicas have all committed entries
//	decideTransactions  transactions   the outcome of locks, and the partial transactions
//	judgeRegions        clusterHealth  the regions that need a repair
//	planChanges         changes        the actions of each store
//
// A step that needs rows or log entries adds a question to the Diagnostics, and goes on without the
// answer. The caller asks the stores, and plans again.
//
// Throughout the package, g has the replicas of one region. p, o and w are reports of replicas, and
// w is the one that is kept. q is a member in a region's list of peers. x is an AssignedRange. The
// descriptor of a region is its range, its epoch and its peers.
package decide
