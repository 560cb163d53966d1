package relocation

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

func inPD(addresses ...string) Dir {
	m := new(Member)
	for _, address := range addresses {
		m.Stores = append(m.Stores, pdstate.Store{Address: address})
	}
	return Dir{Member: m}
}

func TestOfHosts(t *testing.T) {
	store := func(s Store) Dir {
		s.Address = "a:1"
		return Dir{Store: &s}
	}
	home, away := store(Store{Owner: ThisHost}), store(Store{Owner: OtherHost})
	mounted := store(Store{Owner: ThisHost, HasOtherPath: true})
	for name, c := range map[string]struct {
		want Kind
		dirs []Dir
	}{
		"nothing":                   {Unknown, []Dir{{}, inPD("a:1")}},
		"in place":                  {Same, []Dir{home, {}, inPD("a:1", "lost:1")}},
		"same path on another host": {Moved, []Dir{away}},
		"hosts in Docker's range":   {Moved, []Dir{store(Store{Owner: Container})}},
		"beside the original":       {Moved, []Dir{store(Store{Owner: ThisHost, HasTwin: true})}},
		"Docker, host network":      {Unknown, []Dir{mounted}},
		"Docker, bridge": {Unknown,
			[]Dir{store(Store{Owner: Container, HasOtherPath: true})}},
		"Docker, service name":       {Unknown, []Dir{store(Store{HasOtherPath: true})}},
		"unresolved name":            {Unknown, []Dir{store(Store{Owner: UnresolvedName})}},
		"name on loopback":           {Unknown, []Dir{store(Store{Owner: LoopbackName})}},
		"one name proves it":         {Same, []Dir{home, store(Store{Owner: LoopbackName})}},
		"one disk in another host":   {Unknown, []Dir{home, away}},
		"failed start at a new host": {Moved, []Dir{home, inPD("old:1")}},
		"isolated":                   {Moved, []Dir{mounted, inPD("store-1" + pdstate.NoAddress)}},
	} {
		f := OfHosts(c.dirs)
		if f.Kind != c.want || (f.Warnings() != nil) != (c.want == Moved) ||
			(f.Doubt.String() != "") != (c.want == Unknown) ||
			(f.TrustedURL("http://pd") != "") != (c.want == Same) {
			t.Errorf("%s: kind %d, want %d; warnings %q", name, f.Kind, c.want, f.Warnings())
		}
	}
}

func TestOfDeployment(t *testing.T) {
	const pod = "db-tikv-0.db-tikv-peer."
	rewritten := Dir{Store: &Store{Address: "new:1"}}
	remounted := Dir{Store: &Store{Address: "new:1", HasOtherPath: true}}
	for _, c := range []struct {
		want     Kind
		deployed string
		dirs     []Dir
	}{
		{Unknown, "new:1", nil},
		{Same, "A:1", []Dir{inPD("a:1", "store-2"+pdstate.NoAddress)}},
		{Moved, "a:2", []Dir{inPD("a:1")}},
		{Moved, "new:1", []Dir{rewritten, inPD("a:1")}},
		{Same, "new:1", []Dir{rewritten}},
		{Unknown, "new:1", []Dir{remounted}},
		{Same, "new:1", []Dir{remounted, rewritten}},
		{Moved, "newer:1", []Dir{remounted}},
		{Same, pod + "prod.svc:1", []Dir{inPD(pod + "prod.svc.cluster.local:1")}},
		{Moved, pod + "drill.svc:1", []Dir{inPD(pod + "prod.svc:1")}},
	} {
		got := OfDeployment(c.dirs, []string{c.deployed})
		if got.Kind != c.want || got.Doubt.Exists() != (c.want == Unknown) {
			t.Errorf("%s: %s, want %s; doubt %q", c.deployed, got.Kind, c.want, got.Doubt)
		}
	}
}
