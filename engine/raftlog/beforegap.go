package raftlog

// EachBeforeGap reads the files that raft-engine ignores, because a gap in the numbers follows them
// (Report.Ignored). It calls fn with the content of each run of consecutive files, as far as that
// can be read.
func (e *Engine) EachBeforeGap(fn func(Store) error) error {
	hidden := map[string]bool{}
	for later := e.report; len(later.Ignored) > 0; {
		for _, f := range later.Files {
			hidden[f.Path] = true
		}
		earlier, report, err := Open(overlay{FS: e.fs, gone: hidden}, e.dir,
			Options{SpillDir: e.spill, Mode: Salvage})
		if err != nil {
			return err
		}
		if err := fn(earlier); err != nil {
			return err
		}
		later = report
	}
	return nil
}
