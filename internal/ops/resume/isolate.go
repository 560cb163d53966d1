package resume

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file isolates the PD of a cluster that has moved, or is a copy. With a Launcher, that is a
// kind of revival. Without one, resume rewrites the given directories, and the operator starts PD.

// isolateMember replaces etcd's files in dir by those of a cluster with this member alone, which
// knows no old address. It returns the directory with the old files. It can be repeated: if the
// member is isolated already, it changes nothing, and returns "".
func isolateMember(fs fsys.FS, dir, name, peerURL string, now time.Time) (kept string, _ error) {
	member, staged := fs.PathJoin(dir, "member"), fs.PathJoin(dir, pd.StagedMember)
	locks, err := etcd.Lock(fs, member, fsys.LockExclusive)
	if err != nil {
		return "", err
	}
	defer locks.Close()
	old, err := etcd.Open(fs, member, etcd.Options{Locked: true})
	if err != nil {
		return "", err
	}
	changes, err := pd.Isolate(old.Keys)
	if err != nil {
		return "", err
	}
	// encodeLog in package etcd gives a restored member the id of its cluster.
	if len(changes) == 0 && old.MemberID == old.ClusterID && len(old.Members) == 1 &&
		slices.Equal(old.Members[0].PeerURLs, []string{peerURL}) {
		return "", fsys.SyncDir(fs, dir)
	}
	if err := fs.RemoveAll(staged); err != nil { // of an interrupted run
		return "", errs.IO("remove", staged, err)
	}
	self := etcd.Member{ID: rand.Uint64() | 1, Name: name, PeerURLs: []string{peerURL}}
	if err := etcd.Restore(fs, staged, old, self, changes); err != nil {
		return "", err
	}
	if err := fsys.SyncDir(fs, dir); err != nil {
		return "", err
	}
	fs = progress.Unrefused(fs) // Ctrl-C must not come between the two renames
	if kept, err = Retire(fs, dir, now); err != nil {
		return "", err
	}
	return kept, fsys.RenameSync(fs, staged, member)
}

// memberDir answers askIsolate on the host of a directory.
type memberDir struct {
	fs  fsys.FS
	dir string
}

// Attach lets a directory answer the questions of this package, and those of package steps.
func Attach(l *rpc.Local, fs fsys.FS, o scan.Options) {
	l.Attach(memberDir{fs, l.Dir()})
	steps.Attach(l, fs, o)
}

// isolation is the argument of askIsolate. Without a PeerURL, the member is only retired.
type isolation struct {
	Name, PeerURL string
	Now           time.Time
}

var askIsolate = rpc.New("resume/isolate",
	func(d memberDir, _ context.Context, i isolation) (kept string, _ error) {
		if i.PeerURL == "" {
			return Retire(d.fs, d.dir, i.Now)
		}
		return isolateMember(d.fs, d.dir, i.Name, i.PeerURL, i.Now)
	})

// isolateGivenPD is launch for a run without a Launcher. It acts only if the operator has named the
// stopped PD of a cluster that has moved. It returns a result only for a dry run.
func (r *run) isolateGivenPD(ctx context.Context) (*Result, error) {
	if err := r.checkDirsToIsolate(ctx); err != nil {
		return nil, err
	}
	// The same command must work again, when one member runs and the others are retired.
	r.dropDirs(func(d relocation.Dir) bool { return d.IsMember() && !d.IsStoppedMember() })
	members := r.Location.Names(relocation.Dir.IsStoppedMember)
	if r.Location.Kind == relocation.Same || members == nil ||
		r.Location.Names(relocation.Dir.IsRunningMember) != nil {
		return nil, nil
	}
	input, _, err := r.readRepair(ctx)
	switch {
	case err != nil:
		return nil, err
	case input.Route() == restart.PDRouteRecover && r.isDeclaredCopy():
		return nil, r.refuseWithoutPD(errs.ErrProblems, "no given PD member can start with the "+
			"data of this cluster: "+strings.Join(members, ", "))
	case input.Route() == restart.PDRouteRecover, len(input.Stores) == 0,
		r.settleIfIsolatedBefore(input.PD):
		return nil, nil
	}
	switch answers, _ := r.probePD(ctx); {
	case answers && r.Location.HasMoved():
		return nil, r.refuseOriginal("this PD does not run on " + strings.Join(members, ", "))
	case answers:
		return nil, nil
	case !r.Location.HasMoved():
		if isOld, err := r.isURLOfMember(ctx, input.PD.Newest.Dir); err != nil {
			return nil, err
		} else if isOld {
			r.Say("PD last ran at %s, so resume isolates nothing. If this cluster is a copy, "+
				"do not start PD, and add --%s", r.pd.URL(), relocation.Flag)
			return nil, nil
		}
		return nil, r.refuseNewURL()
	}
	input.Location, input.ReviveAt, input.URL = r.Location, input.PD.Newest.Dir, r.pd.URL()
	if input.Repair == nil {
		r.onlyPD = r.newEmptyPlan(input)
		input, _ = r.withOnlyPD(input)
	}
	if res, err := r.previewAndConfirm(ctx, input); res != nil || err != nil {
		return res, err
	}
	if err := r.rewriteMembers(ctx, members, input.PD.Newest); err != nil {
		return nil, adviseRerun(err)
	}
	r.dropDirs(relocation.Dir.IsMember)
	r.awaitsIsolatedPD = true
	r.Say("PD is isolated. Start PD now on %s, with the client URL %s. Start no other member, "+
		"and no TiKV", input.ReviveAt, r.pd.URL())
	return nil, nil
}

// refuseNewURL is the error if only the URL suggests a move. A mistyped port looks the same, and
// an isolation rewrites PD.
func (r *run) refuseNewURL() error {
	return &errs.Error{Class: errs.ErrDeclined, Op: "resume", Path: r.pd.URL(),
		Reason: "no PD answers at this URL, and no PD member has had it; nothing was written",
		Advice: hint.Say("if the cluster is in its old place, start PD, and check `--pd-url`; "+
			"if it has moved, or is a copy, start no server, and add `--%s`", relocation.Flag)}
}

func (r *run) dropDirs(which func(relocation.Dir) bool) {
	r.Dirs = without(r.Dirs, r.Location.Names(which))
}

// rewriteMembers retires all members but one, and then isolates that.
func (r *run) rewriteMembers(ctx context.Context, members []string, sole pdstate.Member) error {
	dirs, err := r.Reach(append(without(members, []string{sole.Dir}), sole.Dir))
	if err != nil {
		return err
	}
	for _, dir := range dirs.Stores {
		change := isolation{Now: r.Now()}
		if dir.Dir() == sole.Dir {
			scheme, _, _ := strings.Cut(r.pd.URL(), ":")
			change.Name, change.PeerURL = sole.Name, scheme+"://pd"+pdstate.NoAddress
		}
		kept, err := askIsolate.Of(ctx, dir, change)
		if err != nil {
			return err
		}
		if kept != "" {
			r.Say("the old files of %s are in its folder %s", dir.Dir(), r.fs.PathBase(kept))
		}
	}
	return nil
}

// isURLOfMember tells whether the run talks to an address of any member that the stopped PD in dir
// knows.
func (r *run) isURLOfMember(ctx context.Context, dir string) (bool, error) {
	i := slices.IndexFunc(r.dirs.Stores, func(s rpc.Client) bool { return s.Dir() == dir })
	if i < 0 { // the member is that of the plan, and no given directory
		return false, nil
	}
	known, err := describe.AskPDMember(ctx, r.dirs.Stores[i])
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(known.Etcd.Members, func(m pd.EtcdMember) bool {
		return r.talksTo(ctx, slices.Concat(m.ClientURLs, m.PeerURLs))
	}), nil
}

// talksTo tells whether the URL of the run is a spelling of one of some URLs.
func (r *run) talksTo(ctx context.Context, urls []string) bool {
	return slices.ContainsFunc(urls,
		func(url string) bool { return steps.ThisMachine.IsSameServer(ctx, r.pd.URL(), url) })
}

// checkPDOfMoved makes sure that moved stores change no PD of their original. If the stores have
// moved within their own cluster, it takes the move out of the input: PD then needs no isolation.
func (r *run) checkPDOfMoved(ctx context.Context, in *restart.Input) error {
	if !in.Location.HasMoved() || in.Live.IsIsolated() {
		return nil
	}
	stores, err := r.pd.Stores(ctx)
	switch serves := slices.ContainsFunc(stores, hasReported); {
	case err != nil:
		return err
	case r.awaitsIsolatedPD:
		return r.refuseOriginal("this is not the PD that resume has isolated")
	case serves && r.isDeclaredCopy():
		return r.refuseOriginal("cannot isolate a PD that has running stores")
	case r.isDeclaredCopy():
	case serves && !in.Edited:
		return r.refuseOriginal("these directories have moved, and this PD has running stores")
	case serves, r.Launcher == nil && in.PD != nil && r.talksTo(ctx, in.PD.Newest.ClientURLs):
		in.Location = relocation.Status{}
	}
	return nil
}

// checkPDOfContinued refuses to continue the steps of a copy at the PD of its original. Heartbeats
// cannot show that mistake, because TiKV may run in both clusters.
func (r *run) checkPDOfContinued(live *pdstate.ClusterState) error {
	if slices.Contains(r.saved.Flags, hint.Flag{Name: "pd-url", Value: r.pd.URL()}) {
		return nil
	}
	for _, s := range live.Stores {
		if slices.Contains(r.saved.OldStores, s.Address) {
			return r.refuseOriginal("this PD has a store at the old address " + s.Address)
		}
	}
	return nil
}

// ErrServing is among the causes of an error of Run if the cluster at PD's URL may be serving. No
// advice may then stop a server.
var ErrServing = errors.New("PD was not changed")

func (r *run) refuseOriginal(evidence string) error {
	return &errs.Error{Class: errs.ErrInUse, Op: "resume", Path: r.pd.URL(), Err: ErrServing,
		Reason: evidence + ". This may be the ORIGINAL of a copied cluster",
		Advice: hint.Say("leave that cluster running, and pass the URL of the copy's PD with " +
			"`--pd-url`; if this is no copy, see docs/runbooks/resume.md")}
}
