package restart

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
)

// This file has the way back from temporary steps. Days may pass until the operator takes it, so no
// command may overwrite a newer rule.
//
// A rule with fewer voters must be restored before the cluster gets new stores. PD balances a
// region only if it satisfies its rules, and would move the only replica to a new store. With the
// old rule, PD copies it (tikv/pd release-8.5 pkg/schedule/schedulers/balance_region.go). PD
// accepts a rule for lost labels while a tombstone has them (placement/rule_manager.go adjustRule).
//
// The rule should not be restored much earlier. PD scatters no region that misses a replica, and
// BR, Lightning and ADD INDEX retry that for an hour (pingcap/tidb release-8.5
// br/pkg/restore/split/client.go scatterRegions).

// Relaxation is a temporary change of the replicas that PD asks for.
type Relaxation struct {
	Effect  string `json:"effect"`  // in words
	Command string `json:"command"` // reverts it
	// One of these shows that PD still has the change: the new max-replicas and isolation-level,
	// the digests of the new sets of rules, the scope of a deleted set, or the mode majority.
	MaxReplicas int      `json:"max_replicas,omitempty"`
	Isolation   string   `json:"isolation_level,omitempty"`
	Digests     []string `json:"digests,omitempty"`
	Deleted     string   `json:"deleted,omitempty"`
	Majority    bool     `json:"majority,omitempty"`
	// KeepsVoters: only the places of the replicas have changed.
	KeepsVoters bool `json:"keeps_voters,omitempty"`
	// request reverts the change without a condition. It is not stored.
	request pdstate.Request
}

func (r Relaxation) lowersVoters() bool { return !r.KeepsVoters && !r.Majority }

// beforeNewStores is the Later of a step that lowers the number of voters.
const beforeNewStores = "directly before you add stores, restore the replicas, or PD moves the " +
	"surviving ones to the new stores"

// Reversal returns the steps with which the operator reverts a temporary step; none for others.
// Rules with fewer voters get a step of their own, which precedes the scale-out.
func (p Step) Reversal() (steps []Step) {
	if p.Later == "" {
		return nil
	}
	add := func(when string, parts []Relaxation) {
		if len(parts) > 0 {
			steps = append(steps, Step{Kind: KindRestore, Relaxed: parts,
				What:     strings.ToUpper(when[:1]) + when[1:],
				Commands: Step{Relaxed: parts}.laterCommands(),
				Warnings: listEffects(untilThen, parts)})
		}
	}
	parts := p.listRelaxations()
	if parts == nil {
		return []Step{{Kind: KindRestore, What: strings.ToUpper(p.Later[:1]) + p.Later[1:],
			Commands: p.laterCommands()}}
	}
	var before, after []Relaxation
	for _, r := range parts {
		if r.lowersVoters() {
			before = append(before, r)
		} else {
			after = append(after, r)
		}
	}
	add(beforeNewStores, before)
	if p.Later == beforeNewStores {
		p.Later = "when you have added stores with the lost labels, restore the remaining rules"
	}
	add(p.Later, after)
	return steps
}

// listRelaxations returns p.Relaxed. For the replication mode, and for a step without that field,
// it derives the relaxation from the request.
func (p Step) listRelaxations() []Relaxation {
	if p.Relaxed != nil || !p.Automatic() {
		return p.Relaxed
	}
	r := Relaxation{Command: p.LaterCommand}
	switch p.setting() {
	case "replication-mode":
		r.Effect, r.Majority = "DR Auto-Sync is off", true
	case "max-replicas":
		var set struct {
			Count int `json:"max-replicas"`
		}
		if json.Unmarshal([]byte(p.Requests[0].Body), &set) != nil {
			return nil
		}
		r.Effect, r.MaxReplicas = fmt.Sprint("max-replicas is ", set.Count), set.Count
	case "placement-rules":
		r.Effect = "the placement rules are relaxed"
	default:
		return nil
	}
	return []Relaxation{r}
}

// requestOldRules returns the request that reverts some changes. A cluster can have thousands of
// rules, so it stays empty unless resume will send it.
func requestOldRules(in Input, changes ...ruleChange) pdstate.Request {
	if !in.Tools.StartsNewStores {
		return pdstate.Request{}
	}
	var batch []any
	for _, c := range changes {
		batch = append(batch, replaceRules(c.relaxed, c.old)...)
	}
	return post("config/rules/batch", batch)
}

// addRestoreReplicas lets resume itself restore the rules with fewer voters, before PD's balancing
// starts again. It must, if new stores can start before the operator has done so.
func (s *stepBuilder) addRestoreReplicas() {
	if !s.input.Tools.StartsNewStores {
		return
	}
	step := Step{Kind: KindRestore, What: "Restore the number of replicas",
		Why: "PD then copies the regions to new stores, and does not move them",
		Warnings: []string{"until the new stores run, ADD INDEX, BR and Lightning can wait " +
			"for the missing replicas: docs/runbooks/replicas.md"}}
	for _, relaxing := range s.steps {
		for _, r := range relaxing.Relaxed {
			if r.lowersVoters() {
				step.Relaxed = append(step.Relaxed, r)
				s.addRequests(&step, r.request)
			}
		}
	}
	if step.Automatic() {
		s.add(step)
	}
}

func (p Step) laterCommands() (commands []string) {
	for _, r := range p.Relaxed {
		commands = append(commands, r.Command)
	}
	if commands == nil {
		return []string{p.LaterCommand}
	}
	return commands
}

// OpenIn returns the part of a Reversal that PD still needs. It has no commands if that is none.
//
// The step of addRestoreReplicas has a request for each part, which would overwrite newer rules. So
// a part of it counts only if PD still has all its relaxed rules.
func (p Step) OpenIn(pd *pdstate.ClusterState) Step {
	inPD, isolation := map[string]bool{}, ""
	for _, set := range splitRules(pd.Rules) {
		inPD[set.digest()], inPD[scopeOf(set[0])] = true, true
		if set.isDefault() {
			isolation = set[0].IsolationLevel
		}
	}
	open := Step{Kind: p.Kind, What: p.What}
	for i, r := range p.Relaxed[:min(len(p.Relaxed), len(p.Commands))] {
		hasSettings := r.MaxReplicas != 0 && r.MaxReplicas == pd.MaxReplicas &&
			r.Isolation == isolation && !pd.OwnDefaultRule
		hasRules := slices.ContainsFunc(r.Digests, func(digest string) bool { return inPD[digest] })
		if p.Automatic() {
			hasRules = hasRules && !slices.ContainsFunc(r.Digests,
				func(digest string) bool { return !inPD[digest] })
		}
		if hasSettings || hasRules || r.Deleted != "" && !inPD[r.Deleted] ||
			r.Majority && pd.Sites == nil {
			open.Relaxed = append(open.Relaxed, r)
			open.Commands = append(open.Commands, p.Commands[i])
			if p.Automatic() {
				open.Requests = append(open.Requests, p.Requests[i])
			}
		}
	}
	open.Warnings = listEffects(untilThen, open.Relaxed)
	return open
}

const untilThen = "until then, "

// listEffects returns a line for each of the first relaxations.
func listEffects(prefix string, all []Relaxation) (lines []string) {
	for _, r := range all {
		lines = append(lines, prefix+r.Effect)
	}
	const most = 10
	return humanize.First(slices.Compact(lines), most)
}

// digestFilter computes ruleSet.digest from PD's answers. It leaves out the fields that PD sets by
// itself, and one that older releases of PD lack.
const digestFilter = `grep -vE '"(version|create_timestamp|is_witness)":' | tr -dc A-Za-z0-9 | ` +
	"sha256sum"

// digest returns a hash of the letters and digits in the JSON of the rules.
func (set ruleSet) digest() string {
	var text []byte
	for _, r := range set {
		r.IsWitness = false
		text = append(text, strings.Replace(post("", r).Body, `"is_witness":false`, "", 1)...)
	}
	text = slices.DeleteFunc(text, func(c byte) bool {
		return (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z')
	})
	return fmt.Sprintf("%.6x", sha256.Sum256(text))
}

// restoreRules returns the command that replaces a relaxed set by the old one. It does nothing if
// any rule of either set has changed since.
func (s *stepBuilder) restoreRules(old, relaxed ruleSet) string {
	var ids []string
	for _, r := range slices.Concat(relaxed, old.without(relaxed)) {
		ids = append(ids, placement.EscapePath(r.ID))
	}
	// curl asks for each id in the braces. With -f, it prints nothing for a deleted rule.
	rules := s.curlGet("config/rule/%s/{%s}", placement.EscapePath(old[0].GroupID),
		strings.Join(ids, ","))
	return rules + " -sf | " + digestFilter + " | grep -q ^" + relaxed.digest() + " && " +
		s.curl(post("config/rules/batch", replaceRules(relaxed, old)))
}

// restoreSettings returns the command that gives PD its old replication settings, if it still has
// the relaxed ones.
func (s *stepBuilder) restoreSettings(old, relaxed pdstate.Rule) string {
	now := s.curlGet("config/replicate") + " -sS"
	pattern := fmt.Sprintf(`"max-replicas": %d,`, relaxed.Count)
	if old.IsolationLevel != relaxed.IsolationLevel {
		now, pattern = now+` | tr -d '\n'`, pattern+`.*"isolation-level": ""`
	}
	return now + " | grep -q " + hint.Quote(pattern) + " && " +
		s.curl(replaceSettings(relaxed, old))
}
