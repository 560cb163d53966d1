package term

import (
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// note is a message that a far end, the process beside a remote store, sends to the control host.
// It is plain Text, a call of Repeat (Kind is set), or a call of SayDamage (Damage is set). The
// control host counts the last two for all stores together.
type note struct {
	Text    string
	Kind    string          `json:",omitempty"`
	Limit   int             `json:",omitempty"`
	Warning bool            `json:",omitempty"`
	Damage  *problem.Record `json:",omitempty"`
}

// Repeat prints a message that every store may cause. Without --verbose, it prints only the first
// limit messages of a kind, on whichever hosts they arise.
func (a *App) Repeat(kind string, limit int, warning bool, text string) {
	n := note{Text: text, Kind: kind, Limit: limit, Warning: warning}
	if a.Hosts.notes != nil {
		_ = sendNote(a.Hosts.notes, n) // this is a far end, whose notes are a buffer in memory
	} else {
		a.repeat(n)
	}
}

func (a *App) repeat(n note) {
	a.Hosts.mu.Lock()
	if a.Hosts.repeats == nil {
		a.Hosts.repeats = map[string]int{}
	}
	a.Hosts.repeats[n.Kind]++
	count := a.Hosts.repeats[n.Kind]
	a.Hosts.mu.Unlock()
	switch {
	case count == n.Limit+1 && !a.Verbose:
		a.Say("and more of this kind; --verbose lists all")
	case count > n.Limit && !a.Verbose:
	case n.Warning:
		a.Warn("%s", n.Text)
	default:
		a.Say("note: %s", n.Text)
	}
}

// damageTally records which problems sayDamage has printed, and which it has only counted.
type damageTally struct {
	// shown counts the printed problems. names and steps have their names and next steps.
	shown        int
	names, steps map[string]bool
	// hidden counts the other problems by name, until printHiddenDamage reports them.
	hidden map[string]int
}

// SayDamage prints damage that a command has met while it read a store. Without --verbose, it
// prints the first problems, the first of each name, and each next step once. It counts the others.
func (a *App) SayDamage(p problem.Record) {
	if a.Hosts.notes != nil {
		if p.Advice != nil {
			p.Advice = a.Spell(p.Advice) // only this end knows the host of its directories
		}
		_ = sendNote(a.Hosts.notes, note{Damage: &p}) // notes is a buffer in memory
	} else {
		a.sayDamage("", p)
	}
}

// sayDamage is the part of SayDamage that runs on the control host. It puts host before the place
// of the problem.
func (a *App) sayDamage(host string, p problem.Record) {
	a.Hosts.mu.Lock()
	t := &a.Hosts.damage
	if t.names == nil {
		t.names, t.steps, t.hidden = map[string]bool{}, map[string]bool{}, map[string]int{}
	}
	// The first problem of each name is printed even beyond the limit.
	hide := !a.Verbose && t.shown >= problemsShown && t.names[p.Name]
	if hide {
		t.hidden[p.Name]++
	} else {
		t.shown, t.names[p.Name] = t.shown+1, true
		if t.steps[p.Next] && !a.Verbose {
			p.Next, p.Advice = "", nil
		} else {
			t.steps[p.Next] = true
		}
	}
	a.Hosts.mu.Unlock()
	if hide {
		return
	}
	if host != "" {
		p.Where = host + p.Where
	}
	a.printMessage(problems{p})
}

// printHiddenDamage prints how many problems of each name SayDamage has left out, and resets these
// counts.
func (a *App) printHiddenDamage() {
	a.Hosts.mu.Lock()
	hidden := maps.Clone(a.Hosts.damage.hidden)
	clear(a.Hosts.damage.hidden)
	a.Hosts.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(hidden)) {
		a.printMessage(remark(moreProblems(hidden[name], name)))
	}
}

func sendNote(w io.Writer, n note) error { return json.NewEncoder(w).Encode(n) }

// printNotes prints messages of a far end.
func (a *App) printNotes(s *transport.Session, notes string) {
	host := s.Host + ": "
	for d := json.NewDecoder(strings.NewReader(notes)); ; {
		var n note
		if d.Decode(&n) != nil {
			return
		}
		if n.Damage != nil {
			a.sayDamage(host, *n.Damage)
			continue
		}
		if n.Kind != "" {
			n.Text = host + n.Text
			a.repeat(n)
			continue
		}
		for line := range strings.Lines(n.Text) {
			a.printMessage(remark(host + strings.TrimSuffix(line, "\n")))
		}
		a.Log.Info(strings.TrimSpace(n.Text), "host", s.Host)
	}
}
