package reenter

import (
	"fmt"
	"strings"
)

// A request is full at so many statements, or bytes. Servers accept 4 MiB by default, or more.
const requestStatements, requestBytes = 1000, 512 << 10

// statement must match a certain number of rows. Only an insert has a head.
type statement struct {
	head  string
	parts []string
	// first is the line of the first part.
	first *line
}

// request collects statements of one SQL transaction, and sends many at once.
//
// The statements of each table keep their order. Different tables do not depend on each other,
// because foreign keys are not checked. So the inserts of many transactions become one statement.
type request struct {
	*session
	// isStepwise sends each line at once, so that an error of the server belongs to that line.
	isStepwise bool

	tables      []*table
	statements  map[*table][]*statement
	count, size int
	// culprit is the line that has caused the last error; nil if it is unknown.
	culprit *line
}

// errNoRow is the error of an update or a delete whose row is not as the file has it.
const errNoRow = mismatch("no row matches")

func (r *request) add(t *table, l *line) error {
	c, err := newChange(t, l)
	var head, sql string
	if err == nil {
		head, sql, err = c.statement()
	}
	if err != nil {
		r.culprit = l
	}
	if err != nil || sql == "" {
		return err
	}
	if r.statements == nil {
		r.statements = map[*table][]*statement{}
	}
	list := r.statements[t]
	if list == nil {
		r.tables = append(r.tables, t)
	}
	if list == nil || head == "" || list[len(list)-1].head != head {
		list = append(list, &statement{head: head, first: l})
		r.statements[t], r.count = list, r.count+1
	}
	last := list[len(list)-1]
	last.parts = append(last.parts, sql)
	// A statement keeps its line in memory, which can be much longer.
	r.size += len(sql) + len(l.before.Raw)
	if r.isStepwise || r.count >= requestStatements || r.size >= requestBytes {
		return r.send()
	}
	return nil
}

// send runs the collected statements.
func (r *request) send() error {
	var all []*statement
	var texts []string
	for _, t := range r.tables {
		for _, s := range r.statements[t] {
			all, texts = append(all, s), append(texts, s.head+strings.Join(s.parts, ", "))
		}
	}
	r.tables, r.statements, r.count, r.size = nil, nil, 0, 0
	if len(all) == 0 {
		return nil
	}
	matched, err := r.exec(strings.Join(texts, "; "))
	if err != nil {
		if len(all) == 1 && len(all[0].parts) == 1 {
			r.culprit = all[0].first
		}
		return err
	}
	if len(matched) != len(all) {
		return fmt.Errorf("the server has answered %d of %d statements", len(matched), len(all))
	}
	for i, s := range all {
		if matched[i] == int64(len(s.parts)) {
			continue
		}
		r.culprit = s.first
		if s.head == "" && matched[i] == 0 {
			return errNoRow
		}
		return mismatchf("the server has written %d rows instead of %d", matched[i], len(s.parts))
	}
	return nil
}
