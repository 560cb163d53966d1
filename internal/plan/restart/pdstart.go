package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// addStartPD adds the steps after which PD serves again. If resume revives a member itself
// (Input.ReviveAt), one step announces that. Otherwise the route decides: a majority starts as
// usual, the newest member goes on alone, or pd-recover makes a new PD.
//
// Four methods add steps only if PD's directories have a certain fault:
//   - addCureFiles sets damaged files aside.
//   - addClearAlarm clears etcd's NOSPACE alarm.
//   - addCureRules overrides placement rules with which PD gets no leader. Its command retries
//     until PD listens, so it comes directly before the step that starts PD.
//   - addReplaceMembers replaces members that cannot start.
func (s *stepBuilder) addStartPD() {
	s.addCureFiles()
	if s.input.ReviveAt != "" {
		s.addRevive()
		s.steps[len(s.steps)-1].ByResume = true
		return
	}
	if s.input.isolatesStoppedPD() {
		s.addIsolateByHand()
		return
	}
	switch s.route {
	case PDRouteStart:
		s.addClearAlarm()
		const atUsualURL = ""
		s.addCureRules(atUsualURL)
		s.addStartAll()
		s.addReplaceMembers()
	case PDRouteForce:
		s.addAskForMembers()
		s.addForceNewCluster()
		s.addClearAlarm() // etcd needs a quorum for this, and has none before
	case PDRouteRecover:
		s.addRecoverPD()
	}
}

// addStartAll adds the step that starts all usable members of PD as usual. They are a majority.
func (s *stepBuilder) addStartAll() {
	p := s.pd
	usable := slices.Clone(p.Dirs)
	for _, f := range s.faultsCuredBy(pdstate.CureReplace) {
		if i := slices.Index(usable, f.Dir); i >= 0 { // several machines may have this path
			usable = slices.Delete(usable, i, i+1)
		}
	}
	dirs, machines := uniqueDirs(usable)
	step := Step{ByResume: s.input.Launches && s.startsAsUsual(),
		What: "Start PD as usual, but not TiKV yet: " + strings.Join(dirs, ", ") + machines,
		Why: fmt.Sprintf("%d of %d voting members are here, a majority. PD has lost nothing "+
			"that it acknowledged", p.Given, p.Voters),
		Done: s.curlGet("members") + " shows a leader", DoneAsksPD: true}
	if p.Voters == 1 {
		step.Why = "PD has a single member, and its data survives"
	}
	if p.Damaged != "" && len(p.Faults) == 0 { // no fault names the damage
		step.Warnings = append(step.Warnings, p.Newest.Dir+" is damaged: "+p.Damaged+
			". PD starts only if the other members are a majority without it")
	}
	s.add(s.warnIfUnlocated(step))
}

// addAskForMembers adds the question whether the members that were not given still exist. They
// cannot return after addForceNewCluster.
func (s *stepBuilder) addAskForMembers() {
	p := s.pd
	missing := p.Lost // members that were not given, or cannot start
	unstartable := s.faultsCuredBy(pdstate.CureReplace)
	allWereGiven := len(unstartable) > 0 && len(unstartable) >= len(missing)
	if allWereGiven || p.Split != nil {
		return
	}
	ask := Step{What: fmt.Sprintf("Do the other PD members (%s) still have their disks? Then run "+
		"this command on each, start all members as usual, and skip the next step",
		strings.Join(missing, ", ")),
		Why: fmt.Sprintf("only %d of %d members was specified. The next step makes it a "+
			"single-member cluster, and the others can never return", p.Given, p.Voters),
		Commands: []string{hint.Say("`clean PD-DIR`").String()}}
	for _, f := range unstartable {
		ask.Warnings = append(ask.Warnings, f.Dir+" does not count. It cannot start: "+f.Reason)
	}
	s.add(ask)
}

// addForceNewCluster adds the steps that make a cluster of the newest member alone.
//
// etcd then drops the log entries above HardState.commit: usually one, at the moment of the kill.
func (s *stepBuilder) addForceNewCluster() {
	p := s.pd
	dir, hostComment := splitHost(p.Newest.Dir)
	d, port := hint.Quote(dir), peerPort(p.Newest.PeerURLs)
	peerURL, clientURL := "http://127.0.0.1:"+port, "http://127.0.0.2:"+port
	s.addCureRules(clientURL)
	// The command runs the member until it is the leader, and then stops it. On loopback, no TiKV
	// or TiDB reaches it. Its own peer port is free while it is stopped.
	runAlone := fmt.Sprintf("%s --name=%s --data-dir=%s --force-new-cluster -L error "+
		"--peer-urls=%s --client-urls=%s & "+
		"while kill -0 $! && ! curl -sfo /dev/null %s/pd/api/v1/leader; "+
		"do sleep 1; done; kill $!; wait", hint.Quote(cmp.Or(p.Newest.Program, "pd-server")),
		hint.Quote(cmp.Or(p.Newest.Name, "pd")), d, peerURL, clientURL, clientURL)
	restoreOwner := fmt.Sprintf("chown -R --reference=%s %s", d, d)
	what := "Only if the other members are permanently lost: let " + memberLabel(p.Newest) +
		" forget them. After that, start it as usual"
	why := s.whyThisMember() + ". Alone, it cannot get a majority"
	if p.Split != nil {
		what = "Let " + memberLabel(p.Newest) + " forget the other members. After that, start " +
			"only this member"
		why = explainSplit(p)
	}
	s.add(s.warnIfUnlocated(Step{What: what, Why: why,
		Commands:   []string{runAlone + hostComment, restoreOwner + hostComment},
		Done:       s.curlGet("members") + " shows one member, which is the leader",
		DoneAsksPD: true,
		Warnings:   s.forceWarnings()}))
}

func explainSplit(p *pdstate.ClusterState) string {
	return p.Split.String() + ". This member has served last"
}

// whyThisMember returns the reason for the choice of the member that goes on alone.
func (s *stepBuilder) whyThisMember() string {
	if len(s.faultsCuredBy(pdstate.CureReplace)) > 0 {
		return "it is the newest member that can start (" + s.lostText() + ")"
	}
	return "it is the newest member: " + s.pd.Why
}

// peerPort returns the port at which a member talks to the others.
func peerPort(urls []string) string {
	if len(urls) > 0 {
		u := strings.TrimSuffix(urls[0], "/")
		port := u[strings.LastIndexByte(u, ':')+1:]
		if port != "" && strings.Trim(port, "0123456789") == "" {
			return port
		}
	}
	return "2380"
}

// emptyPDStep returns the step that starts a PD without data. The operator has given no directory
// of PD, or only members that cannot start (Dead), or a PD that is already new and empty.
func (s *stepBuilder) emptyPDStep() Step {
	given := s.pdBeforeRecover
	isAlreadyNew := given != nil && !given.Dead
	if isAlreadyNew {
		return Step{What: "Start the new PD, but not TiKV yet: " + given.Newest.Dir,
			Why: "this PD is empty, and knows nothing of the stores. If a directory of the old " +
				"PD is left on any machine, pass it to this command instead"}
	}
	step := Step{What: "Start a new PD on an empty directory, with the name and URLs of an old one",
		Why: "no directory of a PD member was specified. If one is left on any machine, pass it " +
			"to this command instead",
		Commands: []string{"pd-server --name=NAME --data-dir=NEW-DIR " +
			"--initial-cluster=NAME=PEER-URL --peer-urls=http://0.0.0.0:2380 " +
			"--advertise-peer-urls=PEER-URL --client-urls=http://0.0.0.0:2379 " +
			"--advertise-client-urls=" + s.quoteURL("")},
		Warnings: []string{"do not use the start script of the old PD: it waits indefinitely for " +
			"the lost members"}}
	if given != nil {
		step.Why = "PD cannot start: " + s.lostText()
		if given.Voters != 1 {
			step.Warnings = append([]string{"if the directory of another member is left on any " +
				"machine, do not create a new PD: pass that directory to this command, too"},
				step.Warnings...)
		}
		if given.ClusterID != 0 {
			step.Warnings = append(step.Warnings,
				hint.Say("keep the old directory: `inspect --json %D` shows its configuration "+
					"and its rules", given.Newest.Dir).String())
		}
	}
	return step
}

// addRecoverPD adds the steps that start an empty PD, and run pd-recover on it.
func (s *stepBuilder) addRecoverPD() {
	cluster := uint64(0)
	if len(s.input.Stores) > 0 {
		cluster = s.input.Stores[0].ClusterID
	} else if s.pdBeforeRecover != nil {
		cluster = s.pdBeforeRecover.ClusterID
	}
	s.add(s.emptyPDStep())
	s.add(Step{
		What: "Give the new PD the id of the cluster, and ids above all old ones. Then restart PD",
		Why: fmt.Sprintf(
			"the largest known id is %d, and the old PD may have allocated more",
			s.maxID.Value),
		Done:       "after the restart " + s.curlGet("members") + " shows a leader",
		DoneAsksPD: true,
		Commands: []string{fmt.Sprintf("%s -endpoints %s -cluster-id %d -alloc-id %d",
			s.program("pd-recover"), s.quoteURL(""), cluster, s.newID)},
		Warnings: []string{
			"a new PD has no configuration, no keyspaces, and no rules that were set by hand or " +
				"by ALTER RANGE: set them again",
		}})
}

// forceWarnings names the writes that PD loses, and the members that must not return.
func (s *stepBuilder) forceWarnings() []string {
	p := s.pd
	out := []string{"PD can lose its last change. The next steps keep ids and timestamps unique"}
	others := p.Others
	if p.Split != nil { // the member may have removed the others from its list
		others = slices.DeleteFunc(slices.Concat(p.Dirs, p.Lost),
			func(dir string) bool { return dir == p.Newest.Dir })
	}
	if len(others) > 0 {
		out = append(out, fmt.Sprintf("never start %s on the old directories: they would be a "+
			"second cluster. Wipe these, then let new members join (pd-server --join=%s)",
			strings.Join(others, ", "), s.quoteURL("")))
	}
	return out
}

func memberLabel(m pdstate.Member) string {
	if m.Name == "" {
		return m.Dir
	}
	return m.Name + " (" + m.Dir + ")"
}
