package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// The tests of this file write a row of table 114 at contestedAt. s1 and s2 then have the same
// wrong value, as after a snapshot from a faulty leader.
var (
	contestedAt = after(end, time.Minute)
	recoverAll  = "recover --yes --safe-point " + end.String() + " s1 s2 s3"
)

// forms returns the records that give the row a value, for each place in which TiKV keeps one.
var forms = map[string]func(value string) command{
	"short": func(value string) command { return command{valued(row(114, 7), contestedAt, value)} },
	"long": func(value string) command {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: contestedAt - 1}
		return command{
			{CF: scan.CFDefault, Key: mvcc.DataKey(row(114, 7), w.StartTS), Value: []byte(value)},
			{CF: scan.CFWrite, Key: mvcc.DataKey(row(114, 7), contestedAt), Value: w.Append(nil)}}
	},
	"lock": func(value string) command { // its transaction has committed the primary key
		l := mvcc.Lock{Type: mvcc.LockPut, Primary: row(114, 6), StartTS: contestedAt - 1,
			TTL:           3000,
			HasShortValue: true, ShortValue: []byte(value)}
		return command{valued(row(114, 6), contestedAt, "primary"),
			{CF: scan.CFLock, Key: mvcc.LockKey(row(114, 7)), Value: records.Lock(l)}}
	},
}

// contested returns three stores, of which only s3 has the right value. The last inLogs stores
// still have its log entry. The others have truncated their logs.
func contested(t *testing.T, form func(string) command, inLogs int) (dir string) {
	dir, stores := copies(t, "tidb-tables")
	for i, store := range stores {
		entries := []command{form("right"), {}}
		if i < len(stores)-inLogs {
			entries = append(entries, nil)
		}
		receive(t, store, true, map[int64][]command{114: entries})
	}
	put(t, stores[:2], form("wrong")...)
	return dir
}

// wantValue checks the status of a dump of all stores, and the value of the contested row in it.
func wantValue(t *testing.T, dir string, status int, value string) {
	t.Helper()
	want(t, dir, status, "dump --at "+later+" s1 s2 s3", fmt.Sprintf("%X %X", row(114, 7), value))
}

func TestLogOutranksMajority(t *testing.T) {
	for name, form := range forms {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := contested(t, form, 3)
			want(t, dir, 1, "compare s1 s2 s3", "store 1 differs from the raft logs in 1 key; store 2")
			want(t, dir, 1, "check s1 s2 s3", "stores 1, 2 differ from store 3")
			wantValue(t, dir, 0, "right")
			want(t, dir, 0, recoverAll, "Data loss: none", "Done and verified")
			wantValue(t, dir, 0, "right")
		})
	}
}

func TestLogOutranksMajorityOfRawPairs(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "raw-v1")
	key := string(mvcc.LockKey(row(114, 0))[1:]) // in the region that receive finds
	for _, store := range stores {
		receive(t, store, true, map[int64][]command{114: {{pair(key, "old")},
			{pair(key, "right")}}})
	}
	put(t, stores[:2], pair(key, "old"))
	want(t, dir, 0, "recover --yes s1 s2 s3", "Data loss: none")
	want(t, dir, 0, "dump s1 s2 s3", fmt.Sprintf("%X %X", key, "right"))
}

// Without a log entry, the majority wins. With the entry in only the log of the odd replica, that
// replica wins. Neither is a proof.
func TestUnconfirmedValueIsAPossibleLoss(t *testing.T) {
	for inLogs, winner := range []string{"wrong", "right"} {
		t.Run(winner, func(t *testing.T) {
			t.Parallel()
			dir := contested(t, forms["short"], inLogs)
			out := want(t, dir, 1, "compare s1 s2 s3", "do not confirm the winning value of 1 key")
			if strings.Contains(out, "tombstone") {
				t.Error("compare advises to delete a replica that may be right")
			}
			wantValue(t, dir, 2, winner)
			want(t, dir, 2, "dump --json --at "+later+" s1 s2 s3", `"unconfirmed-value"`)
			want(t, dir, 0, "dump --table mysql.tidb --format csv --at "+later+" s1 s2 s3")
			const loss = "(row 4294967303): about 1 row"
			want(t, dir, 1, "check s1 s2 s3", loss)
			wantNoClaim(t, want(t, dir, 0, recoverAll, loss, replicastate.LossUnconfirmed.String()))
			wantValue(t, dir, 0, winner)
		})
	}
}

// The majority is right, and so say the logs.
func TestLogConfirmsMajority(t *testing.T) {
	t.Parallel()
	dir := contested(t, forms["long"], 3)
	put(t, []string{dir + "/s2"}, forms["long"]("right")...)
	wantValue(t, dir, 0, "right")
	want(t, dir, 1, "compare s1 s2 s3", "otherwise: tikv-repair tombstone --regions")
	want(t, dir, 0, recoverAll, "store 1 differs from stores 2, 3", "Data loss: none")
	wantValue(t, dir, 0, "right")
}

// A damaged replica is replaced without a vote on its keys. Its value may still be the right one.
func TestNoVoteGivesUpNoValue(t *testing.T) {
	t.Parallel()
	dir := contested(t, forms["short"], 3)
	addSST(t, dir+"/s1", 0, end, rows(114, 100, 200))
	addSST(t, dir+"/s2", 0, end, rows(114, 100, 200))
	shorten(t, addSST(t, dir+"/s3", 0, end, rows(114, 100, 200)), 50)
	for _, flag := range []string{"", " --quick"} {
		want(t, dir, 1, recoverAll+flag, "rows-deleted", "--winner")
	}
}
