package restart

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/internal/schema/pdschema"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// This file has the way back from temporary steps. Days may pass until the operator takes it, so no
// command may overwrite a newer rule.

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
}

// Reversal returns the steps with which the operator reverts a temporary step; none for others.
func (p Step) Reversal() []Step {
	if p.Later == "" {
		return nil
	}
	back := Step{Kind: KindRestore, What: strings.ToUpper(p.Later[:1]) + p.Later[1:],
		Commands: p.laterCommands(), Relaxed: p.Relaxed}
	if p.Automatic() && p.setting() == "replication-mode" {
		back.Relaxed = []Relaxation{
			{Effect: "DR Auto-Sync is off", Command: p.LaterCommand, Majority: true}}
	}
	back.Warnings = listEffects(untilThen, back.Relaxed)
	return []Step{back}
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
func (p Step) OpenIn(pd *pdstate.Summary) Step {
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
		if hasSettings || hasRules || r.Deleted != "" && !inPD[r.Deleted] ||
			r.Majority && pd.Sites == nil {
			open.Relaxed = append(open.Relaxed, r)
			open.Commands = append(open.Commands, p.Commands[i])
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
	return shortenList(slices.Compact(lines), most)
}

func shortenList(all []string, most int) []string {
	if len(all) <= most {
		return all
	}
	return append(all[:most:most], fmt.Sprintf("and %d more", len(all)-most))
}

// digestFilter computes ruleSet.digest from PD's answers. It leaves out the fields that PD sets by
// itself, and one that older releases lack.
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
		ids = append(ids, pdschema.EscapePath(r.ID))
	}
	// curl asks for each id in the braces. With -f, it prints nothing for a deleted rule.
	rules := s.curlGet("config/rule/%s/{%s}", pdschema.EscapePath(old[0].GroupID),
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
	return now + " | grep -q " + advice.Quote(pattern) + " && " +
		s.curl(replaceSettings(relaxed, old))
}
