package plan

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file writes and reads the plan file, and has small queries on a plan. The file ends with a
// hash of its own content, so DecodePlan notices every edit.

// Fault adds a planner fault to the plan, so that apply refuses the plan.
func (p *Plan) Fault(f *problem.PlanFault) {
	p.Problems = append(problem.Describe([]problem.Problem{f}), p.Problems...)
	p.Seal()
}

// Seal computes Hash. Call it after each change of the plan.
func (p *Plan) Seal() {
	p.Hash, p.source = p.computeHash(), nil
}

// computeHash returns the hash of the JSON that this version makes of the fields.
func (p *Plan) computeHash() string {
	unsealed := *p
	unsealed.Hash = ""
	h := sha256.New()
	if err := unsealed.marshal(h); err != nil {
		panic(err) // every field is plain data
	}
	return hex.EncodeToString(h.Sum(nil))
}

func hashOf(pieces ...[]byte) string {
	h := sha256.New()
	for _, b := range pieces {
		h.Write(b)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Encode returns the content of the plan file: one line of JSON. A loaded plan keeps its bytes
// until Seal, because results and backups refer to it by its hash.
func (p *Plan) Encode() ([]byte, error) {
	var b bytes.Buffer
	err := p.Write(&b)
	return b.Bytes(), err
}

// Write writes the result of Encode, in many small pieces.
func (p *Plan) Write(w io.Writer) error {
	if err := p.WriteValue(w); err != nil {
		return err
	}
	return writeAll(w, []byte("\n"))
}

// WriteValue is Write without the newline, for a plan inside of other JSON.
func (p *Plan) WriteValue(w io.Writer) error {
	if p.source != nil {
		return writeAll(w, p.source)
	}
	return p.marshal(w)
}

// NewerError is the error for a plan that this version does not understand completely.
type NewerError struct {
	Tool   string // the version that made the plan
	Reason string
}

func (e *NewerError) Error() string { return e.Reason }

// DecodePlan parses a plan file of any format up to PlanFormat. It returns an error if the file was
// changed after tikv-repair wrote it, or if it has a field that this version does not know.
func DecodePlan(b []byte) (*Plan, error) {
	var head struct {
		Format int    `json:"format"`
		PlanID string `json:"plan_id"`
		Tool   string `json:"tool"`
		Hash   string `json:"hash"`

		ClusterID json.Number `json:"cluster_id"`
	}
	b = bytes.TrimSpace(b)
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, fmt.Errorf("not a plan: %w", err)
	}
	if head.Format < 1 || head.PlanID == "" {
		return nil, errors.New("not a plan: it has no format or no plan id")
	}
	// The id names a directory in each store, and the plan may come from another host.
	if strings.Contains(head.PlanID, "/") || strings.HasPrefix(head.PlanID, ".") {
		return nil, fmt.Errorf("not a plan: its id %q is a path", head.PlanID)
	}
	if head.Format > PlanFormat {
		return nil, &NewerError{Tool: head.Tool, Reason: fmt.Sprintf(
			"plan %s has format %d, and this version reads formats up to %d", head.PlanID,
			head.Format, PlanFormat)}
	}
	if !matchesHash(b, head.Hash) {
		b = undoFormatting(b)
	}
	if !matchesHash(b, head.Hash) {
		if mayBeRounded(head.ClusterID) {
			return nil, fmt.Errorf("plan %s was changed after tikv-repair made it: its "+
				"cluster_id %s looks rounded, as by jq before 1.7; "+
				"pass the file that plan has written",
				head.PlanID, head.ClusterID)
		}
		return nil, fmt.Errorf("plan %s was changed after tikv-repair made it (its hash does not "+
			"match): run plan again instead of editing the file", head.PlanID)
	}
	p, err := upgrade(b, head.Format)
	if err != nil {
		return nil, &NewerError{Tool: head.Tool, Reason: fmt.Sprintf("plan %s: %v", head.PlanID,
			err)}
	}
	// Another release may have other fields, or another order. The bytes of all other plans can be
	// made again, and would double the memory of a large one.
	if p.computeHash() != p.Hash {
		p.source = bytes.Clone(b)
	}
	return p, nil
}

// matchesHash tells whether hash is the last field of the plan file b, and is the hash of b with
// that field empty.
func matchesHash(b []byte, hash string) bool {
	body, ok := bytes.CutSuffix(b, []byte(`"hash":"`+hash+`"}`))
	return ok && hashOf(body, []byte(`"hash":""}`)) == hash
}

// undoFormatting takes back the changes of an editor or of jq: it removes spaces, and escapes <, >
// and & again. b must be valid JSON.
func undoFormatting(b []byte) []byte {
	var plain, escaped bytes.Buffer
	_ = json.Compact(&plain, b)
	json.HTMLEscape(&escaped, plain.Bytes())
	return escaped.Bytes()
}

// mayBeRounded tells whether a number is too large for a float64, and is printed as one would be.
func mayBeRounded(n json.Number) bool {
	f, err := n.Float64()
	if err != nil {
		return false
	}
	const maxExact = 1 << 53
	looksLikeFloat := strings.ContainsAny(string(n), "eE") ||
		strconv.FormatFloat(f, 'f', -1, 64) == string(n)
	return f > maxExact && looksLikeFloat
}

// Store returns the part of the plan for one store; nil if the store is not in the plan.
func (p *Plan) Store(id uint64) *StorePlan {
	for i := range p.Stores {
		if p.Stores[i].StoreID == id {
			return &p.Stores[i]
		}
	}
	return nil
}

// AllQuestions returns the questions that collect --answer answers.
func (p *Plan) AllQuestions() []report.Request { return slices.Concat(p.Questions, p.Optional) }

// Heals tells whether the plan takes damage out of the files of a store.
func (p *Plan) Heals() bool {
	return slices.ContainsFunc(p.Stores, func(s StorePlan) bool { return s.Heal })
}

// Idle tells whether the plan changes nothing on a store.
func (s StorePlan) Idle() bool {
	return len(s.Actions) == 0 && !s.Rewind && !s.Salvage && !s.Heal
}

// Busy counts the stores that the plan changes.
func (p *Plan) Busy() int {
	n := 0
	for _, s := range p.Stores {
		if !s.Idle() {
			n++
		}
	}
	return n
}

// KnowsSafePoint tells whether SafePoint is known. It is 0 if GC never ran.
func (p *Plan) KnowsSafePoint() bool { return p.SafePoint != 0 || p.GCNeverRan }

// Blocking returns the problems that keep apply from executing the plan.
func (p *Plan) Blocking() (out []problem.Record) {
	for _, f := range p.Problems {
		unacceptedError := f.Severity == problem.Error && !slices.Contains(p.Forced, f.Name)
		if f.Severity == problem.Fatal || unacceptedError {
			out = append(out, f)
		}
	}
	return out
}

// HasOldPD tells whether a plan was made with a directory of PD that is behind a store.
func (p *Plan) HasOldPD() bool {
	return slices.ContainsFunc(p.Problems,
		func(j problem.Record) bool { return j.Name == new(problem.PDBehindStore).Name() })
}

// MayBeCollected tells whether the GC safe point may be above the T of a plan.
func (p *Plan) MayBeCollected() bool {
	return p.SafePoint > p.ToTS || !p.KnowsSafePoint() || p.HasOldPD()
}

// Verdict returns what a plan says about transactions, with the rows that the guard has found
// since. It is nil for a plan of an older version.
func (p *Plan) Verdict() *report.Consistency { return cmp.Or(p.GuardedConsistency, p.Consistency) }

// UnpackChanged is Input.Unpack for the regions that the plan changes, and for those whose keys it
// gives to other regions.
func (p *Plan) UnpackChanged(in report.Input) report.Input {
	var ids []uint64
	for i := range p.Regions {
		ids = append(ids, p.Regions[i].ID)
	}
	for _, s := range p.Stores {
		for i := range s.Actions {
			a := &s.Actions[i]
			ids = append(ids, a.RegionID)
			if a.Kind != ActionTombstone {
				ids = append(ids,
					in.Packed.In(keyrange.Span{Start: a.New.Region.StartKey,
						End: a.New.Region.EndKey})...)
			}
		}
	}
	return in.Unpack(ids)
}
