package losscheck

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The loss check looks for rows that a repair would delete, and that no other replica has. These
// are its questions to a store. Describe answers with the state before the repair. Digests and Rows
// read the view, which has the planned changes.
//
// Check asks Describe and Rows at most twice, Digests at most three times, and Tables at most once,
// whatever the number of regions and rows. Questions to different stores overlap; those to one
// store do not.
var (
	// Describe returns the live replicas of a store. An opened store ignores the argument, and
	// returns all. An answer from a report file may omit packed regions. It must have the regions
	// that Affected lists for the encoded keys in the argument.
	Describe = rpc.New("losscheck/describe", Local.describe).Checked(hasRegions)
	// Digests returns the digests of all ranges, in the order of the query.
	Digests = rpc.New("losscheck/digests", Local.Digests)
	// Rows writes the rows of all ranges as lines of JSON, in the order of the query.
	Rows = rpc.NewStream("losscheck/rows", Local.writeRows)
	// Tables returns the tables in the schema that the store has.
	Tables = rpc.New("losscheck/tables", Local.tables)
)

// hasRegions validates an answer to Describe: each replica must have a descriptor.
func hasRegions(_ []raftstate.Key, d Description) bool {
	return !slices.ContainsFunc(d.Replicas, func(r Replica) bool { return r.Region == nil })
}

const progressTitle = "comparing the rows of deleted replicas"

func (l Local) wrapError(err error) error {
	if l.Failed == nil {
		return err
	}
	return l.Failed(err)
}

func (l Local) describe(ctx context.Context, _ []raftstate.Key) (Description, error) {
	d, err := l.Describe(ctx)
	return d, l.wrapError(err)
}

func (l Local) tables(ctx context.Context, _ rpc.Empty) (Schema, error) {
	schema, err := l.Schema(ctx)
	return schema, l.wrapError(err)
}

// Description is a store before the repair.
type Description struct {
	StoreID  uint64         `json:"store_id"`
	Dir      string         `json:"dir"`
	Raw      report.RawForm `json:"raw_form,omitempty"`
	Replicas []Replica      `json:"replicas"`         // the live ones
	Merged   []uint64       `json:"merged,omitempty"` // regions whose tombstones show a merge
	// Partial: the description is from a report, and Replicas may lack packed regions. To get the
	// region of a key, ask Describe again with that key.
	Partial bool `json:",omitempty"`
}

// Schema is the answer to Tables.
type Schema struct {
	Tables []report.TableName
	// Partial means that damage may hide some tables. A missing table then proves no drop.
	Partial bool
	// Split is set if Tables come from a part of a schema in several regions.
	Split *report.SplitSchema `json:",omitempty"`
}

// Replica is a live replica.
type Replica struct {
	Region   *raftstate.Region `json:"region"`
	Applied  uint64            `json:"applied"`
	Commit   uint64            `json:"commit"`
	Last     uint64            `json:"last"`
	Applying bool              `json:"applying_snapshot,omitempty"`
	Term     uint64            `json:"term,omitempty"` // 0 in an answer from a report
	// Stuck: TiKV cannot run the replica. Its own repair may delete it, so it keeps no row safe.
	Stuck bool `json:"stuck,omitempty"`
}

// Locate implements rpc.Located.
func (d *Description) Locate(h rpc.Host) { d.Dir = h.String() }

// DescribeReport answers Describe from the report s, without opening the store. live are the
// replicas to list, and in has the reports of all stores.
func DescribeReport(s *report.StoreReport, live []*report.PeerReport,
	in *report.Input) Description {
	d := Description{StoreID: s.StoreID, Dir: s.DataDir, Replicas: make([]Replica, len(live)),
		Partial: in.Packed.Len() > 0}
	if s.APIVersion == raftstate.APIV2.String() {
		d.Raw = report.RawVersioned
	} else if s.RawBeside {
		d.Raw = report.RawStray
	} else if s.RawData {
		d.Raw = report.RawPairs
	}
	for i, p := range live {
		d.Replicas[i] = Replica{Region: p.Region, Applied: p.Applied, Commit: p.Commit,
			Last: p.Last, Applying: p.State == raftstate.Applying}
	}
	for _, t := range in.Tombs {
		if t.StoreID == d.StoreID && t.Merged {
			d.Merged = append(d.Merged, t.RegionID)
		}
	}
	return d
}

// Affected returns a copy of the reports, with all regions unpacked that Describe must return:
//   - those that p changes, or whose keys it gives to other regions;
//   - those with an old replica on a returned store, which TiKV deletes by itself (leftToTiKV);
//   - those with the definitions of tables;
//   - those that contain one of keys.
func Affected(in *report.Input, p *plan.Plan, keys []raftstate.Key) report.Input {
	ids := in.Packed.In(tableDefinitions())
	for _, actions := range leftToTiKV(p) {
		for _, a := range actions {
			ids = append(ids, a.RegionID)
		}
	}
	for _, k := range keys {
		ids = append(ids, in.Packed.In(keyrange.Span{Start: k, End: append(slices.Clip(k), 0)})...)
	}
	return p.UnpackChanged(in.Sorted()).Unpack(ids)
}
