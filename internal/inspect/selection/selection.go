// Package selection tells which transactions the flags --include and --exclude select.
package selection

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Selection is a set of transactions. It is not safe for concurrent use.
type Selection struct{ include, exclude *set }

// Parse reads the values of both flags. Each is a list of ids, @FILE with such a list, or a period
// FROM..TO, in which one end may be missing. Without include, all transactions are included.
func Parse(fs fsys.FS, include, exclude []string) (*Selection, error) {
	included, err := parseSet(fs, "include", include)
	if err != nil {
		return nil, err
	}
	excluded, err := parseSet(fs, "exclude", exclude)
	if err != nil {
		return nil, err
	}
	return &Selection{included, excluded}, nil
}

// Has tells whether a transaction is included and not excluded. It notes for CheckAllFound which
// values have matched.
func (s *Selection) Has(start, commit mvcc.TS) bool {
	isIncluded, isExcluded := s.include.has(start, commit), s.Excludes(start, commit)
	return !isExcluded && (isIncluded || s.include.isEmpty())
}

// Excludes tells whether --exclude names a transaction. It notes the matches, as Has does.
func (s *Selection) Excludes(start, commit mvcc.TS) bool { return s.exclude.has(start, commit) }

// CheckAllFound fails if an id or a period has matched no transaction. After a wrong digit or a
// wrong time zone, a command would act on the very transactions that the operator has excluded.
func (s *Selection) CheckAllFound() error {
	return cmp.Or(s.include.checkAllFound(), s.exclude.checkAllFound())
}

// set has the transactions that one flag names.
type set struct {
	flag string
	// ids has the start_ts of each named transaction. The value is true once it has matched.
	ids     map[mvcc.TS]bool
	periods []period
}

// period has the commits from one timestamp to another, including both.
type period struct {
	text     string
	from, to mvcc.TS
	isUsed   bool
}

// maxIDFile is the size of the largest file of ids, in bytes.
const maxIDFile = 64 << 20

func parseSet(fs fsys.FS, flag string, values []string) (*set, error) {
	s := &set{flag: flag, ids: map[mvcc.TS]bool{}}
	for _, text := range values {
		add := s.addIDs
		if path, ok := strings.CutPrefix(text, "@"); ok {
			content, err := fsys.ReadText(fs, path, maxIDFile)
			if err != nil {
				return nil, err
			}
			text = string(content)
		} else if strings.Contains(text, "..") {
			add = s.addPeriod
		}
		if err := add(text); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *set) addIDs(list string) error {
	words := strings.FieldsFunc(list,
		func(r rune) bool { return r == ',' || r == '"' || unicode.IsSpace(r) })
	if len(words) == 0 { // the command that should have listed them has probably failed
		return usagef("--%s: the list of transactions is empty", s.flag)
	}
	for i, word := range words {
		id, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return usagef("--%s: value %d is not the id of a transaction: write ID,ID or @FILE, "+
				"or a period as FROM..TO", s.flag, i+1)
		}
		s.ids[mvcc.TS(id)] = false
	}
	return nil
}

func (s *set) addPeriod(text string) (err error) {
	p := period{text: text, to: math.MaxUint64}
	from, to, _ := strings.Cut(text, "..")
	if from != "" {
		p.from, err = mvcc.ParseTS(from)
		// ParseTS returns the end of the millisecond of a time, and a period includes all of it.
		if strings.Contains(from, ":") {
			p.from = mvcc.FromTime(p.from.Time(), false)
		}
	}
	if to != "" && err == nil {
		p.to, err = mvcc.ParseTS(to)
	}
	if err != nil {
		return usagef("--%s: %v", s.flag, err)
	}
	s.periods = append(s.periods, p)
	return nil
}

func (s *set) isEmpty() bool { return len(s.ids)+len(s.periods) == 0 }

// has tells whether the flag names a transaction, and notes that for checkAllFound.
func (s *set) has(start, commit mvcc.TS) bool {
	_, found := s.ids[start]
	if found {
		s.ids[start] = true
	}
	for i, p := range s.periods {
		if p.from <= commit && commit <= p.to {
			s.periods[i].isUsed, found = true, true
		}
	}
	return found
}

func (s *set) checkAllFound() error {
	var unknown []mvcc.TS
	for id, isFound := range s.ids {
		if !isFound {
			unknown = append(unknown, id)
		}
	}
	if len(unknown) > 0 {
		return usagef("--%s: found no changed row of the transaction %s", s.flag,
			slices.Min(unknown))
	}
	for _, p := range s.periods {
		if !p.isUsed {
			return usagef("--%s: found no transaction that was committed in %s", s.flag, p.text)
		}
	}
	return nil
}

func usagef(format string, args ...any) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: fmt.Sprintf(format, args...)}
}
