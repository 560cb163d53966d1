package show

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// PDDir is the state that a directory needs for AskPDMember.
type PDDir struct {
	FS  base.FS
	Dir string
}

var pdMember = ask.New("pd/read", PDDir.member)

type pdAnswer struct{ pd.Portable }

func (a *pdAnswer) Locate(h ask.Host) { a.MapDirs(h.Locate) }

func (d PDDir) member(context.Context, ask.None) (pdAnswer, error) {
	k, err := ReadPDMember(d.FS, d.Dir)
	return pdAnswer{pd.Pack(k, err)}, err
}

// AskPDMember is ReadPDMember for a directory on any host.
func AskPDMember(ctx context.Context, dir ask.Store) (*PDMember, error) {
	a, err := pdMember.Of(ctx, dir, ask.None{})
	if err == nil && a.Knowledge == nil {
		err = base.IO("talk to", dir.Dir(), errors.New("its answer has no member of PD"))
	}
	return a.Unpack(err)
}
