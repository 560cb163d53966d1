package raftlog

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Mode is raft-engine's setting recovery-mode: what an engine does at its start with bytes that do
// not decode (tikv/raft-engine 0.4.2 src/config.rs RecoveryMode, src/file_pipe_log/pipe_builder.rs
// recover_queue_imp).
//
//	                                         absolute   tail (default)         any
//	last file, header or batch               refuses    cut at the good end    cut at the good end
//	file that others follow, header          refuses    refuses                emptied, skipped
//	file that others follow, batch           refuses    refuses                cut: its later batches are lost, newer files count
//
// The entries block of a file's final batch counts as part of it. "Bytes that do not decode" takes
// in the preallocated or recycled space after the last batch, so that absolute-consistency refuses
// nearly every TiKV that did not close its engine.
type Mode string

// The modes, by the names that TiKV's configuration has for them.
const (
	TolerateTail Mode = "tolerate-tail-corruption"
	Absolute     Mode = "absolute-consistency"
	TolerateAny  Mode = "tolerate-any-corruption"
	// Salvage is no mode of TiKV. It reads what TolerateAny reads. A log with a hole, where TiKV
	// panics, then begins after the hole. A directory without files is an empty store.
	Salvage Mode = "salvage"
)

// ModeSetting is the key of the configuration that Mode is the value of.
const ModeSetting = "raft-engine.recovery-mode"

// ParseMode reads the value of the setting; "" is the default. TiKV itself writes the default under
// another name.
func ParseMode(s string) (Mode, error) {
	switch m := Mode(s); m {
	case TolerateTail, Absolute, TolerateAny:
		return m, nil
	case "", "tolerate-corrupted-tail-records":
		return TolerateTail, nil
	}
	return "", fmt.Errorf("%q is not a recovery mode of raft-engine", s)
}

// checkTolerated decides whether the engine accepts the file lf, whose bytes at off do not decode.
// It returns nil to continue without these bytes, or the error with which the engine refuses to
// open. last is true if no newer file of the queue follows.
func (m Mode) checkTolerated(lf *logFile, last bool, off int64, cause error) error {
	if m == TolerateAny || m == Salvage {
		return nil
	}
	if m == TolerateTail && last {
		return nil
	}
	if m != Absolute {
		return errs.Corruptf(lf.path, off, "%v; newer files follow this one, so TiKV does not "+
			"open this raft-engine either", cause)
	}
	err := errs.Corruptf(lf.path, off,
		"%v; TiKV does not open this raft-engine either, because %s is %q", cause, ModeSetting, m)
	if last {
		err.Advice = hint.Say("a TiKV that was killed, or stopped by SIGTERM, leaves such an "+
			"end of its last file behind; to read and start without it, "+
			"set %s to %q in TiKV's configuration and in last_tikv.toml", ModeSetting, TolerateTail)
	}
	return err
}

// SkippedWhat describes the skipped bytes of a file with Skipped, as a part of a sentence.
func (f *FileReport) SkippedWhat() string {
	return fmt.Sprintf("%d bytes from offset %d on do not decode (%s), and newer files follow: "+
		"TiKV does not start on them, unless %s is %q",
		f.Size-f.Valid, f.Valid, f.Stop, ModeSetting, TolerateAny)
}
