package relocation

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// Runbook describes the restore of a copy.
const Runbook = "docs/runbooks/restore.md"

// Flag is the name of the flag with which the operator tells resume that the cluster is a copy.
const Flag = "isolate"

// String returns the word of --json.
func (k Kind) String() string {
	return map[Kind]string{Unknown: "unknown", Same: "unchanged", Moved: "moved"}[k]
}

// String returns the doubt as one sentence; "" if there is none.
func (d Doubt) String() string {
	name := d.Address[:max(0, strings.LastIndex(d.Address, ":"))]
	var why string
	switch d.Cause {
	case NoAddress:
		why = "the last addresses of the stores are not known"
	case OtherPath:
		why = "TiKV last ran at other paths"
	case NameIsLoopback:
		why = "the old host name " + name + " resolves to loopback, as it would on a clone"
	case NameIsUnresolved:
		why = "the old host name " + name + " does not resolve"
	case StoresDisagree:
		why = "some stores are in their old place, and others are not"
	default:
		return ""
	}
	return "cannot tell whether this cluster is a copy: " + why
}

// URLVariable stands for PD's client URL in a printed command, unless the cluster is known to be
// at the recorded one. A shell refuses the command while the variable is unset.
const URLVariable = `"${PD_URL:?}"`

// SetURL is the instruction for URLVariable.
const SetURL = "set PD_URL to the client URL of this cluster's PD"

// URLFlag returns the flag --pd-url. Its value is URLVariable if url is "".
func URLFlag(url string) []hint.Arg {
	if url == "" {
		return hint.Args("--pd-url " + URLVariable)
	}
	return hint.Args("--pd-url %s", url)
}

// QuoteURL returns PD's URL and a path as one word of a shell. url is "" if it is not known.
func QuoteURL(url, path string) string {
	switch {
	case url != "":
		return hint.Quote(url + path)
	case path != "":
		return URLVariable + hint.Quote(path)
	}
	return URLVariable
}

// TrustedURL returns the first of PD's recorded client URLs if the cluster is still there, and
// otherwise "".
func (f Status) TrustedURL(recorded ...string) string {
	if f.Kind != Same || len(recorded) == 0 {
		return ""
	}
	return recorded[0]
}

// Warnings returns the lines that must precede the start of any server; none unless it has moved.
func (f Status) Warnings() []string {
	if !f.HasMoved() {
		return nil
	}
	var peers, tasks []string
	for _, m := range f.members() {
		peers = append(peers, m.PeerURLs...)
		for _, task := range m.Tasks {
			tasks = append(tasks, task.String())
		}
	}
	claim := "This cluster has MOVED, or is a COPY"
	if f.Basis == ByOperator {
		claim = "Because of --" + Flag + ", resume treats this cluster as a COPY"
	}
	lines := []string{claim + ". If the original still runs, block the network between the two: " +
		"they have the same ids"}
	for _, list := range []struct {
		title string
		items []string
	}{{"old addresses of the stores", f.OldStores()}, {"old addresses of PD", sortUsable(peers)},
		{"inherited tasks", slices.Compact(slices.Sorted(slices.Values(tasks)))}} {
		if len(list.items) > 0 {
			const most = 6
			lines = append(lines, list.title+": "+humanize.List(list.items, most))
		}
	}
	return lines
}
