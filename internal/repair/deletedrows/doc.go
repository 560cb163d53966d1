// Package deletedrows counts the versions that a rewind deletes, and saves them in a file on the
// control host, so that people can enter them again.
//
// # How a row reaches the file
//
// A line has a version after T, and the previous version of its row. Both come from the undo files,
// whether the repair, resume or the command deleted-rows writes the file:
//
//	stores ─ keptrows.Write ─► undo files ─ keptrows.Open ─► newer.List ─► Job ─► Content ─► File
//
// 1. Decide. The driver counts the versions. If a file is due, package compare votes on those in
// which replicas differ. The plan.RowsNote keeps that vote, and all else that only this run knows.
//
// 2. Keep. The undo files have the replaced SSTs and the write-ahead logs anyway. Behind the fence,
// package keptrows adds what TiKV would destroy: unapplied entries, locks, and the schema at T. A
// small rewind, and one that is told to, also copies the deleted and the previous versions. A large
// one links each file that can hold a changed row, until resume has saved the file.
//
// 3. List. Package saverows opens the undo files of each store as a store. Each sends its versions,
// and package newer merges them. Of the previous versions that the replicas send, the newest one
// counts. If replicas contradict each other, the vote decides, or the line is marked as disputed.
//
// 4. Write. The last line has the number of lines, and the doubts. The file is read back, and is
// noted in the undo files, so that discard can look at it.
//
// Releases up to 0.11.0 have left the previous versions of a large rewind in the repaired stores.
// newer.Previous takes them from there, if GC cannot have changed the answer.
//
// # The files of this package
//
//	count.go        how many there are
//	deletedrows.go  whether there is a file, and what the screens say of it
//	job.go          saving them
//	estimate.go     how large it will be, and how long it will take
//	file.go         where the file may be, and how it is written
//	space.go        how much of the disk it may take
//	content.go      its lines, in order and on several threads
//	line.go         the format of one line
//	doubts.go       whether it has the entire loss
//	examine.go      whether a file is still as it was written
//	void.go         what an undo does to it
package deletedrows
