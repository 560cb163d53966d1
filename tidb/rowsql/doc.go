// Package rowsql turns changed rows into SQL, for reenter, reenter --revert and the script of diff.
//
// The values come from tidb.Rows, the decoder of dump. A Change leads from the row that the server
// should have to the row that it is to get. Its statement finds the row only if the compared
// columns still have their values, so the caller learns of a conflict by counting rows.
//
// A caller goes through its changes once for each of the Steps, and adds their statements to a
// Batch. The server's checks of foreign keys are off, because they would depend on the order, and
// because the changes already have the rows of each cascade. So the caller ends with the queries of
// each ForeignKey.
//
//	change.go      a changed row, and the order of its steps
//	table.go       how a row is found and compared
//	statement.go   DELETE, UPDATE and INSERT for one row
//	batch.go       one statement for many rows
//	foreignkey.go  the queries for children without a parent
//	session.go     the settings and the time zone that the statements need
package rowsql
