// Package problem has every problem that the tool can report: its name, its severity, what is wrong
// and what to do next.
//
// texts.txt has the words. The Go files have the severities and the facts.
package problem

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Severity orders problems by what they mean for the operator.
type Severity uint8

const (
	// Info: worth knowing; nothing stops.
	Info Severity = iota
	// Warning: the result is correct, but something is lost or needs work afterwards.
	Warning
	// Error: writing is refused unless the operator accepts exactly this problem.
	Error
	// Fatal: writing is refused; there is no way to accept it.
	Fatal
)

var severityNames = [...]string{"info", "warning", "error", "fatal"}

func (s Severity) String() string {
	if int(s) < len(severityNames) {
		return severityNames[s]
	}
	return fmt.Sprintf("severity %d", uint8(s))
}

// MarshalText gives the name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads the name.
func (s *Severity) UnmarshalText(b []byte) error {
	for i, name := range severityNames {
		if name == string(b) {
			*s = Severity(i)
			return nil
		}
	}
	return fmt.Errorf("unknown severity %q", b)
}

// Problem is something that the tool reports by name. Implementations are plain structs whose
// Record form carries the facts. What and Next put them into words.
type Problem interface {
	Name() string       // short and stable; what --force=<name> accepts
	Where() string      // store, region, key
	Severity() Severity // decides whether writing is refused
}

// forceable reports whether --force=<name> may accept a problem.
func forceable(p Problem) bool { return p.Severity() != Fatal }

// Blocks reports whether a problem refuses writing, given the names that the operator accepted.
func Blocks(p Problem, forced map[string]bool) bool {
	if p.Severity() == Error {
		return !forced[p.Name()]
	}
	return p.Severity() == Fatal
}

// Sort orders problems for printing: the worst first, then by name, place and text. The order
// depends on nothing else.
func Sort(ps []Problem) {
	slices.SortStableFunc(ps, func(a, b Problem) int {
		if a.Severity() != b.Severity() {
			return int(b.Severity()) - int(a.Severity())
		}
		if c := strings.Compare(a.Name(), b.Name()); c != 0 {
			return c
		}
		if c := naturalCompare(a.Where(), b.Where()); c != 0 {
			return c
		}
		return strings.Compare(What(a), What(b))
	})
}

// naturalCompare sorts "region 9" before "region 10".
func naturalCompare(a, b string) int {
	for len(a) > 0 && len(b) > 0 {
		na, nb := countLeadingDigits(a), countLeadingDigits(b)
		if na > 0 && nb > 0 {
			x, y := strings.TrimLeft(a[:na], "0"), strings.TrimLeft(b[:nb], "0")
			if len(x) != len(y) {
				return len(x) - len(y)
			}
			if c := strings.Compare(x, y); c != 0 {
				return c
			}
			a, b = a[na:], b[nb:]
			continue
		}
		if a[0] != b[0] {
			return int(a[0]) - int(b[0])
		}
		a, b = a[1:], b[1:]
	}
	return len(a) - len(b)
}

func countLeadingDigits(s string) int { return len(s) - len(strings.TrimLeft(s, "0123456789")) }

// Record is a problem as reports, plans and results hold it: what every problem has, and the facts
// of its own type below "details".
type Record struct {
	Name      string          `json:"name"`
	Severity  Severity        `json:"severity"`
	Where     string          `json:"where,omitempty"`
	What      string          `json:"what"`
	Next      string          `json:"next,omitempty"`
	Forceable bool            `json:"forceable"`
	Details   json.RawMessage `json:"details,omitempty"`
	// Advice is Next in structured form. It is absent if Next has no command and no flag.
	Advice hint.Message `json:"advice,omitempty"`
	// Lead are words that a screen has put at the beginning of What. Brief keeps them.
	Lead string `json:"-"`
}

// NextStep returns Next as a value.
func (j Record) NextStep() hint.Message {
	if j.Advice != nil {
		return j.Advice
	}
	return hint.Words(j.Next)
}

// Decode returns the facts of a record, such as Decode[WALDamage](j). ok is false if the record is
// another problem, or its facts do not decode.
func Decode[T any, P interface {
	*T
	Problem
}](j Record) (facts T, ok bool) {
	ok = j.Name == P(&facts).Name() && json.Unmarshal(j.Details, &facts) == nil
	return facts, ok
}

// ID identifies a problem by its name and its facts. Its words may differ between the reports of
// the same problem, and so may its place and its severity.
type ID struct{ name, details string }

// ID returns the identity of the problem.
func (j Record) ID() ID {
	compact, _ := json.Marshal(j.Details) // the details are valid JSON
	return ID{j.Name, string(compact)}
}

// Same tells whether two records have the same problem at the same place.
func (j Record) Same(other Record) bool { return j.Where == other.Where && j.ID() == other.ID() }

// Describe turns problems into their Record form, in the order given.
func Describe(ps []Problem) []Record {
	out := make([]Record, 0, len(ps))
	for _, p := range ps {
		details, err := json.Marshal(p)
		if err != nil {
			panic(err) // every field is plain data
		}
		next := Advice(p)
		out = append(out, Record{Name: p.Name(), Severity: p.Severity(), Where: p.Where(),
			What: What(p), Next: next.String(), Forceable: forceable(p), Details: details,
			Advice: next.IfTyped()})
	}
	return out
}

// reported is a problem from the report of a store. It keeps the texts of the report.
type reported struct {
	store uint64
	j     Record
}

// At makes a problem out of its Record form, and adds the store that reported it.
func (j Record) At(store uint64) Problem { return &reported{store, j} }

func (p *reported) Name() string         { return p.j.Name }
func (p *reported) Severity() Severity   { return p.j.Severity }
func (p *reported) What() string         { return p.j.What }
func (p *reported) Advice() hint.Message { return p.j.NextStep() }

// Where begins with the store, which some problems name themselves.
func (p *reported) Where() string {
	store := atStore(p.store)
	if first, _, _ := strings.Cut(p.j.Where, ", "); first == store {
		return p.j.Where
	}
	return joinPlace(store, p.j.Where)
}

// MarshalJSON gives the details of the report.
func (p *reported) MarshalJSON() ([]byte, error) {
	if len(p.j.Details) == 0 {
		return []byte("{}"), nil
	}
	return p.j.Details, nil
}

// allKinds has one problem of each type, without its facts.
var allKinds = []Problem{
	new(AboveMinResolved), new(ApplyStops), new(BadOverride), new(BadRecord), new(CertainLoss),
	new(ClusterGap), new(ClusterMix), new(ClusterOverlap), new(ClusterStart), new(ClusterVersion),
	new(FoundFile), new(UnlistedSST), new(StoresUnfit), new(RelaxedReplicas),
	new(DamagedFile), new(EncryptionLeftover), new(Fenced), new(Flashback), new(Hole),
	new(AddressTaken), new(PDRecovering), new(RemovedStore), new(StoreLabels), new(StoresBehindPD),
	new(FileOwner), new(GCStalled), new(NewStore), new(OrphanRegion), new(StaleLock),
	new(NewerRelease), new(NoMajority), new(OddReplica), new(PartialRewind),
	new(IngestedAfterT), new(JobAtT), new(ReusedIDs),
	new(IngestFile), new(LastReplica), new(LeftoverFiles), new(LogConflict), new(LostUndoFiles),
	new(LivingStore), new(LostIdentity), new(LowSpace),
	new(LostRegions), new(LostSchema), new(LostValue), new(LostVersions), new(LostWrites),
	new(MissingReport), new(MovedKeys),
	new(MissingValue), new(MostRowsLost), new(MultiStore), new(NeedsSnapshot), new(NotCommitted),
	new(NothingLeft), new(OrphanRow), new(OtherReplicas), new(OutsideData), new(PDBehindStore),
	new(OutdatedRows),
	new(DiskFull), new(PDHistories), new(RaftBacklog), new(RaftMove),
	new(PDDamage), new(PDIDs), new(PDNew), new(PDSchema), new(PDStart),
	new(PendingPod), new(NoSQL), new(NoData), new(OldDataUnread), new(OtherDirectory),
	new(PDEmptied), new(PDMoved), new(PDRemoved), new(PDUnjoined), new(PDUnlisted),
	new(PanicMark), new(PendingFile), new(PlanFault), new(RaftEntries), new(RaftLogDamage),
	new(RawData), new(RefusedCopy), new(RefusedSetting), new(RegionDisagree), new(RegionGap),
	new(RegionLeftover), new(RegionOverlap), new(RegionStart), new(RegionStartLine),
	new(RegionState), new(RegionTransition), new(RepeatedSequence), new(ReplicaKeptOut),
	new(ReportMismatch), new(ReturnedStore), new(RewoundBefore), new(RowsNotSaved),
	new(RecreatedRegion), new(RowsDeleted), new(RowsNotCompared), new(RunningServers),
	new(SafePointAboveT), new(SkippedEntry), new(SnapshotFiles),
	new(StaleCopy), new(StoreAbsent), new(StoreIdentity), new(StoreTwice), new(StrayKeys),
	new(TiFlashStore), new(TimestampOrder), new(TombstoneStore), new(PartialTransactions),
	new(UnappliedData), new(UnknownDirectory), new(UnknownFormat),
	new(UnknownSafePoint), new(UnreadableKeys), new(UnreadablePart), new(UnreadableRows),
	new(UnreadableValue), new(UnresolvedLocks), new(Unsupported), new(UnsupportedFormat),
	new(UnusablePeer), new(VersionRule), new(WALDamage), new(WrongProperties),
}

// Kinds returns one problem of each type, without its facts.
func Kinds() []Problem { return slices.Clone(allKinds) }

// Names lists every problem name, sorted: the values of --force, fatal ones included.
func Names() []string {
	names := make([]string, 0, len(allKinds))
	for _, p := range allKinds {
		names = append(names, p.Name())
	}
	slices.Sort(names)
	return names
}

// Damage is the damage of a file, from the report of a store. The repair takes the unreadable parts
// out of the file.
type Damage struct {
	*reported
	// Lost: no other replica has the data, so the operator must accept the problem.
	Lost bool
}

// StoreOf returns the store whose report has a problem; 0 if the problem is not from a report.
func StoreOf(p Problem) uint64 {
	if r, ok := p.(*reported); ok {
		return r.store
	}
	return 0
}

// DamageOf returns the store and the damage of a reported problem. It returns nil if the problem is
// none of a damaged file.
func DamageOf(p Problem) (store uint64, d *Damage) {
	r, ok := p.(*reported)
	if !ok {
		return 0, nil
	}
	switch r.Name() {
	case (*UnreadableKeys)(nil).Name(), (*WALDamage)(nil).Name(), (*RaftLogDamage)(nil).Name(),
		(*DamagedFile)(nil).Name(), (*FoundFile)(nil).Name(), (*UnlistedSST)(nil).Name():
		return r.store, &Damage{reported: r}
	}
	return 0, nil
}

// Severity is Error if the repair loses data, and Warning if it can bring them back.
func (d *Damage) Severity() Severity {
	if d.Lost && !restores(d.Name()) {
		return Error
	}
	return Warning
}

// Advice returns the next step. The operator has to act only if data are lost.
func (d *Damage) Advice() hint.Message {
	if restores(d.Name()) {
		return hint.Say("nothing: the repair restores this data")
	}
	if d.Lost {
		return hint.Say("if there is a copy of the file, restore it; to continue without the "+
			"lost data: `--force=%s`", d.Name())
	}
	return hint.Say("nothing: the repair removes the unreadable part, and the raft logs or " +
		"other replicas have this data")
}

// Merge adds the problems that a list lacks. The worst stay first.
func Merge(known, found []Record) []Record {
	all := slices.Clone(known)
	for _, x := range found {
		if !slices.ContainsFunc(known, func(y Record) bool { return x.ID() == y.ID() }) {
			all = append(all, x)
		}
	}
	slices.SortStableFunc(all, func(a, b Record) int { return int(b.Severity) - int(a.Severity) })
	return all
}
