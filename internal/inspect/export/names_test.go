package export

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestLongNamesFitIntoFileNames(t *testing.T) {
	long := strings.Repeat("表", 63)
	database := databaseFile(long + "库")
	seen := map[string]bool{}
	for _, table := range []string{long + "一", long + "二", strings.Repeat("/", 64), "t"} {
		name := database + "." + escapeName(table, maxNames-len(database))
		if len(name+".000000000.unfit.tsv.part") > 255 || !utf8.ValidString(name) || seen[name] {
			t.Errorf("%s has the file name %s", table, name)
		}
		seen[name] = true
	}
	if !seen[long+"库.t"] {
		t.Error("a name that fits has changed")
	}
}
