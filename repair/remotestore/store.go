package remotestore

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"

	asked "github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// The calls of repair.Store. A plan travels as its file, whose hash the far end checks.
const (
	earlier     call[repair.EarlierRequest, *repair.Earlier]  = "store/earlier"
	planFile    remote.Stream[string]                         = "store/plan"
	fenced      call[none, bool]                              = "store/fenced"
	open        call[repair.OpenRequest, *repair.Opened]      = "store/open"
	closeStore  call[none, none]                              = "store/close"
	regions     call[none, []raftstate.Region]                = "store/regions"
	identify    call[repair.IdentifyRequest, *repair.Opened]  = "store/identify"
	restore     call[[]raftstate.Region, none]                = "store/restore-regions"
	salvage     call[repair.SalvageRequest, *repair.Opened]   = "store/salvage"
	fingerprint call[none, plan.Fingerprint]                  = "store/fingerprint"
	replicas    call[none, none]                              = "store/replicas"
	reportLines remote.Stream[report.Options]                 = "store/report"
	prepare     call[repair.PrepareRequest, *repair.Prepared] = "store/prepare"
	describe    call[none, guard.Description]                 = "store/describe"
	digests     call[plan.RowQuery, []plan.RowDigest]         = "store/digests"
	rows        items[plan.RowQuery, plan.Row]                = "store/rows"
	tables      items[none, plan.TableName]                   = "store/tables"
	survey      call[none, none]                              = "store/history"
	preview     call[repair.PreviewRequest, *repair.Prepared] = "store/preview"
	checkDisk   call[none, none]                              = "store/check-disk"
	measure     call[none, *repair.Result]                    = "store/measure"
	checkSpace  call[none, none]                              = "store/check-space"
	fence       call[repair.FenceRequest, none]               = "store/fence"
	commit      call[none, *repair.Result]                    = "store/commit"
	release     call[none, none]                              = "store/release"

	hasRegionMeta call[none, bool]                   = "pd/has-region-meta"
	setAside      call[repair.SetAsideRequest, none] = "pd/set-aside"
)

// Client makes the directories of one command. They share the file of its plan, so that the memory
// does not grow with their number.
type Client struct {
	mu   sync.Mutex
	hash string
	file []byte
}

// send returns the file of a sealed plan; nil for nil.
func (c *Client) send(p *plan.Plan) (io.Reader, error) {
	if p == nil {
		return nil, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hash != p.Hash {
		var file bytes.Buffer
		if err := writePlan(&file, p); err != nil {
			return nil, err
		}
		c.hash, c.file = p.Hash, file.Bytes()
	}
	return bytes.NewReader(c.file), nil
}

func writePlan(out io.Writer, p *plan.Plan) error {
	b, err := p.Encode()
	if err != nil {
		return err
	}
	return deflate(out, func(w *flate.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

// readPlan is the inverse of writePlan. It returns nil for an empty input.
func readPlan(in io.Reader) (*plan.Plan, error) {
	b, err := io.ReadAll(in)
	if err != nil || len(b) == 0 {
		return nil, err
	}
	if b, err = io.ReadAll(inflate(bytes.NewReader(b))); err != nil {
		return nil, err
	}
	return plan.DecodePlan(b)
}

// Store returns the store of a session.
func (c *Client) Store(s *remote.Session) repair.Store { return store{placeOf(s), c} }

type store struct {
	place
	client *Client
}

func (s store) Earlier(ctx context.Context, r repair.EarlierRequest) (*repair.Earlier, error) {
	return earlier.do(ctx, s.place, r, nil)
}

func (s store) Plan(ctx context.Context, id string) (*plan.Plan, error) {
	file, err := planFile.Open(ctx, s.Session, id, nil)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return readPlan(file)
}

func (s store) Fenced(ctx context.Context) (bool, error) {
	return fenced.do(ctx, s.place, none{}, nil)
}

func (s store) Open(ctx context.Context, r repair.OpenRequest) (*repair.Opened, error) {
	o, err := open.do(ctx, s.place, r, nil)
	if err == nil {
		s.texts(o.Warnings)
		s.texts(o.Notes)
		s.texts(o.DroppedTails)
	}
	return o, err
}

// Close has no error to report: a far end that loses its link closes the store itself.
func (s store) Close() { _, _ = closeStore.do(context.Background(), s.place, none{}, nil) }

func (s store) Regions(ctx context.Context) ([]raftstate.Region, error) {
	return regions.do(ctx, s.place, none{}, nil)
}

func (s store) Identify(ctx context.Context, r repair.IdentifyRequest) (*repair.Opened, error) {
	return identify.do(ctx, s.place, r, nil)
}

func (s store) RestoreRegions(ctx context.Context, known []raftstate.Region) error {
	return failure(restore.do(ctx, s.place, known, nil))
}

func (s store) Salvage(ctx context.Context, r repair.SalvageRequest) (*repair.Opened, error) {
	return salvage.do(ctx, s.place, r, nil)
}

func (s store) Fingerprint(ctx context.Context) (plan.Fingerprint, error) {
	return fingerprint.do(ctx, s.place, none{}, nil)
}

func (s store) Replicas(ctx context.Context, _ *asked.Local) (asked.Store, error) {
	return asked.Remote(s.Session), failure(replicas.do(ctx, s.place, none{}, nil))
}

// Report names the host in the first line: the planner takes the directory of a store from it.
func (s store) Report(ctx context.Context, o report.Options, out io.Writer) error {
	in, err := reportLines.Open(ctx, s.Session, o, nil)
	if err != nil {
		return err
	}
	defer in.Close()
	lines := bufio.NewReader(inflate(in))
	line, err := lines.ReadBytes('\n')
	if err != nil {
		return err
	}
	var head plan.StoreReport
	if err := json.Unmarshal(line, &head); err != nil {
		return err
	}
	head.DataDir = s.Dir()
	s.problems(head.Problems)
	if line, err = plan.MarshalLine(&head); err == nil {
		_, err = io.Copy(out, io.MultiReader(bytes.NewReader(line), lines))
	}
	return err
}

func (s store) Prepare(ctx context.Context, r repair.PrepareRequest) (*repair.Prepared, error) {
	file, err := s.client.send(r.Plan)
	if err != nil {
		return nil, err
	}
	r.Plan = nil
	return s.prepared(prepare.do(ctx, s.place, r, file))
}

func (s store) Describe(ctx context.Context) (guard.Description, error) {
	d, err := describe.do(ctx, s.place, none{}, nil)
	d.Dir = s.Dir()
	return d, err
}

func (s store) Digests(ctx context.Context, q plan.RowQuery) ([]plan.RowDigest, error) {
	return digests.do(ctx, s.place, q, nil)
}

func (s store) Rows(ctx context.Context, q plan.RowQuery, fn func(plan.Row) error) error {
	for row, err := range rows.all(ctx, s.place, q) {
		if err == nil {
			err = fn(row)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s store) Tables(ctx context.Context, fn func(plan.TableName)) error {
	for table, err := range tables.all(ctx, s.place, none{}) {
		if err != nil {
			return err
		}
		fn(table)
	}
	return nil
}

func (s store) History(ctx context.Context, _ *asked.Local) (asked.Store, error) {
	return asked.Remote(s.Session), failure(survey.do(ctx, s.place, none{}, nil))
}

func (s store) Preview(ctx context.Context, r repair.PreviewRequest) (*repair.Prepared, error) {
	return s.prepared(preview.do(ctx, s.place, r, nil))
}

func (s store) CheckDisk(ctx context.Context) error {
	return failure(checkDisk.do(ctx, s.place, none{}, nil))
}

func (s store) Measure(ctx context.Context) (*repair.Result, error) {
	return s.result(measure.do(ctx, s.place, none{}, nil))
}

func (s store) CheckSpace(ctx context.Context) error {
	return failure(checkSpace.do(ctx, s.place, none{}, nil))
}

func (s store) Fence(ctx context.Context, r repair.FenceRequest) error {
	file, err := s.client.send(r.Plan)
	if err != nil {
		return err
	}
	r.Plan = nil
	return failure(fence.do(ctx, s.place, r, file))
}

func (s store) Commit(ctx context.Context) (*repair.Result, error) {
	return s.result(commit.do(ctx, s.place, none{}, nil))
}

func (s store) Release(ctx context.Context) error {
	return failure(release.do(ctx, s.place, none{}, nil))
}

// PD returns the directory of the PD member of a session.
func (c *Client) PD(s *remote.Session) repair.PD { return pd{placeOf(s)} }

type pd struct{ place }

func (p pd) HasRegionMeta(ctx context.Context) (bool, error) {
	return hasRegionMeta.do(ctx, p.place, none{}, nil)
}

func (p pd) SetAside(ctx context.Context, r repair.SetAsideRequest) error {
	return failure(setAside.do(ctx, p.place, r, nil))
}
