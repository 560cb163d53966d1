package steps

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// The plan of a repair has the definitions of TiDB that PD must fit. If only PD was lost, there is
// no plan, and a stored plan may lack them. This file then reads them from the stores.

var readReport = rpc.NewOutput("steps/report", rpc.Writes(local.writeReport))

func (l local) writeReport(ctx context.Context, o collect.Options, w io.Writer) error {
	s, err := scan.Open(l.fs, l.dir, l.scan)
	if err != nil {
		return err
	}
	return errors.Join(collect.Collect(ctx, s, w, o), s.Close())
}

// hasDatabases tells whether a store has the list of TiDB's databases.
func hasDatabases(s *scan.Store) (bool, error) {
	rows, err := s.NewestRows(tidb.DatabaseRange())
	if err != nil {
		return false, errs.IgnoreUnreadable(err)
	}
	defer rows.Close()
	found := rows.Next()
	return found, errs.IgnoreUnreadable(rows.Err())
}

// readSchema returns the definitions; nil without a TiDB. all has the facts of each directory.
// Stores that give no report make the result Partial: the other steps need none.
func (d Dirs) readSchema(ctx context.Context, all []facts) (*placement.Schema, error) {
	if !slices.ContainsFunc(all, func(f facts) bool { return f.HasDatabases }) {
		return nil, nil
	}
	var stores []rpc.Client
	for i, f := range all {
		if f.Store != nil {
			stores = append(stores, d.Stores[i])
		}
	}
	schema, err := repair.FindPDSchema(func(o collect.Options, w io.Writer) error {
		_, err := readReport.All(ctx, stores, o, w)
		return err
	})
	if errs.Unreadable(err) || errors.Is(err, errs.ErrUnsupported) {
		return &placement.Schema{Partial: true}, nil
	}
	return schema, err
}
