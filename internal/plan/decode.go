package plan

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/jsonlines"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A plan file of format 3 is the JSON of a Plan, in the lines of package jsonlines:
//
//	{"format":3,"plan_id":"…", … ,"hash":"…",    the header: all fields up to Hash
//	"stores":[
//	{"store_id":4,"fingerprint":"…", … ,         the header of a store
//	"actions":[
//	{"kind":"rewrite","region_id":16, … },       a line for each action
//	…
//	]
//	},
//	…
//	],
//	"regions":[
//	{"region_id":16, … },                        a line for each region
//	…
//	],
//	…                                            transactions, questions, losses, problems
//	}
//
// The hash is the SHA-256 of that text without its newlines, and with "hash":"". So it shows each
// change, loss and move of a line, and a reader can check it without decoding the lines.
//
// Without these lines, a plan is read entirely, as one document. That is the case after jq or an
// editor has reformatted it, for the output of --json, and for the formats of upgrade.go.

// FileStart is the beginning of each plan file that this version writes.
const FileStart = `{"format":3,`

// NewerError is the error for a plan that this version does not understand completely.
type NewerError struct {
	Tool   string // the version that made the plan
	Reason string
}

func (e *NewerError) Error() string { return e.Reason }

// DecodePlan parses a plan file of any format up to PlanFormat. It returns an error if the file was
// changed after tikv-repair wrote it, or if it has a field that this version does not know. The
// plan keeps file, which must not change.
func DecodePlan(file []byte) (*Plan, error) { return decode(file, &lineReader{}) }

// DecodeOutline is DecodePlan for a caller that needs no list that grows with the cluster. Each
// store may have only its first action, which shows that it is not idle. Regions may have only
// those that AfterRepair.RemovePeers names, and Txns may be empty. WithPart and AllRegions read
// more.
func DecodeOutline(file []byte) (*Plan, error) {
	return decode(file, &lineReader{isOutline: true})
}

// AllStores makes WithPart return the entire plan. It is also the id of a store that has lost its
// own.
const AllStores = 0

// WithPart returns an outline that also has all that Part has for a store; the entire plan, if
// WithoutRows will need that. If p is no outline, it returns p.
func (p *Plan) WithPart(store uint64) (*Plan, error) {
	if !p.isOutline {
		return p, nil
	}
	needsAll := store == AllStores || p.HasRows || slices.ContainsFunc(p.AllQuestions(),
		report.AskRowsAfter.Is)
	withPart, err := decode(p.source, &lineReader{isOutline: !needsAll, partOf: store})
	if err != nil {
		return nil, p.refuseLine(err)
	}
	return withPart, nil
}

// refuseLine explains an error in a line that the outline p has passed over. Its hash is right, so
// another release has written that line.
func (p *Plan) refuseLine(err error) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "read plan " + p.PlanID, Err: err,
		Advice: hint.Words("use tikv-repair " + p.Tool + ", which made the plan")}
}

// AllRegions yields Regions, also those that an outline lacks.
func (p *Plan) AllRegions() iter.Seq2[*RegionPlan, error] {
	return func(yield func(*RegionPlan, error) bool) {
		if !p.isOutline {
			for i := 0; i < len(p.Regions) && yield(&p.Regions[i], nil); i++ {
			}
			return
		}
		r := &lineReader{isOutline: true, yield: yield}
		if err := withText(p.source, r.read); err != nil && err != errEnough {
			yield(nil, p.refuseLine(err))
		}
	}
}

func decode(file []byte, r *lineReader) (*Plan, error) {
	p := &r.plan
	if withText(file, r.read) != nil { // the slower way also finds the cause of a refusal
		var err error
		if p, err = decodeDocument(file); err != nil {
			return nil, err
		}
	}
	if p.PlanID == "" {
		return nil, errNoID
	}
	// The id names a directory in each store, and the plan may come from another host.
	if strings.Contains(p.PlanID, "/") || strings.HasPrefix(p.PlanID, ".") {
		return nil, fmt.Errorf("not a plan: its id %q is a path", p.PlanID)
	}
	p = new(*p) // frees the reader
	p.dropRetiredQuestions()
	p.source, p.Hash = file, cmp.Or(p.ExcerptOf, p.RowsIn, p.Hash)
	return p, nil
}

var (
	errNoID   = errors.New("not a plan: it has no format or no plan id")
	errLines  = errors.New("the lines are not those that tikv-repair has written")
	errEnough = errors.New("the caller wants no more regions")
)

// lineReader decodes the lines of a plan file.
type lineReader struct {
	isOutline bool
	// partOf is the store whose part an outline gets; 0: none.
	partOf uint64
	// yield, if set, gets the regions instead of plan. It returns false to end the reading.
	yield func(*RegionPlan, error) bool

	plan Plan
	// list is the name of the list whose items come next; "" if members do. These belong to store,
	// or else to plan.
	list  string
	store *StorePlan
	// keeps selects the regions of an outline; nil: it has none.
	keeps func(*RegionPlan) bool
	// decoder reads from pending.
	decoder *json.Decoder
	pending bytes.Buffer
}

func (r *lineReader) read(text io.Reader) error {
	in := bufio.NewReader(text)
	if start, _ := in.Peek(len(FileStart)); string(start) != FileStart {
		return errLines
	}
	lines, h := bufio.NewScanner(in), sha256.New()
	lines.Buffer(nil, jsonlines.MaxSize)
	r.decoder = json.NewDecoder(&r.pending)
	r.decoder.DisallowUnknownFields()
	if !lines.Scan() || !bytes.HasSuffix(lines.Bytes(), []byte(",")) {
		return errLines
	}
	if err := r.decode(&r.plan, "", bytes.TrimSuffix(lines.Bytes(), []byte(",")), "}"); err != nil {
		return err
	}
	r.plan.isOutline = r.isOutline
	h.Write(bytes.Replace(lines.Bytes(), hashMember(r.plan.Hash), hashMember(""), 1))
	for lines.Scan() {
		h.Write(lines.Bytes())
		if err := r.readLine(bytes.TrimSuffix(lines.Bytes(), []byte(","))); err != nil {
			return err
		}
	}
	if lines.Err() != nil || r.store != nil || hex.EncodeToString(h.Sum(nil)) != r.plan.Hash {
		return errLines
	}
	return nil
}

// decode decodes the one JSON value that the three texts form.
func (r *lineReader) decode(into any, before string, text []byte, after string) error {
	r.pending.WriteString(before)
	r.pending.Write(text)
	r.pending.WriteString(after)
	end := r.decoder.InputOffset() + int64(r.pending.Len())
	if err := r.decoder.Decode(into); err != nil || r.decoder.InputOffset() == end {
		return err
	}
	return errLines
}

// selectRegions sets keeps, when the header and the stores are read.
func (r *lineReader) selectRegions() {
	if part := r.plan.Store(r.partOf); part != nil {
		r.keeps = part.concerns()
	} else if a := r.plan.AfterRepair; a != nil && len(a.RemovePeers) > 0 {
		removed := map[uint64]bool{}
		for _, peer := range a.RemovePeers {
			removed[peer.Region] = true
		}
		r.keeps = func(region *RegionPlan) bool { return removed[region.ID] }
	}
}

// readLine reads a line after the header, without its comma.
func (r *lineReader) readLine(line []byte) error {
	switch {
	case string(line) == "]":
		r.list = ""
	case r.list == "stores":
		r.plan.Stores = append(r.plan.Stores, StorePlan{})
		r.list, r.store = "", &r.plan.Stores[len(r.plan.Stores)-1]
		return r.decode(r.store, "", line, "}")
	case r.list != "":
		return r.readItem(line)
	case string(line) == "}":
		if r.store != nil {
			r.list, r.store = "stores", nil
		}
	case bytes.HasSuffix(line, []byte(`":[`)):
		r.list = strings.Trim(string(line), `":[`)
		if r.list == "regions" {
			r.selectRegions()
		}
	case r.store != nil:
		return r.decode(r.store, "{", line, "}")
	default:
		return r.decode(&r.plan, "{", line, "}")
	}
	return nil
}

func (r *lineReader) readItem(line []byte) error {
	switch p := &r.plan; {
	case !bytes.HasPrefix(line, []byte("{")) || !bytes.HasSuffix(line, []byte("}")):
		return errLines
	case r.list == "actions" && r.store != nil:
		if r.isOutline && len(r.store.Actions) > 0 && r.store.StoreID != r.partOf {
			return nil
		}
		return appendItem(r, &r.store.Actions, line)
	case r.list == "regions":
		return r.readRegion(line)
	case r.list == "transactions":
		if r.isOutline && r.partOf == 0 {
			return nil
		}
		return appendItem(r, &p.Txns, line)
	case r.list == "questions":
		return appendItem(r, &p.Questions, line)
	case r.list == "optional_questions":
		return appendItem(r, &p.Optional, line)
	case r.list == "problems":
		return appendItem(r, &p.Problems, line)
	}
	return errLines
}

func (r *lineReader) readRegion(line []byte) error {
	if r.yield != nil {
		region := new(RegionPlan)
		if err := r.decode(region, "", line, ""); err != nil || r.yield(region, nil) {
			return err
		}
		return errEnough
	}
	if r.isOutline && r.keeps == nil {
		return nil
	}
	all := &r.plan.Regions
	err := appendItem(r, all, line)
	if last := len(*all) - 1; r.isOutline && !r.keeps(&(*all)[last]) {
		*all = slices.Delete(*all, last, last+1)
	}
	return err
}

func appendItem[T any](r *lineReader, list *[]T, line []byte) error {
	*list = append(*list, *new(T))
	return r.decode(&(*list)[len(*list)-1], "", line, "")
}

// decodeDocument decodes a plan file as one JSON document, or says why it is refused.
func decodeDocument(b []byte) (*Plan, error) {
	if isPacked(b) {
		if err := withText(b, func(text io.Reader) (err error) {
			b, err = io.ReadAll(text)
			return err
		}); err != nil {
			return nil, fmt.Errorf("the compressed plan is damaged: %w", err)
		}
	}
	var head struct {
		Format int    `json:"format"`
		PlanID string `json:"plan_id"`
		Tool   string `json:"tool"`
		Hash   string `json:"hash"`

		ClusterID json.Number `json:"cluster_id"`
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, explainSyntax(b, err)
	}
	if head.Format < 1 || head.PlanID == "" {
		return nil, errNoID
	}
	if head.Format > PlanFormat {
		return nil, &NewerError{Tool: head.Tool, Reason: fmt.Sprintf(
			"plan %s has format %d, and this version reads formats up to %d", head.PlanID,
			head.Format, PlanFormat)}
	}
	if !matchesHash(bytes.TrimSpace(b), head.Hash) && !matchesHash(undoFormatting(b), head.Hash) {
		if mayBeRounded(head.ClusterID) {
			return nil, fmt.Errorf("plan %s was changed after tikv-repair made it: its "+
				"cluster_id %s looks rounded, as by jq before 1.7; "+
				"pass the file that plan has written",
				head.PlanID, head.ClusterID)
		}
		return nil, fmt.Errorf("plan %s was changed after tikv-repair made it (its hash does not "+
			"match): run plan again instead of editing, moving or deleting lines", head.PlanID)
	}
	p, err := upgrade(b, head.Format)
	if err != nil {
		return nil, &NewerError{Tool: head.Tool, Reason: fmt.Sprintf("plan %s: %v", head.PlanID,
			err)}
	}
	return p, nil
}

// explainSyntax returns the error for a file that encoding/json has refused with err.
func explainSyntax(b []byte, err error) error {
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok || !bytes.HasPrefix(b, []byte(FileStart)) {
		return fmt.Errorf("not a plan: %w", err)
	}
	lineAt := func(end int) int { return 1 + bytes.Count(b[:max(end-1, 0)], []byte("\n")) }
	_, cause := jsontext.NewDecoder(bytes.NewReader(b)).ReadValue()
	if errors.Is(cause, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the plan is cut short: it ends in line %d", lineAt(len(b)))
	}
	return fmt.Errorf("the plan was changed after tikv-repair made it: line %d: %v",
		lineAt(int(syntax.Offset)), err)
}

// matchesHash tells whether hash is that of the compact JSON b, with its own member empty.
func matchesHash(b []byte, hash string) bool {
	before, after, found := bytes.Cut(b, hashMember(hash))
	return found && hashOf(before, hashMember(""), after) == hash
}

func hashOf(pieces ...[]byte) string {
	h := sha256.New()
	for _, b := range pieces {
		h.Write(b)
	}
	return hex.EncodeToString(h.Sum(nil))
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
