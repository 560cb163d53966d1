package reenter

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The journal is a table of the server with the start_ts of each transaction that was entered, and
// the number of its rows. It is written in the same SQL transaction as the rows, so a second run
// repeats nothing. It also has the DDL that was repeated.
const (
	journalDatabase, journalName = "tikv_repair", "reentered"
	journal                      = journalDatabase + "." + journalName
	rowCountColumn               = "row_count BIGINT UNSIGNED"
)

// errEnteredMeanwhile means that another run has entered a transaction of the group.
const errEnteredMeanwhile = mismatch("entered by another run")

func (s *session) createJournal() error {
	err := s.createTable(journalDatabase, journalName,
		"start_ts BIGINT UNSIGNED PRIMARY KEY, "+rowCountColumn)
	if err != nil {
		return err
	}
	return s.upgradeJournal()
}

// readJournal returns the number of rows for those of some ids that the journal has; 0 if it does
// not know the number.
func (s *session) readJournal(ids []mvcc.TS) (map[mvcc.TS]int64, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = id.String()
	}
	found := map[mvcc.TS]int64{}
	err := s.query("SELECT *, 0 FROM "+journal+" WHERE start_ts IN ("+strings.Join(texts, ",")+")",
		func(r []string) {
			id, _ := strconv.ParseUint(r[0], 10, 64)
			found[mvcc.TS(id)], _ = strconv.ParseInt(r[1], 10, 64)
		})
	if isMissingTable(err) { // in a dry run
		return nil, nil
	}
	return found, err
}

// hasJournalBetween tells whether a transaction that has begun in a period was entered.
func (s *session) hasJournalBetween(first, last mvcc.TS) (bool, error) {
	return s.hasRow("SELECT 1 FROM %s WHERE start_ts BETWEEN %s AND %s LIMIT 1", journal, first,
		last)
}

// beginInJournal begins an SQL transaction, and records a group in it.
func (s *session) beginInJournal(begin string, group []*pending) error {
	tuples := make([]string, len(group))
	for i, p := range group {
		tuples[i] = fmt.Sprintf("(%s,%d)", p.start, p.rows)
	}
	written, err := s.exec(begin + "; " + intoJournal + strings.Join(tuples, ","))
	if err == nil && written[len(written)-1] != int64(len(group)) {
		return errEnteredMeanwhile
	}
	return err
}

const intoJournal = "INSERT IGNORE INTO " + journal + " (start_ts, row_count) VALUES "

// noteRepeated records that the server has a DDL.
func (e *enterer) noteRepeated(d *DDL) (err error) {
	d.isRepeated = true
	if !e.DryRun {
		_, err = e.catalog.exec(fmt.Sprintf("%s(%s,0)", intoJournal, d.Transaction))
	}
	return err
}
