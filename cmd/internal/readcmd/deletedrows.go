package readcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/reenter"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
)

// DeletedRowsCmd returns the command deleted-rows. It writes the deleted-rows file of a rewind from
// the undo files.
func (a *App) DeletedRowsCmd() *cobra.Command {
	var file string
	cmd := term.Command("deleted-rows", func(cmd *cobra.Command, args []string) (err error) {
		ctx := cmd.Context()
		var o saverows.Options
		if file == "-" {
			return term.Usagef("-o cannot write to standard output: specify a file")
		}
		if file != "" {
			if o.File.File, err = fsys.Abs(file); err != nil {
				return err
			}
		}
		r, err := a.SaveRows(ctx, args, o)
		if mixed, ok := errors.AsType[*saverows.MixedError](err); ok {
			return recommend.RefuseMixed(cmd.Name(), mixed.State)
		}
		if err != nil {
			return err
		}
		return errors.Join(a.OutputDoc(r, savedRowsDoc(r)), r.Err(), r.RawErr())
	})
	cmd.Flags().StringVarP(&file, "output", "o", "",
		"`file` for the rows (default deleted-rows-T.jsonl)")
	a.StoreFlags(cmd.Flags())
	return cmd
}

// SaveRows calls saverows.Save for the stores among args. It completes o with the flags of the run.
func (a *App) SaveRows(ctx context.Context, args []string, o saverows.Options) (*saverows.Result,
	error) {
	o.Threads, o.Memory = a.Threads, int64(a.Memory)
	o.File = deletedrows.Options{FS: a.FS, File: o.File.File, Dirs: a.OutputDirs, Flag: "-o"}
	dirs, pdDirs := a.splitReadDirs(args)
	if o.AskPD == nil {
		o.AskPD = func(c *cluster.Cluster) (export.SafePoint, error) {
			return a.findSafePoint(ctx, c, dirs, pdDirs)
		}
	}
	places, err := a.reachSorted(dirs)
	if err != nil {
		return nil, err
	}
	a.Track(places)
	stores := a.AtAll(places)
	defer closeLocal(stores)
	return saverows.Save(ctx, stores, o)
}

// FreeLinks calls saverows.Free for the stores among args.
func (a *App) FreeLinks(ctx context.Context, args []string) (int64, error) {
	dirs, _ := a.splitReadDirs(args)
	places, err := a.reachSorted(dirs)
	if err != nil {
		return 0, err
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	return saverows.Free(ctx, stores, a.FS)
}

func savedRowsDoc(r *saverows.Result) *term.Doc {
	d := new(term.Doc)
	d.Line("%s has deleted the commits after %s.", r.RepairID, r.ToTime)
	d.Line("The deleted rows are saved in %s", r.File)
	d.Line("The file has %s, and is not encrypted.", humanize.Plural(r.Lines, "line", "lines"))
	if len(r.Doubts) > 0 {
		d.Item(term.Note, "%s", reenter.DescribeDoubts(r.Doubts))
	}
	for _, id := range r.OtherRewinds {
		d.Line("The rows of %s are not saved yet. Run this command again, for another file.", id)
	}
	return d
}
