package check

import (
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file turns the errors of reading into problems, each one once.

// isReported reports whether the damage that caused an error was already reported. Every check that
// reads a damaged file meets the same damage.
func (c *checker) isReported(err error) bool {
	var e *errs.Error
	for x := err; errors.As(x, &e); x = e.Err {
		c.mu.Lock()
		_, file := c.damagedFiles[e.Path]
		place := c.damagedPlaces[placeOf(e)]
		c.mu.Unlock()
		if file || place {
			return true
		}
	}
	return false
}

// placeOf names the damaged place. Without an offset, the path may be that of an entire database:
// then the record is the place.
func placeOf(e *errs.Error) string {
	if e.Offset > 0 {
		return fmt.Sprintf("%s@%d", e.Path, e.Offset)
	}
	return fmt.Sprintf("%s %s %d %X", e.Path, e.CF, e.Region, e.Key)
}

// reportError reports an error as a problem of a part of the store. If the damage that caused the
// error was already reported, it only notes that the part was not checked.
func (c *checker) reportError(part string, err error) {
	if c.isReported(err) {
		c.noteUnchecked(part + ": a file that it needs is damaged")
		return
	}
	if c.reportIfUnsupported("", err) {
		return
	}
	p := &problem.UnreadablePart{Store: c.storeID(), Part: part, Reason: err.Error(),
		Hint: problem.NextStep(errs.Advice(err)), NoRaftDir: errors.Is(err, errs.ErrNoRaftDir),
		NeedsOperator: errs.Advice(err) != nil && !errors.Is(err, errs.ErrMendable),
		Undecodable:   errs.IsUndecodable(err)}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		p.Path = e.Path
		c.mu.Lock()
		c.damagedPlaces[placeOf(e)] = true
		c.mu.Unlock()
	}
	c.add(p)
}

// reportUnlessInterrupted is reportError for an err that may be nil. It returns an interruption.
func (c *checker) reportUnlessInterrupted(part string, err error) error {
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	c.reportError(part, err)
	return nil
}

// reportTitanError reports once that Titan cannot be read.
func (c *checker) reportTitanError(err error) {
	c.titanReported.Do(func() { c.reportError(scan.PartTitan, err) })
}

// reportFileError reports a damaged file, with the error that shows the damage. It reports each
// file once.
func (c *checker) reportFileError(p *problem.DamagedFile, err error) {
	if c.reportIfUnsupported(p.Path, err) {
		return
	}
	p.Reason, p.Undecodable = errs.Reason(err), errs.IsUndecodable(err)
	p.InTablet = c.store.Layout.Tablets
	if errors.Is(err, errs.ErrIO) {
		p.Hint = problem.NextStep(errs.Advice(err))
	}
	c.reportDamagedFile(p)
}

// reportIfUnsupported returns true if err is about a format that this tool does not know. It
// reports each such file once. path is "" if err names the file.
func (c *checker) reportIfUnsupported(path string, err error) bool {
	p := scan.AsUnsupported(c.storeID(), path, err)
	if p != nil {
		c.reportUnsupported(p)
	}
	return p != nil
}

func (c *checker) reportUnsupported(p *problem.UnsupportedFormat) {
	if _, isReported := c.unsupported.LoadOrStore(p.Path, true); !isReported {
		c.add(p)
	}
}

// reportDamagedFile reports a damaged file, unless it is already reported.
func (c *checker) reportDamagedFile(p *problem.DamagedFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.damagedFiles[p.Path] == nil {
		c.damagedFiles[p.Path] = p
		c.addLocked(p)
	}
}
