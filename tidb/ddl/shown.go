package ddl

import (
	"errors"
	"math"
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// newerCollation matches the end of the collations of MariaDB 11, which TiDB's parser refuses.
var newerCollation = regexp.MustCompile(`_uca1400_\w+`)

// ParseShown reads a server's answer to SHOW CREATE TABLE. The result does not have the ids of the
// stored rows, the names of partitions, or foreign keys.
func ParseShown(create string) (*tidb.TableInfo, error) {
	// A default can have any bytes, and is not needed.
	create = newerCollation.ReplaceAllString(strings.ToValidUTF8(create, "?"), "_general_ci")
	s := Schema{Memory: math.MaxInt64}
	if err := s.Read(strings.NewReader(create+";"), "any"); err != nil {
		return nil, err
	}
	tables, err := s.Tables()
	if err != nil {
		return nil, err
	}
	if len(tables) != 1 {
		return nil, errors.New("it is a view or a sequence")
	}
	return tables[0].Forms[0], nil
}
