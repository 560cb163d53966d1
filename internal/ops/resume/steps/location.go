package steps

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file collects the evidence for package relocation, on the host of each directory.

// KeptPrefix begins the name of the directory in which resume keeps the old files of a PD member.
const KeptPrefix = "before-resume-"

var askLocation = rpc.New("steps/location", local.describeDir)

// Locate finds out whether some directories are where they last ran. deployed are the addresses
// that a deployment gives its stores; nil without one. A directory that cannot be read is no
// evidence: the command itself reports that.
func Locate(ctx context.Context, dirs []rpc.Client, deployed []string) relocation.Status {
	var seen []relocation.Dir
	for _, o := range askLocation.Try(ctx, dirs, deployed == nil) {
		o.Answer.Name = o.Dir()
		seen = append(seen, o.Answer)
	}
	if deployed == nil {
		return relocation.OfHosts(seen)
	}
	return relocation.OfDeployment(seen, deployed)
}

func (l local) describeDir(ctx context.Context, needsOwner bool) (relocation.Dir, error) {
	d, err := l.describeLocation(ctx, needsOwner)
	linked, _ := engine.FindLinked(l.fs, l.dir, nil) // the command meets the same error
	d.Linked = linked != nil
	return d, err
}

func (l local) describeLocation(ctx context.Context, needsOwner bool) (relocation.Dir, error) {
	if pd.Is(l.fs, l.dir) {
		return relocation.Dir{Member: l.describeMember()}, nil
	}
	names, _ := l.fs.List(l.dir) // LoadConfig meets the same error
	if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, KeptPrefix) }) {
		return relocation.Dir{Member: &relocation.Member{IsRetired: true}}, nil
	}
	config, err := engine.LoadConfig(l.fs, l.dir)
	if err != nil || config == nil {
		return relocation.Dir{}, err
	}
	s := &relocation.Store{Address: config.Address,
		IsCleaned:    !slices.Contains(names, engine.LastConfig),
		HasOtherPath: config.DataDir != "" && !fsys.SameDir(l.fs, config.DataDir, l.dir)}
	if s.HasOtherPath {
		twin, _ := engine.LoadConfig(l.fs, config.DataDir)
		s.HasTwin = twin != nil && twin.Address == config.Address
	}
	if needsOwner {
		s.Owner = ThisMachine.FindOwner(ctx, config.Address)
	}
	return relocation.Dir{Store: s}, nil
}

// describeMember reads only etcd's database, and not the regions.
func (l local) describeMember() *relocation.Member {
	db, err := etcd.Open(l.fs, l.fs.PathJoin(l.dir, "member"), etcd.Options{})
	m := &relocation.Member{Runs: errors.Is(err, errs.ErrInUse)}
	if err != nil {
		return m
	}
	records, err := pd.Live(l.dir, db.Keys)
	if err != nil {
		return m
	}
	m.Stores, m.Tasks = records.Stores, records.Tasks
	if !records.New && !records.IsIsolated() { // otherwise its address is the new one
		for _, member := range db.Members {
			m.PeerURLs = append(m.PeerURLs, member.PeerURLs...)
		}
	}
	return m
}
