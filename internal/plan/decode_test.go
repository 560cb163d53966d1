package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

var decoders = []func([]byte) (*Plan, error){DecodePlan, DecodeOutline}

// sample returns a plan with all lists. Store 1 is idle. The stores 2 and 3 have n regions each,
// those with even and odd ids. PD must remove a peer of region 3.
func sample(n int) *Plan {
	p := &Plan{PlanID: "recover-1", ClusterID: 7, FailedStores: []uint64{4, 5},
		Tool:   `"hash":"" <b> & "regions":[`,
		Stores: []StorePlan{{StoreID: 1}, {StoreID: 2}, {StoreID: 3}},
		Txns:   []txn.TxnVerdict{{}}, Losses: &Losses{CompleteTables: 1},
		Questions: []report.Request{{ID: "a"}}, Optional: []report.Request{{ID: "b"}},
		Problems:    []problem.Record{{Name: "a"}, {Name: "a", What: "again"}, {Name: "b"}},
		LossSummary: new(loss.Summary),
		AfterRepair: &restart.AfterRepair{RemovePeers: []restart.DestroyedPeer{{Region: 3}}}}
	for id := uint64(2); id < uint64(2*n+2); id++ {
		s := &p.Stores[1+id%2]
		s.Actions = append(s.Actions, Action{Kind: ActionRewrite, RegionID: id, Reason: "]},"})
		p.Regions = append(p.Regions, RegionPlan{ID: id, WinnerStore: s.StoreID})
	}
	p.Seal()
	return p
}

func encode(t testing.TB, p *Plan) []byte {
	b, err := p.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func jsonOf(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// The file has the fields of --json in the same order, and is read line by line.
func TestFileIsTheJSONOfThePlan(t *testing.T) {
	empty := &Plan{PlanID: "p", Stores: []StorePlan{}, Regions: []RegionPlan{}}
	empty.Seal()
	for _, p := range []*Plan{empty, sample(0), sample(1), sample(700)} {
		file, r := encode(t, p), new(lineReader)
		if got := strings.ReplaceAll(string(file), "\n", ""); got != jsonOf(p) {
			t.Errorf("the file has\n%.2000s\nand --json\n%.2000s", got, jsonOf(p))
		}
		if err := r.read(bytes.NewReader(file)); err != nil || jsonOf(&r.plan) != jsonOf(p) {
			t.Errorf("%d regions are read as %d: %v", len(p.Regions), len(r.plan.Regions), err)
		}
	}
	// sample must have each field after the header, or writeLines could forget a new one.
	p := reflect.ValueOf(*sample(1))
	hash, _ := p.Type().FieldByName("Hash")
	for i := hash.Index[0]; i < p.NumField(); i++ {
		f := p.Type().Field(i)
		if f.IsExported() && f.Tag.Get("json") != "-" && p.Field(i).IsZero() {
			t.Errorf("sample lacks %s", f.Name)
		}
	}
}

func TestReformattedPlan(t *testing.T) {
	p := sample(2)
	file := string(encode(t, p))
	indented, _ := json.MarshalIndent(p, "", "  ")
	packed, _ := p.Packed()
	for name, text := range map[string]string{
		"packed": string(packed), "one line": jsonOf(p),
		"jq":     strings.ReplaceAll(string(indented), `\u003c`, "<"),
		"CRLF":   strings.ReplaceAll(file, "\n", "\r\n"),
		"joined": strings.ReplaceAll(file, "},\n{", "},{"),
		"closed": strings.Replace(file, "}\n]", "}]", 1),
		"spaces": strings.ReplaceAll(file, "\n{", "\n  {"),
	} {
		if got, err := DecodePlan([]byte(text)); err != nil || jsonOf(got) != jsonOf(p) {
			t.Errorf("%s: %s, %v", name, jsonOf(got), err)
		}
		if got, err := DecodeOutline([]byte(text)); err != nil || len(got.Stores) != 3 {
			t.Errorf("%s: the outline is %s, %v", name, jsonOf(got), err)
		}
	}
}

// A plan that is cut short, reordered or edited is refused with its cause, also by a reader that
// passes over the lines in question.
func TestChangedPlanIsRefused(t *testing.T) {
	p := sample(3)
	file := string(encode(t, p))
	refuses := func(text, cause string) {
		t.Helper()
		for _, decode := range decoders {
			if _, err := decode([]byte(text)); err == nil || !strings.Contains(err.Error(), cause) {
				t.Fatalf("%v, want %q for\n%s", err, cause, text)
			}
		}
	}
	for end := len(FileStart); end < len(file)-1; end++ {
		lines := 1 + strings.Count(file[:end-1], "\n")
		refuses(file[:end], fmt.Sprintf("is cut short: it ends in line %d", lines))
	}
	const changed = "was changed after tikv-repair made it"
	lines := strings.SplitAfter(file, "\n")
	for i := 1; i < len(lines)-3; i++ {
		refuses(strings.Join(slices.Concat(lines[:i], lines[i+1:]), ""), "")
		refuses(strings.Join(slices.Concat(lines[:i+1], lines[i:]), ""), changed)
		swapped := slices.Clone(lines)
		swapped[i], swapped[i+1] = swapped[i+1], swapped[i]
		refuses(strings.Join(swapped, ""), changed)
	}
	refuses(strings.Replace(file, `"region_id":6`, `"region_id":8`, 1), "hash does not match")
	packed, _ := p.Packed()
	refuses(string(packed[:len(packed)-1]), "the compressed plan is damaged")
}

func TestOutline(t *testing.T) {
	p := sample(3)
	o, err := DecodeOutline(encode(t, p))
	if err != nil {
		t.Fatal(err)
	}
	if o.Hash != p.Hash || o.Busy() != 2 || len(o.Stores[1].Actions) != 1 ||
		len(o.Regions) != 1 || o.Regions[0].ID != 3 || !bytes.Equal(encode(t, o), encode(t, p)) {
		t.Errorf("the outline is %s", jsonOf(o))
	}
	for _, from := range []*Plan{p, o} {
		var ids []uint64
		for r, err := range from.AllRegions() {
			if err != nil || r.ID == 6 {
				break
			}
			ids = append(ids, r.ID)
		}
		if !slices.Equal(ids, []uint64{2, 3, 4, 5}) {
			t.Errorf("the regions before 6 are %d", ids)
		}
	}
}

// An outline gets the same part as a host, and keeps the bytes of the entire plan.
func TestOutlineWithPart(t *testing.T) {
	p := sample(5)
	for _, carriesRows := range []bool{false, true} {
		if carriesRows {
			p.Stores[2].Actions[4].Join = new(report.JoinRows)
		}
		p.Seal()
		o, err := DecodeOutline(encode(t, p))
		if err != nil || o.CarriesRows() != carriesRows {
			t.Fatalf("%s, %v", jsonOf(o), err)
		}
		got, err := o.WithPart(2)
		if err != nil || jsonOf(got.Part(2)) != jsonOf(p.Part(2)) ||
			!bytes.Equal(encode(t, got), encode(t, p)) {
			t.Errorf("%s, %v", jsonOf(got), err)
		}
		if isEntire := len(got.Regions) == 10; isEntire != carriesRows {
			t.Errorf("%d regions; the plan carries rows: %v", len(got.Regions), carriesRows)
		}
		if all, err := o.WithPart(AllStores); err != nil || jsonOf(all) != jsonOf(p) {
			t.Errorf("%s, %v", jsonOf(all), err)
		}
	}
}

// A field of a later release is refused when its line is decoded.
func TestUnknownFieldInAPart(t *testing.T) {
	p := sample(3)
	p.Hash, p.AfterRepair = "", nil // the outline then decodes no region
	file := bytes.ReplaceAll(encode(t, p), []byte(`"region_id":6,`), []byte(`"weather":"rain",`))
	hash := hashOf(bytes.Split(file, []byte("\n"))...)
	o, err := DecodeOutline(bytes.Replace(file, hashMember(""), hashMember(hash), 1))
	if err != nil {
		t.Fatal(err)
	}
	_, err = o.WithPart(2)
	if !errors.Is(err, errs.ErrPlanMismatch) || !strings.Contains(err.Error(), "weather") {
		t.Error(err)
	}
}

// An excerpt stands for the entire plan, and does not grow with the other stores.
func TestExcerpts(t *testing.T) {
	p := sample(50)
	p.Regions[1].Survivors, p.Regions[3].KeptStores = []Survivor{{StoreID: 2}}, []uint64{2}
	p.Seal()
	part, err := DecodePlan(encode(t, p.Part(2)))
	if err != nil {
		t.Fatal(err)
	}
	if part.Hash != p.Hash || part.Busy() != 2 || len(part.Regions) != 52 || len(part.Txns) != 1 ||
		!reflect.DeepEqual(part.Store(2), p.Store(2)) || len(part.Store(3).Actions) != 1 {
		t.Errorf("the part is %s", jsonOf(part))
	}
	header, err := DecodePlan(encode(t, p.Header()))
	if err != nil || header.Hash != p.Hash || header.Busy() != 2 || len(header.Problems) != 2 ||
		len(encode(t, header)) != len(encode(t, sample(1).Header())) {
		t.Errorf("the header is %s, %v", jsonOf(header), err)
	}
}

// Any file is refused or read, and the lines are read as encoding/json reads the document. The
// target makes the hash right, so that its inputs get past that.
func FuzzDecodePlan(f *testing.F) {
	p := sample(2)
	p.Hash = ""
	f.Add(encode(f, p))
	f.Add([]byte(FileStart + `"plan_id":"p","hash":"",` + "\n\"stores\":[\n{\"store_id\":1\n}\n]\n}"))
	f.Add(sealed1(`{"kind":"rewrite"}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		hash := hashOf(bytes.Split(file, []byte("\n"))...)
		file = bytes.Replace(file, hashMember(""), hashMember(hash), 1)
		got, err := DecodePlan(file)
		if o, err := DecodeOutline(file); err == nil {
			for range o.AllRegions() {
			}
		}
		want, docErr := decodeDocument(file)
		if err == nil && docErr == nil && got.Busy() != want.Busy() {
			t.Errorf("the lines give %s, the document %s", jsonOf(got), jsonOf(want))
		}
	})
}

// No byte of a sealed plan can change unnoticed.
func TestSeal(t *testing.T) {
	p := sample(2)
	plain := encode(t, p)
	if got, err := DecodePlan(plain); err != nil || !reflect.DeepEqual(got.Stores, p.Stores) {
		t.Error(err, got)
	}
	plain = bytes.TrimSpace(plain)
	for i := range plain {
		bad := bytes.Clone(plain)
		bad[i] ^= 0x01
		for _, decode := range decoders {
			if _, err := decode(bad); err == nil {
				t.Errorf("byte %d (%q) changed unnoticed", i, plain[i])
			}
		}
	}
	again := *p
	again.Seal()
	if again.Hash != p.Hash {
		t.Errorf("sealed again: %s after %s", again.Hash, p.Hash)
	}
}

// The plan of a release whose Plan has other fields, in another order, still matches its hash after
// it was loaded and written again.
func TestLoadedPlanKeepsItsBytes(t *testing.T) {
	body := `{"plan_id":"recover-1","format":2,"stores":[{"store_id":1}],`
	file := body + `"hash":"` + hashOf([]byte(body+`"hash":""}`)) + "\"}\n"
	p, err := DecodePlan([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := p.Encode(); err != nil || string(got) != file {
		t.Errorf("%s, %v, want %s", got, err, file)
	}
	p.Final = true
	p.Seal()
	changed, _ := p.Encode()
	if again, err := DecodePlan(changed); err != nil || !again.Final || again.Format != PlanFormat {
		t.Errorf("after a change: %+v, %v", again, err)
	}
}
