package restart

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// A pdstate.Fault is damage in the directory of a PD member, and its Cure says which remedy helps.
// This file turns faults into problems, and into steps of the instructions for the restart. It only
// builds texts and commands, and runs nothing.
//
//	cure         remedy                                             method
//	CureClean    set aside a LevelDB that PD creates anew           addCureFiles
//	CureMove     move away files that PD does not need (f.Spare)    addCureFiles
//	CureDisarm   clear etcd's NOSPACE alarm                         addClearAlarm
//	CureRules    override placement rules that PD refuses to load   addCureRules
//	CureReplace  remove the member, and let it join without data    addReplaceMembers

// FaultProblems returns a problem for each fault: a warning if PD starts in spite of the fault, and
// otherwise an error.
func FaultProblems(faults []pdstate.Fault) []problem.Problem {
	var out []problem.Problem
	for _, f := range faults {
		p := problem.PDStart{Fault: f, Command: problem.NextStep(cureCommand(f))}
		if f.Starts {
			out = append(out, (*problem.PDDamage)(&p))
		} else {
			out = append(out, &p)
		}
	}
	return out
}

// IDProblems returns a problem if PD would give out an id that the stores use. maxID is their
// largest one. A minority of PD's members proves nothing: the others may have a later bound.
// Members with different histories have no common bound.
func IDProblems(p *pdstate.ClusterState, maxID uint64) []problem.Problem {
	if p.Split != nil {
		return []problem.Problem{&problem.PDHistories{Split: *p.Split, Keep: p.Newest.Dir}}
	}
	if p.Dead || !p.Majority() || p.AllocID.Value >= maxID {
		return nil
	}
	return []problem.Problem{&problem.PDIDs{Dir: p.Newest.Dir, AllocID: p.AllocID.Value,
		MaxID: maxID}}
}

// cureCommand returns the one command that cures a fault; nil if there is none.
func cureCommand(f pdstate.Fault) hint.Message {
	switch f.Cure {
	case pdstate.CureClean:
		return hint.Say("`clean %D`", f.Dir)
	case pdstate.CureMove:
		command := "mv"
		for _, path := range f.Spare {
			command += " " + hint.Quote(path)
		}
		dir, where := splitHost(f.Dir)
		return hint.Say(`%s "$(mktemp -d %s)"%s`, command, hint.Quote(dir+"/damaged.XXXXXX"),
			where)
	}
	return nil
}

// splitHost splits DIR or HOST:DIR into DIR and a shell comment that names the host, if any.
func splitHost(name string) (dir, comment string) {
	name = strings.TrimSuffix(name, "/")
	if host, dir, ok := strings.Cut(name, ":/"); ok && !strings.Contains(host, "/") {
		return "/" + dir, "  # on " + host
	}
	return name, ""
}

// faultsCuredBy returns the faults that have this cure.
func (s *stepBuilder) faultsCuredBy(cure pdstate.Cure) []pdstate.Fault {
	return slices.DeleteFunc(slices.Clone(s.pdFaults), func(f pdstate.Fault) bool {
		return f.Cure != cure
	})
}

// addCureFiles adds the steps that set damaged files aside, if PD can do without them.
func (s *stepBuilder) addCureFiles() {
	for _, f := range append(s.faultsCuredBy(pdstate.CureMove),
		s.faultsCuredBy(pdstate.CureClean)...) {
		step := Step{What: "Set the damaged files of PD aside", Why: f.Reason,
			Commands: []string{cureCommand(f).String()}}
		if !f.Starts {
			step.Why = "PD cannot start: " + f.Reason
		}
		s.add(step)
	}
}

// addClearAlarm adds the steps that clear etcd's NOSPACE alarm. That takes a request to the etcd
// inside PD. But with the alarm, PD exits at its first write, before anybody can send the request.
//
// So the operator starts PD once with a wrong client URL. PD then tries for some seconds to reach
// its own etcd, which serves meanwhile. A shell loop repeats the request until it gets through.
func (s *stepBuilder) addClearAlarm() {
	faults := s.faultsCuredBy(pdstate.CureDisarm)
	if len(faults) == 0 {
		return
	}
	var members []uint64
	for _, f := range faults {
		members = append(members, f.Alarms...)
	}
	slices.Sort(members)
	var requests []string
	for _, id := range slices.Compact(members) {
		requests = append(requests, s.curl(post("/v3/maintenance/alarm", map[string]string{
			"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": fmt.Sprint(id)}))+" -sf")
	}
	s.add(Step{What: "On each PD member, set quota-backend-bytes in the configuration file to " +
		"twice the size of member/snap/db, or more", Why: "PD cannot start: " + faults[0].Reason})
	s.add(Step{What: "Run this command. While it waits, start all PD members once with " +
		"--advertise-client-urls=http://127.0.0.1:1 at the end of their command line",
		Why: "etcd keeps the alarm until a request disarms it. With this flag PD runs just long " +
			"enough for the request",
		Commands: []string{"until " + strings.Join(requests, " && ") + "; do sleep 0.2; done"},
		Done:     "the command has ended, and PD has exited with ErrEtcdMemberList"})
}

// ruleFault returns the fault of the newest member's placement rules; nil if PD loads them.
func (s *stepBuilder) ruleFault() *pdstate.Fault {
	for _, f := range s.faultsCuredBy(pdstate.CureRules) {
		if s.pd != nil && f.Dir == s.pd.Newest.Dir {
			return &f
		}
	}
	return nil
}

// cureRulesRequest returns the request that writes the rules of a cure. Without a leader PD's own
// API does not answer, but that of its etcd does.
func (s *stepBuilder) cureRulesRequest(c *pdstate.RuleCure) pdstate.Request {
	var puts []any
	put := func(key string, record any) {
		value, _ := json.Marshal(record) // plain data
		puts = append(puts, map[string]any{"request_put": map[string][]byte{
			"key": fmt.Appendf(nil, "/pd/%d/%s", s.pd.ClusterID, key), "value": value}})
	}
	put("rule_group/"+c.Group.ID, c.Group)
	for _, r := range c.Rules {
		put(fmt.Sprintf("rules/%x-%x", r.GroupID, r.ID), r)
	}
	return post("/v3/kv/txn", map[string]any{"success": puts})
}

// addCureRules overrides the placement rules with which no member can become the leader. url is
// where PD listens meanwhile; "": at its usual address.
func (s *stepBuilder) addCureRules(url string) {
	f := s.ruleFault()
	if f == nil {
		return
	}
	// curl takes PD's address from the builder, so use a copy of the builder with url.
	atURL := *s
	atURL.input.URL = cmp.Or(url, s.input.URL)
	s.add(Step{What: "Run this command, and do the next step while it waits. It adds the rule " +
		"group " + f.Rules.Group.ID + ", which overrides the wrong placement rules with " +
		Demand(f.Rules.Rules[0]),
		Why: "PD gets no leader: " + f.Reason,
		Commands: []string{
			"until " + atURL.curl(s.cureRulesRequest(f.Rules)) + " -sf; do sleep 0.2; done"},
		Done: "the command has ended",
		Later: "when you have corrected your placement rules, delete the group " +
			f.Rules.Group.ID,
		LaterCommand: s.curl(del("config/placement-rule/%s", f.Rules.Group.ID))})
}

// lostText says why the lost members cannot start.
func (s *stepBuilder) lostText() string {
	var parts []string
	for _, f := range s.faultsCuredBy(pdstate.CureReplace) {
		parts = append(parts, f.Reason)
	}
	return strings.Join(parts, "; ")
}

// addReplaceMembers gives each lost member a new directory, when a majority runs without them.
func (s *stepBuilder) addReplaceMembers() {
	for _, f := range s.faultsCuredBy(pdstate.CureReplace) {
		// A damaged directory may not tell the name of its member. Lost lists the members without a
		// usable directory, by name or else by URL. If it has a single name, this is the member.
		// Otherwise the operator must fill in NAME.
		name := cmp.Or(f.Member, "NAME")
		if f.Member == "" && len(s.pd.Lost) == 1 && !strings.Contains(s.pd.Lost[0], "/") {
			name = s.pd.Lost[0]
		}
		s.add(Step{What: fmt.Sprintf("Remove the member of %s from PD. Then start it on an empty "+
			"directory, with --join=%s in place of --initial-cluster", f.Dir, s.quoteURL("")),
			Why:      "this member cannot start: " + f.Reason,
			Commands: []string{s.curl(del("members/name/%s", name))},
			Done:     s.curlGet("members") + " shows the member again", DoneAsksPD: true})
	}
}

// addReplaceAbsentMembers is addReplaceMembers for those whose directories were not given. They may
// be sound, so the operator decides. After a repair, they are no obstacle to service.
func (s *stepBuilder) addReplaceAbsentMembers() {
	hasOwnSteps := len(s.faultsCuredBy(pdstate.CureReplace)) > 0
	if s.route != PDRouteStart || s.input.Repair != nil || hasOwnSteps {
		return
	}
	for _, m := range s.pd.EtcdMembers {
		if m.Dir != "" {
			continue
		}
		s.add(Step{What: fmt.Sprintf("Only if the member at %s has no data: remove it. Then start it "+
			"on an empty directory, with --join=%s in place of --initial-cluster",
			strings.Join(m.PeerURLs, ","), s.quoteURL("")),
			Why:      "its directory was not specified, and PD refuses a known member",
			Commands: []string{s.curl(del("members/id/%d", m.ID))}})
	}
}
