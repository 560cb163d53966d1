package agent

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// A plan can carry rows and log entries from one store to another. plan.json of an encrypted store
// then has the plan twice:
//
//	"packed_plan":     without those rows, for the commands that need no master key
//	"encrypted_plan":  entire, and encrypted with a data key of the store
//
// Only a command that applies the plan needs the second one. Its hash shows any damage.

// encryptedPlan is that second plan. Its Text may be packed.
type encryptedPlan struct {
	Envelope crypt.Envelope `json:"key"`
	Text     []byte         `json:"text"`
}

// protectRows replaces the rows in f by encrypted ones, if the store is encrypted.
func (sc *storeChange) protectRows(f *undoPlanFile) error {
	if !sc.Store.Layout.Encrypted || sc.packed.WithoutRows == nil {
		return nil
	}
	envelope, err := crypt.NewEnvelope(sc.Store.FS, sc.dir())
	if err != nil {
		return err
	}
	stream, err := envelope.Stream(sc.Store.FS, sc.dir())
	if err != nil {
		return err
	}
	f.Encrypted = &encryptedPlan{*envelope, make([]byte, len(f.Packed))}
	stream.XORKeyStream(f.Encrypted.Text, f.Packed)
	f.Packed = sc.packed.WithoutRows
	return nil
}

// withRows returns the outline of the plan with its rows. p was decoded from f, in the directory
// dir. For an encrypted store, it needs the master key.
func (f *undoPlanFile) withRows(fs fsys.FS, dir string, p *plan.Plan) (*plan.Plan, error) {
	if p.RowsIn == "" {
		return p, nil
	}
	refuse := func(err error) error {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "decrypt plan " + p.PlanID, Path: dir,
			Err: err, Advice: hint.Words("pass the unchanged plan.json of a store, at its place " +
				"in that store; or undo the repair")}
	}
	e := f.Encrypted
	if e == nil {
		return nil, refuse(errors.New("the file is missing the encrypted rows"))
	}
	stream, err := e.Envelope.Stream(fs, dir)
	if err != nil {
		return nil, err
	}
	stream.XORKeyStream(e.Text, e.Text)
	entire, err := plan.DecodeOutline(e.Text)
	if err != nil || entire.Hash != p.RowsIn { // err could quote the plaintext
		return nil, refuse(errors.New("the encrypted rows are damaged, or of another store"))
	}
	return entire, nil
}
