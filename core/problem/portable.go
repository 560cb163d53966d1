package problem

import (
	"encoding/json"
	"reflect"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Portable carries a Problem to another process of the same build, as from a far end to the control
// host. Problem is an interface, so Record alone cannot restore it. The embedded Record has the
// finished messages, and the fields of the concrete type in Details.
type Portable struct {
	Record
	// Type is the name of the problem's Go type, into which Unpack decodes the details.
	Type string `json:"type"`
}

// Pack returns problems as plain data.
func Pack(ps []Problem) []Portable {
	out := make([]Portable, len(ps))
	for i, j := range Describe(ps) {
		out[i] = Portable{j, reflect.TypeOf(ps[i]).String()}
	}
	return out
}

// Unpack returns a Problem with the same messages as in the sending process. The result is a
// wrapper: call Facts to get the concrete type. If that type is unknown, or its fields do not
// decode, the messages still work.
func (p Portable) Unpack() Problem {
	u := &unpacked{reported: reported{j: p.Record}}
	for _, kind := range allKinds {
		t := reflect.TypeOf(kind)
		if t.String() != p.Type {
			continue
		}
		facts := reflect.New(t.Elem()).Interface()
		if err := json.Unmarshal(p.Details, facts); err == nil {
			u.facts = facts.(Problem)
		}
	}
	return u
}

// unpacked is a problem from another process. It keeps the texts that it had there.
type unpacked struct {
	reported // implements Problem with the stored messages
	// facts is the problem with its own type, as Unpack has decoded it; nil if that has failed.
	facts Problem
}

// Facts returns a problem with its own type, such as *DamagedFile, even if it came from another
// process. Call it before a type assertion.
func Facts(p Problem) Problem {
	if u, ok := p.(*unpacked); ok && u.facts != nil {
		return u.facts
	}
	return p
}

// MapDirs returns the problem with each data directory of its next step replaced.
func (j Record) MapDirs(to func(dir string) string) Record {
	if j.Advice != nil {
		j.Advice = j.Advice.MapDirs(to)
		j.Next = j.Advice.String()
	}
	return j
}

// Spell rewrites the next step of each problem, in place, as the operator must type it.
func Spell(spell hint.Speller, lists ...[]Record) {
	for _, list := range lists {
		for i := range list {
			spell.Respell(&list[i].Advice, &list[i].Next)
		}
	}
}
