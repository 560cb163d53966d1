package describe

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// PDDir is a data directory of PD. It answers AskPDMember on the host that has the directory.
type PDDir struct {
	FS  fsys.FS
	Dir string
}

var pdMember = rpc.New("pd/read", PDDir.readMember)

// pdAnswer is the result of pd.Read in a form that can travel between hosts.
type pdAnswer struct{ pd.Portable }

// Locate implements rpc.Located: it adds the host to the paths in the answer.
func (a *pdAnswer) Locate(h rpc.Host) { a.MapDirs(h.Locate) }

func (d PDDir) readMember(context.Context, rpc.Empty) (pdAnswer, error) {
	k, err := pd.Read(d.FS, d.Dir)
	// The error of a damaged member lists its faults. Pack puts them into the answer.
	return pdAnswer{pd.Pack(k, err)}, err
}

// AskPDMember is pd.Read for a directory on any host.
func AskPDMember(ctx context.Context, dir rpc.Client) (*pd.MemberState, error) {
	a, err := pdMember.Of(ctx, dir, rpc.Empty{})
	if err == nil && a.Knowledge == nil {
		err = errs.IO("talk to", dir.Dir(), errors.New("its answer has no PD member"))
	}
	// Unpack returns the member, or err with the faults that readMember has packed.
	return a.Unpack(err)
}
