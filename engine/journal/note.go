package journal

import (
	"encoding/json"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// stopFile holds the error with which the last run of an edit stopped.
const stopFile = "stopped.json"

type stopNote struct {
	State State  `json:"state"`
	Error string `json:"error"`
}

// Note records why a run stopped. It ignores its own errors, because nothing depends on the note
// and the error of the run matters more.
func (t *Tx) Note(why error) {
	// If the file system has refused to go on, as after an interrupt, record the cause of that.
	// Unwind then lets it write the note.
	if cause := progress.Refused(t.fs); cause != nil {
		why = cause
	}
	progress.Unwind(t.fs)
	b, err := json.Marshal(stopNote{t.J.State, why.Error()})
	if err == nil {
		_ = fsys.WriteFileSync(t.fs, t.fs.PathJoin(t.journalDir, stopFile), append(b, '\n'),
			private)
	}
}

// Stopped returns the error that Note recorded last, or "" if there is none that can be read.
func (t *Tx) Stopped() string {
	var n stopNote
	if err := readJSON(t.fs, t.fs.PathJoin(t.journalDir, stopFile), fsys.MediumFile,
		&n); err != nil {
		return ""
	}
	return n.Error
}

// Ended returns the time at which the result was written, in RFC 3339, or "" without a result.
func (t *Tx) Ended() string {
	if t.J.Ended != "" {
		return t.J.Ended
	}
	st, err := t.fs.Stat(t.fs.PathJoin(t.journalDir, "result.json"))
	if err != nil {
		return ""
	}
	return st.ModTime().UTC().Format(time.RFC3339)
}
