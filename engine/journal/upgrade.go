package journal

import (
	"slices"
	"strings"
)

// upgrade gives the journal of an older release today's form. Its Sequence and its Proof may stay
// empty, and its plan.json and result.json may have no header.
func (j *Journal) upgrade() {
	if j.Discarded && j.State == Discarding {
		j.State = Done
	}
	j.upgradePaths()
}

// upgradePaths converts the paths. If the data directory was typed as ./x or /a//x, they began
// with x or /a/x.
func (j *Journal) upgradePaths() {
	// Find that prefix: it stands before "db", or before the undo directory. Also list the parts of
	// the undo files on other file systems in Beside.
	prefix := ""
	if len(j.Dirs) > 0 {
		// the directory of the key-value database
		if dir, ok := strings.CutSuffix(j.Dirs[0], "/db"); ok {
			prefix = dir + "/"
		}
	}
	for _, p := range j.paths() {
		if before, _, ok := strings.Cut(*p, UndoRoot+"/"+j.PlanID+"/"); ok {
			prefix = before
		}
		if before, _, ok := strings.Cut(*p, UndoRoot+"-"+j.PlanID+"/"); ok {
			if dir := before + UndoRoot + "-" + j.PlanID; !slices.Contains(j.Beside, dir) {
				j.Beside = append(j.Beside, dir)
			}
		}
	}
	for _, p := range j.paths() {
		*p = strings.TrimPrefix(*p, prefix)
	}
}
