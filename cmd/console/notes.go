package console

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/tikv-repair/tikv-repair/remote"
)

// note is a message of a far end. One with a kind is counted on the control host.
type note struct {
	Text    string
	Kind    string `json:",omitempty"`
	Limit   int    `json:",omitempty"`
	Warning bool   `json:",omitempty"`
}

// Repeat prints a message that every store may cause. Without --verbose, it prints only the first
// limit messages of a kind, on whichever hosts they arise.
func (a *App) Repeat(kind string, limit int, warning bool, text string) {
	n := note{text, kind, limit, warning}
	if a.Hosts.notes != nil {
		_ = sendNote(a.Hosts.notes, n) // it is kept in memory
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

func sendNote(w io.Writer, n note) error { return json.NewEncoder(w).Encode(n) }

// printNotes prints messages of a far end.
func (a *App) printNotes(s *remote.Session, notes string) {
	host := s.Host + ": "
	for d := json.NewDecoder(strings.NewReader(notes)); ; {
		var n note
		if d.Decode(&n) != nil {
			return
		}
		if n.Kind != "" {
			n.Text = host + n.Text
			a.repeat(n)
			continue
		}
		for line := range strings.Lines(n.Text) {
			fmt.Fprint(a.Stderr, host+line)
		}
		a.Log.Info(strings.TrimSpace(n.Text), "host", s.Host)
	}
}
