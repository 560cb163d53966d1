package faults

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// resumeAndCollect lets resume write the deleted-rows file, on a copy of the disks that has none.
// As soon as TiKV has started, applications overwrite all its rows, and GC runs an hour later.
// The file must still be want, and the links free. file is a match of printedRowsFile, or nil.
func (p *person) resumeAndCollect(want []byte, file []string) {
	mem, runs := clone(p.t, p.mem), p.runs
	if file != nil {
		must(p.t, mem.Remove(file[1]))
	}
	defer func() { p.runs = runs }()
	started := p.life.now.Time().Add(3 * time.Hour)
	pd := fakepd.New(p.life.clusterID, started)
	defer pd.Close()
	var unserved error
	pd.Started = func() {
		safePoint := pd.RunGC(started.Add(time.Hour))
		for _, dir := range p.dirs() {
			unserved = errors.Join(unserved, many.Overwrite(fixtures.Disk(mem), dir, want,
				mvcc.FromTime(started, false), safePoint))
		}
	}
	s := p.runOn(mem, 0, slices.Concat([]string{"resume", "--yes", "--pd-url", pd.URL}, p.dirs()))
	name := printedRowsFile.FindStringSubmatch(s.stdout)
	switch {
	case (s.status != 0 || unserved != nil || name == nil) &&
		p.excuses(laterFileFails, !p.undamaged()):
	case s.status != 0 || unserved != nil || name == nil:
		p.find(badLaterSaving, "resume ends with %d, and saves no rows: %v: %.600s", s.status,
			unserved, s.stderr)
	case !bytes.Equal(store{p.t, mem, ""}.read(name[1]), want):
		p.find(wrongLaterFile, "the file of resume differs from that of deleted-rows")
	case p.runOn(mem, 0, append([]string{"status", "--json"}, p.dirs()...)).says(`"held_bytes"`):
		p.find(badLaterSaving, "the undo files still hold files of the stores")
	}
}
