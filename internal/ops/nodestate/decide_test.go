package nodestate

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

const clusterID, storeID = 77, 5

// site is one kind of deployment. The tests are about its store with storeID, and the servers
// beside it. Another store is sound.
type site struct {
	name                         string
	sound, store, member, client deploy.Node
}

var sites = []site{
	{"tiup", deploy.Node{Role: deploy.TiKV, Host: "h1", Port: 1, Advertised: "h1:1"},
		deploy.Node{Role: deploy.TiKV, Host: "h2", Port: 1, Advertised: "h2:1"},
		deploy.Node{Role: deploy.PD, Host: "h2", Port: 2},
		deploy.Node{Role: deploy.TiDB, Host: "h2", Port: 3}},
	{"Kubernetes", deploy.Node{Role: deploy.TiKV, Host: "kv-0", Advertised: "kv-0.ns:1"},
		deploy.Node{Role: deploy.TiKV, Host: "kv-1", Advertised: "kv-1.ns:1"},
		deploy.Node{Role: deploy.PD, Host: "pd-0"}, deploy.Node{Role: deploy.TiDB, Host: "db-0"}},
}

func (s site) facts(sight Sight) Facts {
	return Facts{Nodes: deploy.Nodes{s.store, s.sound, s.member, s.client},
		Operator: Operator{EntireCluster: true},
		PD: pdstate.ClusterState{ClusterID: clusterID, Stores: []pdstate.Store{
			{ID: storeID, Address: s.store.Advertised}, {ID: 1, Address: s.sound.Advertised}}},
		Seen: map[deploy.Node]Sight{s.store: sight,
			s.sound: {Store: 1, Cluster: clusterID, HasReplicas: true}}}
}

// sights are the columns of the table: what the node says.
var sights = map[string]Sight{
	"data":    {Store: storeID, Cluster: clusterID, HasReplicas: true},
	"runs":    {Store: storeID, Cluster: clusterID, HasReplicas: true, Runs: true},
	"nokey":   {Obstacle: "no master key"},
	"ruined":  {},
	"new":     {Store: 99, Cluster: clusterID},
	"later":   {Store: 99, Cluster: clusterID, HasReplicas: true},
	"alien":   {Store: 98, Cluster: 1, HasReplicas: true},
	"twin":    {Store: storeID, Cluster: 1, HasReplicas: true},
	"empty":   {Empty: true},
	"noclaim": {Err: errors.Join(transport.ErrUnreachable, deploy.ErrNoVolume)},
	"nomount": {Err: errors.Join(transport.ErrUnreachable, deploy.ErrNoMount)},
	"silent":  {Err: transport.ErrUnreachable},
	"cut":     {Err: transport.ErrUnreachable, HasAnswered: true},
	"refuses": {Err: transport.ErrRefused},
}

// statements make the rows: what the operator, the deployment, PD and the last repair say. The
// store is f.Nodes[0].
var statements = map[string]func(f *Facts){
	"nothing": func(*Facts) {},
	"without": func(f *Facts) { f.Operator.Without = f.Nodes[:1] },
	"failed":  func(f *Facts) { f.Operator.FailedStores = f.Nodes[:1] },
	"id":      func(f *Facts) { f.Operator.FailedIDs = []uint64{storeID} },
	"named":   func(f *Facts) { f.Operator.Named, f.Operator.EntireCluster = f.Nodes[:1], false },
	"held":    func(f *Facts) { f.OutsideHold = f.Nodes[:1] },
	"nopd":    func(f *Facts) { f.PD = pdstate.ClusterState{} },
	"lost": func(f *Facts) {
		f.Last.LastRepair = steps.LastRepair{ID: "r", LostNodes: f.Nodes[:1].IDs(),
			FailedStores: []uint64{storeID}, Highest: storeID, ClusterID: clusterID, InPlace: true}
	},
	// The repair knows only a higher id, and has kept another store, or this one.
	"unnamed": func(f *Facts) {
		f.Last.FailedStores, f.Last.Highest, f.Last.KeptStores = []uint64{8}, 8, []uint64{1}
	},
	"moved":     func(f *Facts) { f.Last.KeptStores = []uint64{storeID} },
	"ran":       func(f *Facts) { f.Last.InPlace, f.Last.Started = false, true },
	"accepted":  func(f *Facts) { f.Last.LivingNodes = f.Last.LostNodes },
	"forgotten": func(f *Facts) { f.Forgotten, f.Nodes = f.Nodes[:1], f.Nodes[1:] },
	"restored":  func(f *Facts) { f.KeptPD = f.PD },
	"replaced": func(f *Facts) {
		f.KeptPD.Stores = []pdstate.Store{{ID: 99, Address: f.Nodes[0].Advertised}}
	},
	"discard": func(f *Facts) { f.Last.InPlace, f.Last.Discarded = false, true },
	"undone":  func(f *Facts) { f.Last.InPlace, f.Last.Undone = false, true },
	"status":  func(f *Facts) { f.Last.BindsIfUndone = true },
	"buried": func(f *Facts) {
		if len(f.PD.Stores) > 0 {
			f.PD.Stores[0].State = pdstate.StoreTombstone
		}
	},
	"out": func(f *Facts) { f.changeStore(func(n *deploy.Node) { n.New = true }) },
	"in":  func(f *Facts) { f.changeStore(func(n *deploy.Node) { n.Offline = true }) },
}

func (f *Facts) changeStore(change func(*deploy.Node)) {
	sight := f.Seen[f.Nodes[0]]
	change(&f.Nodes[0])
	f.Seen[f.Nodes[0]] = sight
}

var letters = map[State]string{Usable: ".", Excluded: "X", Failed: "F", OutsideRepair: "O",
	Lost: "L", Unused: "U", OnLostHost: "H", Silent: "S", Unmountable: "M", Empty: "E",
	Blocked: "B"}

// table has the state of the store, as one of letters. "!" is the refusal living-store.
const table = `
                   data runs nokey ruined new later alien empty noclaim nomount silent cut refuses
nothing            .    .    .     .      .   .     .     E     E       M       S      B   B
without            X    X    X     X      X   X     X     X     X       X       X      X   X
failed             F!   F!   F!    F      F   F!    F     F     F       F       F      F!  F!
failed+nopd        F!   F!   F!    F      F   F!    F     F     F       F       F      F!  F!
failed+buried      F!   F!   F!    F      F   F!    F     F     F       F       F      F!  F!
failed+without     X!   X!   X!    X      X   X!    X     X     X       X       X      X!  X!
id                 F!   F!   F!    F      F   .     F     F     F       F       F      F!  F!
id+nopd            F!   F!   .     .      .   .     .     F     F       F       F      B   B
id+buried          F!   F!   .     .      .   .     .     F     F       F       F      B   B
id+without         X!   X!   X!    X      X   X     X     X     X       X       X      X!  X!
id+without+nopd    X!   X!   X     X      X   X     X     X     X       X       X      X   X
held               O    O    O     O      O   O     O     O     O       O       O      O   O
held+named         .    .    .     .      .   .     .     E     E       M       S      B   B
lost               L    L    L     L      L   L     L     L     L       L       L      L   L
lost+id            L    L    L     L      L   L     L     L     L       L       L      L   L
lost+failed        F    F    F     F      F   F     F     F     F       F       F      F   F
lost+named         .    .    .     .      .   .     .     E     E       M       S      B   B
lost+ran           L    L    L     L      .   .     .     L     L       L       L      B   L
lost+ran+replaced  L    L    .     .      .   .     .     E     E       M       S      B   B
lost+ran+failed    F    F    F!    F      F   F!    F     F     F       F       F      F!  F!
lost+discard       .    .    .     .      .   .     .     L     L       L       L      B   L
lost+undone        .    .    .     .      .   .     .     E     E       M       S      B   B
lost+undone+status O    .    O     O      .   .     .     O     O       O       O      B   O
lost+undone+failed F!   F!   F!    F      F   F!    F     F     F       F       F      F!  F!
out                .    .    .     .      .   .     .     U     U       M       S      B   B
out+named          .    .    .     .      .   .     .     E     E       M       S      B   B
in                 .    .    .     .      .   .     .     E     E       M       S      B   B
in+buried          U    U    U     U      U   U     U     U     U       U       U      U   U`

func (s site) decide(sight string, said ...string) Status {
	f := s.facts(sights[sight])
	for _, name := range said {
		statements[name](&f)
	}
	return Decide(f).Of(f.Nodes[0])
}

func TestTable(t *testing.T) {
	rows := strings.Split(table, "\n")[1:]
	for _, s := range sites {
		for _, row := range rows[1:] {
			cells := strings.Fields(row)
			for i, sight := range strings.Fields(rows[0]) {
				v := s.decide(sight, strings.Split(cells[0], "+")...)
				got := letters[v.State]
				if v.Living != nil {
					got += "!"
				}
				if got != cells[1+i] || (v.Evidence == "") != (v.State == Usable) {
					t.Errorf("%s, %s, %s: %s (%s), want %s", s.name, cells[0], sight, got,
						v.Evidence, cells[1+i])
				}
			}
		}
	}
}

// Whatever else is said: a node that has answered is not gone, and a store with its data is given
// up only by a flag or by an earlier repair.
func TestAllCombinations(t *testing.T) {
	order := strings.Fields("in out without failed id named held nopd buried lost ran discard undone")
	for mask := range 1 << len(order) {
		has := func(name string) bool { return mask>>slices.Index(order, name)&1 == 1 }
		said := slices.DeleteFunc(slices.Clone(order), func(name string) bool { return !has(name) })
		isGivenUp := (has("failed") || has("id")) && (!has("lost") || has("undone"))
		for _, sight := range []string{"data", "runs", "cut", "refuses"} {
			v, other := sites[0].decide(sight, said...), sites[1].decide(sight, said...)
			mustRefuse := isGivenUp && (v.State == Failed || sights[sight].Err == nil)
			if v.State.IsGone() || v.State != other.State || mustRefuse && v.Living == nil {
				t.Fatalf("%s, %s: %+v, and on Kubernetes %+v", said, sight, v, other)
			}
		}
	}
}

func TestServersBesideAStore(t *testing.T) {
	for _, c := range []struct {
		said, sight string
		// want has the member of PD and the client; under tiup, and then on Kubernetes.
		want string
	}{
		{"nothing", "silent", ".S.."}, {"nothing", "empty", "...."}, {"nothing", "cut", "...."},
		{"without", "silent", "...."},
		{"failed", "silent", "HH.."}, {"failed", "empty", "...."}, {"failed", "cut", "...."},
		{"id", "silent", "HH.."}, {"lost", "silent", "HH.."}, {"lost", "data", "...."},
	} {
		got := ""
		for _, s := range sites {
			f := s.facts(sights[c.sight])
			statements[c.said](&f)
			all := Decide(f)
			got += letters[all.Of(s.member).State] + letters[all.Of(s.client).State]
		}
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestIDsAreMatchedByCountOnlyIfThatFits(t *testing.T) {
	for _, s := range sites {
		f := s.facts(sights["silent"])
		f.PD, f.Operator.FailedIDs = pdstate.ClusterState{}, []uint64{storeID, 6}
		if out := Decide(f).LeftOut(); len(out) > 0 {
			t.Errorf("%s: two ids give up %s", s.name, out.IDs())
		}
	}
}

// A command for one store looks at no other node. After a finished repair, it must not assume that
// the others are still lost, or it would take that store for the entire cluster.
func TestUnseenNodesAreLostOnlyUntilTiKVRuns(t *testing.T) {
	for _, s := range sites {
		for since, want := range map[string]int{"nothing": 2, "ran": 0, "discard": 0} {
			f := s.facts(Sight{})
			statements["lost"](&f)
			statements[since](&f)
			f.Last.LostNodes = append(f.Last.LostNodes, s.member.ID())
			f.Operator, f.Seen = Operator{Named: deploy.Nodes{s.sound}}, nil
			if lost := Decide(f).In(Lost); len(lost) != want {
				t.Errorf("%s, %s: %s are lost", s.name, since, lost.IDs())
			}
		}
	}
}
