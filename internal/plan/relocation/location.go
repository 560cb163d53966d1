// Package relocation decides whether the directories of a cluster are where they last ran.
//
// A restored copy has the ids and the addresses of its original, and can destroy it. No file tells
// a copy from a cluster that has merely moved, so the two are treated alike.
package relocation

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// Kind says where the directories are.
type Kind int

// The kinds.
const (
	// Unknown: there is no evidence, or it conflicts. The volumes of a container look like this.
	Unknown Kind = iota
	Same
	Moved
)

// Dir is one directory, as its host sees it. Both pointers are nil if it tells nothing.
type Dir struct {
	Name   string
	Store  *Store
	Member *Member
	// Linked: a linked copy shares files into which the server would write.
	Linked bool
}

// Store compares the last_tikv.toml of a store with its host.
type Store struct {
	Address string
	Owner   Owner
	// HasOtherPath: TiKV last saw the store at another path. HasTwin: a second directory with the
	// same address is still at that path.
	HasOtherPath, HasTwin bool
	// IsCleaned: last_tikv.toml has been set aside, so that TiKV accepts a new path.
	IsCleaned bool
}

// Owner says who has the last address of a store.
type Owner int

// The owners.
const (
	UnknownOwner Owner = iota
	ThisHost
	OtherHost
	// Container: the address is not of this host, and in a range that Docker and Podman give out.
	Container
	// UnresolvedName and LoopbackName prove nothing. The second is a name other than localhost that
	// has only loopback addresses.
	UnresolvedName
	LoopbackName
)

// Member is a directory of PD. Only a stopped member with data has the three lists.
type Member struct {
	// IsRetired: resume has moved its files aside.
	Runs, IsRetired bool

	Stores   []pdstate.Store
	PeerURLs []string
	Tasks    []pdstate.ReplicationTask
}

// Status is the location of a cluster, with its evidence. The zero value is Unknown.
type Status struct {
	Kind Kind
	Dirs []Dir
	// Doubt says why the Kind is Unknown. It is empty if nobody has looked at the entire cluster.
	Doubt Doubt
	// Basis says why the Kind is Moved.
	Basis Basis
}

// Doubt is the reason why the evidence decides nothing.
type Doubt struct {
	Cause Cause
	// Address is that of a store whose host name is the cause.
	Address string
}

// Exists is false for the zero value.
func (d Doubt) Exists() bool { return d.Cause != 0 }

// Cause is the kind of a Doubt.
type Cause int

// The causes. If several apply, a Doubt has the last one.
const (
	NoAddress Cause = iota + 1
	OtherPath
	NameIsLoopback
	NameIsUnresolved
	StoresDisagree
)

// Basis is the reason why a cluster counts as moved.
type Basis int

// The bases.
const (
	ByDirs Basis = iota
	// ByOperator: resume has got the Flag.
	ByOperator
)

// DeclareCopy returns the location of a cluster that the operator calls a copy.
func (f Status) DeclareCopy() Status { return Status{Kind: Moved, Dirs: f.Dirs, Basis: ByOperator} }

// HasMoved tells whether the cluster has moved, or is a copy.
func (f Status) HasMoved() bool { return f.Kind == Moved }

// OfHosts decides without a deployment. The stores that tell anything must agree.
func OfHosts(dirs []Dir) Status {
	f, found := Status{Dirs: dirs}, map[Kind]bool{}
	for _, d := range dirs {
		if d.Store != nil {
			found[d.Store.locate()] = true
		}
	}
	switch inPD := f.addressesInPD(); {
	case len(inPD) > 0 && !slices.ContainsFunc(inPD, isUsable):
		f.Kind = Moved // resume has isolated PD, and no store has started since
	case found[Moved] && !found[Same]:
		f.Kind = Moved
	case found[Same] && !found[Moved]:
		// A start that fails at a new address also writes last_tikv.toml, but does not reach PD.
		f.Kind = cmp.Or(compare(inPD, f.addressesInStores()), Same)
	case found[Same]:
		f.Doubt.Cause = StoresDisagree
	default:
		f.Doubt = findDoubt(dirs)
	}
	return f
}

// findDoubt returns why no store shows its location.
func findDoubt(dirs []Dir) Doubt {
	doubt := Doubt{Cause: NoAddress}
	for _, d := range dirs {
		var cause Cause
		switch s := d.Store; {
		case s == nil:
		case s.Owner == UnresolvedName:
			cause = NameIsUnresolved
		case s.Owner == LoopbackName:
			cause = NameIsLoopback
		case s.HasOtherPath:
			cause = OtherPath
		}
		if cause > doubt.Cause {
			doubt = Doubt{Cause: cause, Address: d.Store.Address}
		}
	}
	return doubt
}

func (s Store) locate() Kind {
	switch {
	case s.HasTwin, s.Owner == OtherHost:
		return Moved
	case s.HasOtherPath: // a container may mount it at the old path
		return Unknown
	case s.Owner == Container: // with the same path, a network of real hosts is more likely
		return Moved
	case s.Owner == ThisHost:
		return Same
	}
	return Unknown
}

// OfDeployment compares the last addresses of the stores with those that a deployment gives them.
// It prefers PD's records, because a supervisor may have let TiKV rewrite last_tikv.toml.
func OfDeployment(dirs []Dir, deployed []string) Status {
	f := Status{Dirs: dirs}
	last := f.addressesInPD()
	if len(last) == 0 {
		last = f.addressesInStores()
	}
	// Pods cannot serve each other on loopback, so such a record says nothing about them.
	if slices.ContainsFunc(deployed, podSuffix.MatchString) {
		last = slices.DeleteFunc(last, func(a string) bool { return strings.HasPrefix(a, "127.") })
	}
	f.Kind = compare(last, deployed)
	// A copy in another network can have the old addresses. Then only new paths may give it away.
	hasOldPath := func(d Dir) bool { return d.Store != nil && !d.Store.HasOtherPath }
	switch doubt := findDoubt(dirs); {
	case f.Kind == Unknown:
		f.Doubt.Cause = NoAddress
	case f.Kind == Same && doubt.Cause == OtherPath && !slices.ContainsFunc(dirs, hasOldPath):
		f.Kind, f.Doubt = Unknown, doubt
	}
	return f
}

// compare returns Same if one address is in both lists: a copy cannot share any with an original
// that it reaches. The other stores may be lost, or new.
func compare(last, present []string) Kind {
	if len(last) == 0 || len(present) == 0 {
		return Unknown
	}
	isPresent := map[string]bool{}
	for _, address := range present {
		isPresent[normalize(address)] = true
	}
	if slices.ContainsFunc(last, func(a string) bool { return isPresent[normalize(a)] }) {
		return Same
	}
	return Moved
}

// podSuffix matches what follows POD.SERVICE.NAMESPACE in the address of a pod.
var podSuffix = regexp.MustCompile(`(-peer\.[^.:]+)(\.svc[^:]*)?:`)

// normalize drops the cluster domain of a pod, which can change while the pod stays.
func normalize(address string) string {
	return podSuffix.ReplaceAllString(strings.ToLower(address), "$1:")
}

func isUsable(address string) bool { return !strings.HasSuffix(address, pdstate.NoAddress) }

// members returns the directories of PD.
func (f Status) members() (all []Member) {
	for _, d := range f.Dirs {
		if d.Member != nil {
			all = append(all, *d.Member)
		}
	}
	return all
}

func (f Status) addressesInPD() (addresses []string) {
	for _, m := range f.members() {
		for _, s := range m.Stores {
			if s.State != pdstate.StoreTombstone {
				addresses = append(addresses, s.Address)
			}
		}
	}
	return addresses
}

func (f Status) addressesInStores() (addresses []string) {
	for _, d := range f.Dirs {
		if d.Store != nil && d.Store.Address != "" {
			addresses = append(addresses, d.Store.Address)
		}
	}
	return addresses
}

// OldStores returns the addresses at which the stores last ran.
func (f Status) OldStores() []string {
	if known := sortUsable(f.addressesInPD()); len(known) > 0 {
		return known
	}
	return sortUsable(f.addressesInStores())
}

func sortUsable(addresses []string) []string {
	addresses = slices.DeleteFunc(addresses, func(a string) bool { return !isUsable(a) })
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// Names returns the directories that pass a test, such as Dir.IsMember.
func (f Status) Names(passes func(Dir) bool) (names []string) {
	for _, d := range f.Dirs {
		if passes(d) {
			names = append(names, d.Name)
		}
	}
	return names
}

// IsLinked tells whether a start on the directory would change a linked copy of it.
func (d Dir) IsLinked() bool { return d.Linked && !d.IsRunningMember() }

// IsMember tells whether the directory belongs to PD.
func (d Dir) IsMember() bool { return d.Member != nil }

// IsRunningMember tells whether PD runs on the directory.
func (d Dir) IsRunningMember() bool { return d.IsMember() && d.Member.Runs }

// IsStoppedMember tells whether the directory has the files of a PD that does not run.
func (d Dir) IsStoppedMember() bool { return d.IsMember() && !d.Member.Runs && !d.Member.IsRetired }

// HasStaleConfig tells whether TiKV would refuse to start at the present path of a store.
func (d Dir) HasStaleConfig() bool {
	return d.Store != nil && d.Store.HasOtherPath && !d.Store.IsCleaned
}
