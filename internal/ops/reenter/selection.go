package reenter

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// selection is the set of transactions that a flag names.
type selection struct {
	flag string
	// ids has the start_ts of each named transaction. The value is true once the file has shown it.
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

// parseSelection reads the values of a flag. Each is a list of ids, @FILE with such a list, or a
// period FROM..TO, in which one end may be missing.
func parseSelection(fs fsys.FS, flag string, values []string) (*selection, error) {
	s := &selection{flag: flag, ids: map[mvcc.TS]bool{}}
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

func (s *selection) addIDs(list string) error {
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

func (s *selection) addPeriod(text string) (err error) {
	p := period{text: text, to: math.MaxUint64}
	from, to, _ := strings.Cut(text, "..")
	if from != "" {
		p.from, err = mvcc.ParseTS(from)
		// ParseTS returns the end of the millisecond of a time, and a period includes all of it.
		if strings.Contains(from, ":") {
			p.from = p.from >> logicalBits << logicalBits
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

// logicalBits is the part of a timestamp below its milliseconds.
const logicalBits = 18

func (s *selection) isEmpty() bool { return len(s.ids)+len(s.periods) == 0 }

// has tells whether the flag names a transaction, and notes that for checkAllFound.
func (s *selection) has(t transaction) bool {
	_, found := s.ids[t.start]
	if found {
		s.ids[t.start] = true
	}
	for i, p := range s.periods {
		if p.from <= t.commit && t.commit <= p.to {
			s.periods[i].isUsed, found = true, true
		}
	}
	return found
}

// checkAllFound fails if an id or a period has matched no transaction. After a wrong digit or a
// wrong time zone, the very transactions that the operator wants to exclude would be entered.
func (s *selection) checkAllFound() error {
	var unknown []mvcc.TS
	for id, isFound := range s.ids {
		if !isFound {
			unknown = append(unknown, id)
		}
	}
	if len(unknown) > 0 {
		return usagef("--%s: no row of the file has the transaction %s", s.flag,
			slices.Min(unknown))
	}
	for _, p := range s.periods {
		if !p.isUsed {
			return usagef("--%s: no transaction of the file was committed in %s", s.flag, p.text)
		}
	}
	return nil
}
