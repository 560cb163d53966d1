package steps

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/internal/deployment/resolve"
	"github.com/tikv-repair/tikv-repair/internal/startup/location"
)

// This file collects the evidence for package location, on the host of each directory.

// KeptPrefix begins the name of the directory in which resume keeps the old files of a PD member.
const KeptPrefix = "before-resume-"

var askLocation = ask.New("steps/location", local.describeDir)

// Locate finds out whether some directories are where they last ran. deployed are the addresses
// that a deployment gives its stores; nil without one. A directory that cannot be read is no
// evidence: the command itself reports that.
func Locate(ctx context.Context, dirs []ask.Client, deployed []string) location.Status {
	var seen []location.Dir
	for _, o := range askLocation.Try(ctx, dirs, deployed == nil) {
		o.Answer.Name = o.Dir()
		seen = append(seen, o.Answer)
	}
	if deployed == nil {
		return location.OfHosts(seen)
	}
	return location.OfDeployment(seen, deployed)
}

func (l local) describeDir(ctx context.Context, needsOwner bool) (location.Dir, error) {
	d, err := l.describeLocation(ctx, needsOwner)
	linked, _ := engine.FindLinked(l.fs, l.dir, nil) // the command meets the same error
	d.Linked = linked != nil
	return d, err
}

func (l local) describeLocation(ctx context.Context, needsOwner bool) (location.Dir, error) {
	if pd.Is(l.fs, l.dir) {
		return location.Dir{Member: l.describeMember()}, nil
	}
	names, _ := l.fs.List(l.dir) // LoadConfig meets the same error
	if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, KeptPrefix) }) {
		return location.Dir{Member: &location.Member{IsRetired: true}}, nil
	}
	config, _, err := engine.LoadConfig(l.fs, l.dir)
	if err != nil || config == nil {
		return location.Dir{}, err
	}
	s := &location.Store{Address: config.Address,
		IsCleaned:    !slices.Contains(names, engine.LastConfig),
		HasOtherPath: config.DataDir != "" && !base.SameDir(l.fs, config.DataDir, l.dir)}
	if s.HasOtherPath {
		twin, _, _ := engine.LoadConfig(l.fs, config.DataDir)
		s.HasTwin = twin != nil && twin.Address == config.Address
	}
	if needsOwner {
		s.Owner = resolve.ThisMachine.FindOwner(ctx, config.Address)
	}
	return location.Dir{Store: s}, nil
}

// describeMember reads only etcd's database, and not the regions.
func (l local) describeMember() *location.Member {
	db, err := etcd.Open(l.fs, l.fs.PathJoin(l.dir, "member"), etcd.Options{})
	m := &location.Member{Runs: errors.Is(err, base.ErrInUse)}
	if err != nil {
		return m
	}
	records, err := pd.Live(l.dir, db.Keys)
	if err != nil {
		return m
	}
	m.Stores, m.Feeds = records.Stores, records.Feeds
	if !records.New && !records.IsIsolated() { // otherwise its address is the new one
		for _, member := range db.Members {
			m.PeerURLs = append(m.PeerURLs, member.PeerURLs...)
		}
	}
	return m
}
