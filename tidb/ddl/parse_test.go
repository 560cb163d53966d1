package ddl

import (
	"strings"
)

// parse returns the tables of one text.
func parse(text string) ([]*Table, error) {
	s := Schema{Memory: 1 << 30}
	if err := s.Read(strings.NewReader(text), ""); err != nil {
		return nil, err
	}
	return s.Tables()
}
