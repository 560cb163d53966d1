package steps

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/schema/pdschema"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// The plan of a repair has the definitions of TiDB that PD must fit. If only PD was lost, there is
// no plan, and that of an older release lacks them. This file then reads them from the stores.

var readReport = ask.NewOutput("steps/report", ask.Writes(local.writeReport))

func (l local) writeReport(ctx context.Context, o report.Options, w io.Writer) error {
	s, err := scan.Open(l.fs, l.dir, l.scan)
	if err != nil {
		return err
	}
	return errors.Join(report.Collect(ctx, s, w, o), s.Close())
}

// hasDatabases tells whether a store has the list of TiDB's databases.
func hasDatabases(s *scan.Store) (bool, error) {
	rows, err := s.NewestRows(tidb.DatabaseRange())
	if err != nil {
		return false, base.IgnoreUnreadable(err)
	}
	defer rows.Close()
	found := rows.Next()
	return found, base.IgnoreUnreadable(rows.Err())
}

// readSchema returns the definitions; nil without a TiDB. all has the facts of each directory.
// Stores that give no report make the result Partial: the other steps need none.
func (d Dirs) readSchema(ctx context.Context, all []facts) (*pdschema.Schema, error) {
	if !slices.ContainsFunc(all, func(f facts) bool { return f.HasDatabases }) {
		return nil, nil
	}
	var stores []ask.Client
	for i, f := range all {
		if f.Store != nil {
			stores = append(stores, d.Stores[i])
		}
	}
	schema, err := repair.FindPDSchema(func(o report.Options, w io.Writer) error {
		_, err := readReport.All(ctx, stores, o, w)
		return err
	})
	if base.Unreadable(err) || errors.Is(err, base.ErrUnsupported) {
		return &pdschema.Schema{Partial: true}, nil
	}
	return schema, err
}
