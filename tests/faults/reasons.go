package faults

// These are the excuses of the judges. See tally.go. excuses.go has most of their conditions.

// For a row that is not the true one.
var (
	droppedTable = newExcuse("dropped-table",
		"the safe point has passed the drop of the row's table")
	seemsDestroyed = newExcuse("seems-destroyed",
		"a row of a dropped table has left no sign, and no current safe point is known")
	undecidedWrite = newExcuse("undecided-write",
		"the fixture has left a write undecided, so a repair may commit it")
	lockStays = newExcuse("lock-stays",
		"the row still has its lock, which a client commits")
	forgottenEntry = newExcuse("forgotten-entry",
		"a raft log has lost its end without a sign")
	uncontradicted = newExcuse("uncontradicted",
		"a fault has a good checksum, and no disk contradicts the served row")
	seemsDeleted = newExcuse("seems-deleted",
		"only outdated replicas have the row, and GC can have taken its deletion")
	givenUp = newExcuse("given-up",
		"the operator has passed --winner or --force for the row's region or keys")
	outvoted = newExcuse("outvoted",
		"most disks have another record, no raft log refutes it, and the repair names the row")
	namedLoss = newExcuse("named-loss",
		"the loss statement has the key and the time of the write")
	warnedOfGC = newExcuse("warned-of-gc",
		"the version of T is garbage, and the repair has warned of GC or of an old PD")
	namedReturn = newExcuse("named-return",
		"a deleted row is back, and the repair names its table or the time of lost writes")
	namedCounter = newExcuse("named-counter",
		"a store is damaged, and the repair names the counter as unchecked")
	namedPartialTxn = newExcuse("named-tear",
		"a transaction is partial, and the verdict on transactions names its table")
	idleTable = newExcuse("idle-table",
		`"verified" allows for a table without a recent write, unless logs prove the loss`)
	unseenImport = newExcuse("unseen-import",
		"the deleted file of an import was the only sign of its true time")
	unknownGC = newExcuse("unknown-gc",
		"a replica lacks an outdated version, and stores are lost or the safe point is unknown")
)

// For an alarm, or a loss that is called certain.
var (
	flagAboutT = newExcuse("flag-about-t",
		"the true history confirms a problem with T, or with the age of PD")
	refusedGarbage = newExcuse("refused-garbage",
		"a refusal of healthy stores names only versions of T that are garbage")
	emptiedSplit = newExcuse("emptied-split",
		"a store has missed a split, and the new region has none of its versions any more")
	recentGC = newExcuse("recent-gc",
		"GC has taken a version of the last ten minutes, and no current PD tells that")
	partialFixture = newExcuse("torn-fixture",
		"the fixture had partial transactions before its life")
	noReplica = newExcuse("no-replica",
		"keys without any replica are lost, whether they had rows or not")
)

// For the T that the program chooses or offers.
var (
	logsMayEndEarly = newExcuse("logs-may-end-early",
		"a store was down or has damaged files, so each recently written region may lag")
	commonEnd = newExcuse("common-end",
		"the work on eight regions has ended at once, which looks like a broken link")
	lagBelowSafePoint = newExcuse("lag-below-safe-point",
		"a lag or silence begins below the safe point, so no T above it helps")
	offerWithoutLull = newExcuse("offer-without-lull",
		"an offer is not judged if the life has no lull, and the repair does not rewind")
	offerIsGone = newExcuse("offer-is-gone",
		"the offer is below a safe point that the program was not told")
	offerKeepsPartialTxn = newExcuse("offer-keeps-tear",
		"the offer leaves partial transactions, but the first repair has not cured them either")
)

// For the loss summary, and the deleted-rows file.
var (
	summaryByKeys = newExcuse("summary-by-keys",
		"the summary has a range without a table, or the period of a row without a table")
	lossOfAnyAge = newExcuse("loss-of-any-age",
		"the period leaves out idle tables, TiDB's housekeeping, and losses of any age")
	flagsAdded = newExcuse("flags-added",
		"the summary of check differs, because the operator has added flags to its command")
	savedDamage = newExcuse("saved-damage",
		"damage can have taken or changed a saved value")
	savedGarbage = newExcuse("saved-garbage",
		"GC can have taken a saved value")
	sampledCommits = newExcuse("sampled-commits",
		"with shrunk caps, the number of deleted commits is marked as an estimate")
	laterFileFails = newExcuse("later-file-fails",
		"deleted-rows fails after a repair that has met damage, or has marked a line")
)

// For the readers.
var (
	readAfterDrop = newExcuse("read-after-drop",
		"the table was dropped before the time of the read")
	illegibleTable = newExcuse("illegible-table",
		"a row is false or excused, so the judge cannot predict the output for its table")
	halfDestroyed = newExcuse("half-destroyed",
		"dump doubts a dropped table, in which GC has left a row without its value")
)

// For the way to the start.
var (
	noData = newExcuse("no-data",
		"the changed path is a LOCK file or an empty directory, as TiKV creates them")
	unreadDamage = newExcuse("unread-damage",
		"a repair by files, or one that does not read all SSTs, exits with 3 on damage")
	foreignStore = newExcuse("foreign-store",
		"reset takes a store with a wrong cluster id for a mistake in its arguments")
	noUsableStore = newExcuse("no-usable-store",
		"no store has a database left, or the last one is refused")
	noClusterID = newExcuse("no-cluster-id",
		"no directory has the id of the cluster")
	twinStores = newExcuse("twin-stores",
		"several stores have lost their ids, so the operator has to tell them apart")
	acceptedErrors = newExcuse("accepted-errors",
		"check still shows errors, but only those that the operator has accepted")
	rewindUndone = newExcuse("rewind-undone",
		"a row is newer than T, because the tired operator can have reverted the rewind")
	tiredOperator = newExcuse("tired-operator",
		"the broken demand is about an operator who reads the screens")
)
