// Package receipt saves the versions that a rewind deletes in a file on the control host, so that
// people can book them again. Package price counts the same versions.
//
//	receipt.go  whether there is a file, and what the screens say of it
//	file.go     where the file may be, and how it is written
//	lines.go    its content
package receipt

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/price"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// None is the value of --deleted-rows that asks for no file.
const None = "none"

// MaxBytes is the size of keys and values up to which a rewind saves its rows unasked. The other
// limit is price.MaxListed.
const MaxBytes = 32 << 20

// Options say where a receipt may be. The zero value saves none, for a command without receipts.
type Options struct {
	FS base.FS
	// File is the value of --deleted-rows: an absolute path, None, or "" for the default.
	File string
	// Dirs are the directories for the default file, the preferred one first.
	Dirs []string
}

// IsDemanded tells whether the operator has named a file. No rewind may then run without it.
func (o Options) IsDemanded() bool { return o.File != "" && o.File != None }

// Receipt says where the deleted rows are, or why they are not saved.
type Receipt struct {
	// File is "" if NotSaved is set. Saved is false until the file is complete.
	File     string `json:"file,omitempty"`
	Saved    bool   `json:"saved"`
	NotSaved Reason `json:"not_saved,omitempty"`
	// Error explains Failed.
	Error string `json:"error,omitempty"`
}

// Reason says why there is no file.
type Reason string

// The reasons.
const (
	Declined  Reason = "declined"
	ByPlan    Reason = "plan-file"
	Encrypted Reason = "encrypted"
	TooLarge  Reason = "too-large"
	Failed    Reason = "failed"
	// Continued: an earlier run has begun the rewind without a file.
	Continued Reason = "continued"
)

// Failure returns the receipt of a file that could not be made.
func Failure(err error) *Receipt { return &Receipt{NotSaved: Failed, Error: err.Error()} }

// FindObstacle returns why a rewind gets no file; "" if it gets one. lines is the number of its
// versions without index entries.
func (o Options) FindObstacle(c *price.Count, lines int64, encrypted bool) Reason {
	switch {
	case o.FS == nil:
		return ByPlan
	case o.File == None:
		return Declined
	case o.IsDemanded():
		return ""
	case encrypted: // the file is not
		return Encrypted
	case c.Damage == nil && (c.Txns == nil || lines > price.MaxListed || c.RowBytes > MaxBytes):
		return TooLarge
	}
	return ""
}

// Why words NotSaved.
func (r *Receipt) Why() string {
	switch r.NotSaved {
	case Declined:
		return "the command has --deleted-rows none"
	case ByPlan:
		return "only recover and reset do that, without a plan file"
	case Encrypted:
		return "the stores are encrypted, and the file would not be"
	case TooLarge:
		return fmt.Sprintf("the rewind deletes more than %s records or %d MiB",
			text.Number(price.MaxListed), MaxBytes>>20)
	case Continued:
		return "the first run of this repair wrote no file"
	}
	return r.Error
}

// NeedsFlag tells whether --deleted-rows FILE would save rows that the operator may miss.
func (r *Receipt) NeedsFlag() bool {
	return r.NotSaved != "" && r.NotSaved != Declined && r.NotSaved != ByPlan
}
