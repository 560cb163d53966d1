package deletedrows

import (
	"bytes"
	"fmt"
	"regexp"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// examineEnd is Examine for a file that an earlier release has noted without a checksum or a
// verdict. Its last line must count all lines, and have no doubt that deleted-rows may have added.
func examineEnd(fs fsys.FS, path string, t mvcc.TS) problem.FileFault {
	var read lineCounter
	if err := readBack(fs, path, &read); err != nil {
		return problem.FileUnreadable
	}
	end := fmt.Sprintf(`,"end":\{"to_ts":"%d","lines":%d(,"doubts":\[("(%s|%s)",?)+\])?\}\}\n$`,
		uint64(t), read.lines, OtherLoss, ReplicasDiffer)
	if !regexp.MustCompile(end).Match(read.tail) {
		return problem.FileUnproven
	}
	return ""
}

// lineCounter counts the lines that are written to it, and keeps the last bytes.
type lineCounter struct {
	lines int
	tail  []byte
}

func (c *lineCounter) Write(b []byte) (int, error) {
	c.lines += bytes.Count(b, []byte("\n"))
	c.tail = append(c.tail[max(0, len(c.tail)-endBytes):], b...)
	return len(b), nil
}
