package check

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Portable carries a CheckResult from a far end to the control host, as JSON. The JSON of Result
// alone is made for --json, and omits fields that the control host needs to compare the stores. The
// other fields here are copies of these, under the same names.
type Portable struct {
	Result      *CheckResult
	Problems    []problem.Portable
	Tablets     bool
	Regions     map[uint64]raftstate.RegionLocalState
	RegionsRead bool
	Survivors   []uint64
	Splitting   []raftstate.Region
	Address     string
	Ahead       []raftstate.Region
	LastIndexes map[uint64]uint64
	Labels      map[string]string
}

// Pack returns the result as plain data.
func (r *CheckResult) Pack() Portable {
	p := Portable{Result: r, Problems: problem.Pack(r.Problems), Tablets: r.Tablets,
		Regions: map[uint64]raftstate.RegionLocalState{}, RegionsRead: r.regionsRead,
		Survivors: r.survivors, Splitting: r.splitting, Address: r.Address, Ahead: r.ahead,
		LastIndexes: r.lastIndexes, Labels: r.labels}
	for _, region := range r.regions {
		p.Regions[region.ID] = region.State
	}
	return p
}

// Unpack restores the CheckResult on the control host. locate turns a path of the far end into its
// name here, such as /data/tikv into host1:/data/tikv. Unpack also changes the paths in the
// problems. p.Result must not be nil.
func (p Portable) Unpack(locate func(path string) string) *CheckResult {
	r := *p.Result
	r.Dir, r.Tablets, r.Address = locate(r.Dir), p.Tablets, p.Address
	r.Problems, r.regions = []problem.Problem{}, nil
	r.regionsRead, r.survivors, r.splitting = p.RegionsRead, p.Survivors, p.Splitting
	r.ahead, r.lastIndexes, r.labels = p.Ahead, p.LastIndexes, p.Labels
	for _, x := range p.Problems {
		x.Record = x.MapDirs(locate)
		x.Where = strings.Replace(x.Where, p.Result.Dir, r.Dir, 1)
		x.Details = bytes.ReplaceAll(x.Details, jsonPathPrefix(p.Result.Dir), jsonPathPrefix(r.Dir))
		r.Problems = append(r.Problems, x.Unpack())
	}
	for _, id := range slices.Sorted(maps.Keys(p.Regions)) {
		r.regions = append(r.regions, scan.Region{ID: id, State: p.Regions[id]})
	}
	return &r
}

// jsonPathPrefix returns how the JSON of a path begins, if it is dir or below dir.
func jsonPathPrefix(dir string) []byte {
	b, _ := json.Marshal(dir) // a string cannot fail
	return b[:len(b)-1]       // without the closing quote
}
