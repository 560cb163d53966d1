package promise

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An exception is neither dead, nor does it hide a second line.
func TestEachExceptionChangesOneLine(t *testing.T) {
	for _, e := range exceptions {
		for release := range strings.FieldsSeq(e.releases) {
			file := filepath.Join(release, e.file)
			b, err := os.ReadFile(file)
			must(t, err)
			n := 0
			for line := range strings.Lines(string(b)) {
				if strings.Contains(line, e.was) && strings.Contains(Today(file, line), e.now) {
					n++
				}
			}
			if n != 1 {
				t.Errorf("%s has %d lines with %q", file, n, e.was)
			}
		}
	}
}
