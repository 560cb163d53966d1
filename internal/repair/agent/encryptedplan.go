package agent

import (
	"cmp"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// A plan can carry rows and log entries from one store to another. plan.json of an encrypted store
// then has the plan twice:
//
//	"cluster_plan":    without those rows, for the commands that need no master key
//	"encrypted_plan":  entire, and encrypted with a data key of the store
//
// Only a command that applies the plan needs the second one. Its hash shows any damage.

// encryptedPlan is that second part of plan.json.
type encryptedPlan struct {
	Plan *struct {
		Envelope crypt.Envelope `json:"key"`
		Text     []byte         `json:"text"`
	} `json:"encrypted_plan"`
}

// protectRows returns the plan that plan.json may have as plaintext. If that is not the entire
// plan, writeRest writes the further member of plan.json, after a comma.
func (sc *storeChange) protectRows() (open *plan.Plan, writeRest func(io.Writer) error, _ error) {
	writeNothing := func(io.Writer) error { return nil }
	if !sc.Store.Layout.Encrypted {
		return sc.plan, writeNothing, nil
	}
	if open = sc.plan.WithoutRows(); open == nil {
		return sc.plan, writeNothing, nil
	}
	envelope, err := crypt.NewEnvelope(sc.Store.FS, sc.dir())
	if err != nil {
		return nil, nil, err
	}
	stream, err := envelope.Stream(sc.Store.FS, sc.dir())
	return open, func(w io.Writer) error {
		key, _ := json.Marshal(envelope) // it is plain data
		_, headErr := fmt.Fprintf(w, `,"encrypted_plan":{"key":%s,"text":"`, key)
		text := base64.NewEncoder(base64.StdEncoding, w)
		textErr := cmp.Or(sc.plan.WriteValue(cipher.StreamWriter{S: stream, W: text}), text.Close())
		_, endErr := io.WriteString(w, `"}`)
		return cmp.Or(headErr, textErr, endErr)
	}, err
}

// withRows returns the entire plan for a plan that was read from the directory dir. read decodes
// the same file again.
func withRows(fs fsys.FS, dir string, p *plan.Plan, read func(any) error) (*plan.Plan, error) {
	if p.RowsIn == "" {
		return p, nil
	}
	var e encryptedPlan
	if err := read(&e); err != nil {
		return nil, err
	}
	refuse := func(err error) error {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "decrypt plan " + p.PlanID, Path: dir,
			Err: err, Advice: hint.Words("pass the unchanged plan.json of a store, at its place " +
				"in that store; or undo the repair")}
	}
	if e.Plan == nil {
		return nil, refuse(errors.New("the file is missing the encrypted rows"))
	}
	stream, err := e.Plan.Envelope.Stream(fs, dir)
	if err != nil {
		return nil, err
	}
	stream.XORKeyStream(e.Plan.Text, e.Plan.Text)
	entire, err := plan.DecodePlan(e.Plan.Text)
	if err != nil || entire.Hash != p.RowsIn { // err could quote the plaintext
		return nil, refuse(errors.New("the encrypted rows are damaged, or of another store"))
	}
	return entire, nil
}

// entirePlanOf is PlanOf with the rows. For an encrypted store, it needs the master key.
func entirePlanOf(fs fsys.FS, tx *journal.Tx) (*plan.Plan, error) {
	p, err := PlanOf(tx)
	if err != nil {
		return nil, err
	}
	return withRows(fs, tx.Backup(), p, tx.Plan)
}
