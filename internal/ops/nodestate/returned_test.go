package nodestate

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// returnTable says whether the lost store has returned (R), or may have (H, for hidden).
const returnTable = `
                           data runs nokey ruined new later twin empty noclaim nomount silent cut refuses
nothing                    .    .    .     .      .   .     .    .     .       .       .      .   .
lost                       R    R    H     .      .   .     .    .     .       .       .      H   H
lost+without               R    R    H     .      .   .     .    .     .       .       .      H   H
lost+unnamed               R    R    H     .      .   .     .    .     .       .       .      H   H
lost+unnamed+ran           R    R    H     .      .   .     .    .     .       .       .      H   H
lost+unnamed+moved         .    .    H     .      .   .     .    .     .       .       .      H   H
lost+accepted              .    .    .     .      .   .     .    .     .       .       .      .   .
lost+undone                .    .    .     .      .   .     .    .     .       .       .      .   .
lost+ran                   R    R    H     .      .   .     .    .     .       .       .      H   H
lost+ran+forgotten         R    R    H     .      .   .     .    .     .       .       .      H   H
lost+ran+replaced          R    R    .     .      .   .     .    .     .       .       .      .   .
lost+discard               .    .    .     .      .   .     .    .     .       .       .      .   .
lost+ran+discard           R    R    H     .      .   .     .    .     .       .       .      H   H
lost+ran+discard+restored  .    .    H     .      .   .     .    .     .       .       .      H   H`

func TestReturnedStores(t *testing.T) {
	rows := strings.Split(returnTable, "\n")[1:]
	for _, s := range sites {
		for _, row := range rows[1:] {
			cells := strings.Fields(row)
			for i, sight := range strings.Fields(rows[0]) {
				f := s.facts(sights[sight])
				for name := range strings.SplitSeq(cells[0], "+") {
					statements[name](&f)
				}
				r := FindReturns(f)
				got := strings.Repeat("R", len(r.Stores)) + strings.Repeat("H", len(r.Hidden))
				if got != strings.Trim(cells[1+i], ".") {
					t.Errorf("%s, %s, %s: %q, want %s", s.name, cells[0], sight, got, cells[1+i])
				}
			}
		}
	}
}

// The advice stops a returned member, so it must never name one that PD needs.
func TestReturnedMembers(t *testing.T) {
	s, kept := sites[0], deploy.Node{Role: deploy.PD, Host: "h1", Port: 2, Name: "kept"}
	s.member.Name = "lost"
	for _, c := range []struct {
		store, member, listed string
		allLost, want         bool
	}{
		{store: "data", member: "data", listed: "kept", want: true},
		{store: "empty", member: "data", listed: "kept", want: true},
		{store: "data", member: "data", want: true},
		{store: "later", member: "data"},
		{store: "data", member: "empty", listed: "kept"},
		{store: "silent", member: "silent", listed: "kept"},
		{store: "data", member: "data", listed: "kept lost"},
		{store: "data", member: "data", allLost: true},
	} {
		f := s.facts(sights[c.store])
		statements["lost"](&f)
		statements["ran"](&f)
		f.Last.LostNodes, f.Seen[s.member] = f.Nodes.Named("h2").IDs(), sights[c.member]
		if !c.allLost {
			f.Nodes = append(f.Nodes, kept)
		}
		for name := range strings.FieldsSeq(c.listed) {
			f.KeptPD.EtcdMembers = append(f.KeptPD.EtcdMembers, pdstate.EtcdMember{Name: name})
		}
		r := FindReturns(f)
		if (len(r.Members) == 1) != c.want || (len(r.Clients) == 1) != (c.want ||
			c.store == "data") {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}
