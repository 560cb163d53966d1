package raftstate

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// The first three tests fail with a kvproto that has a new value or field. Read what TiKV does with
// it before you add it to a table: docs/internals/development.md has the steps.

func TestEachEnumValueOfKvprotoIsDecided(t *testing.T) {
	for value, name := range raft_cmdpb.AdminCmdType_name {
		if AdminType(value) != AdminInvalid && AdminType(value).isUnknown() {
			t.Errorf("adminCommands has no row for %s", name)
		}
	}
	neverProposed := []string{"Invalid", "Get", "Snap", "Prewrite", "ReadIndex"}
	for value, name := range raft_cmdpb.CmdType_name {
		op := requestOf(&raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType(value)}).Op
		if op.Effect().Has(NotUnderstood) != slices.Contains(neverProposed, name) {
			t.Errorf("writeRequests has no row for %s", name)
		}
	}
	for _, name := range eraftpb.ConfChangeType_name {
		if (PeerChange{Type: name}).hasUnknownType() {
			t.Errorf("changePeers does not know %s", name)
		}
	}
	for enum, counts := range map[string][2]int{
		"EntryType":  {len(eraftpb.EntryType_name), int(EntryConfChangeV2) + 1},
		"PeerState":  {len(raft_serverpb.PeerState_name), len(peerStateNames)},
		"PeerRole":   {len(metapb.PeerRole_name), len(peerRoleNames)},
		"APIVersion": {len(kvrpcpb.APIVersion_name), int(APIV2) + 1},
	} {
		if counts[0] != counts[1] {
			t.Errorf("%s has %d values, and we know %d", enum, counts[0], counts[1])
		}
	}
}

// fieldsOf returns the fields of a generated message by number.
func fieldsOf(t *testing.T, message reflect.Type) map[int]reflect.StructField {
	fields := map[int]reflect.StructField{}
	for field := range message.Fields() {
		if field.Tag.Get("protobuf_oneof") != "" {
			t.Errorf("%s.%s is a oneof, which this test cannot walk", message, field.Name)
		}
		if tag := strings.Split(field.Tag.Get("protobuf"), ","); len(tag) > 1 {
			n, _ := strconv.Atoi(tag[1])
			fields[n] = field
		}
	}
	return fields
}

func TestEachFieldOfACommandIsDecided(t *testing.T) {
	var walk func(generated reflect.Type, known message)
	walk = func(generated reflect.Type, known message) {
		for generated.Kind() != reflect.Struct {
			generated = generated.Elem()
		}
		fields := fieldsOf(t, generated)
		for n, field := range fields {
			if n >= len(known) || known[n] == nil {
				t.Errorf("knownfields.go lacks field %d of %s: %s", n, generated, field.Name)
			} else if len(known[n]) > 0 {
				walk(field.Type, known[n])
			}
		}
		for n := range known {
			if _, exists := fields[n]; known[n] != nil && !exists {
				t.Errorf("%s has no field %d", generated, n)
			}
		}
	}
	walk(reflect.TypeFor[raft_cmdpb.RaftCmdRequest](), knownCommand)
}

// An unknown field in these messages stops nothing: the tool keeps it, or has no need of it. That
// was decided for each field up to the given number.
func TestEachFieldOfARecordIsDecided(t *testing.T) {
	for generated, last := range map[reflect.Type]int{
		reflect.TypeFor[raft_cmdpb.RaftRequestHeader]():   13,
		reflect.TypeFor[eraftpb.Entry]():                  6,
		reflect.TypeFor[eraftpb.HardState]():              3,
		reflect.TypeFor[metapb.Region]():                  8,
		reflect.TypeFor[metapb.Peer]():                    4,
		reflect.TypeFor[metapb.RegionEpoch]():             2,
		reflect.TypeFor[raft_serverpb.RegionLocalState](): 6,
		reflect.TypeFor[raft_serverpb.MergeState]():       3,
		reflect.TypeFor[raft_serverpb.RaftLocalState]():   2,
		reflect.TypeFor[raft_serverpb.RaftApplyState]():   5,
		reflect.TypeFor[raft_serverpb.StoreIdent]():       3,
	} {
		if got := slices.Max(slices.Collect(maps.Keys(fieldsOf(t, generated)))); got != last {
			t.Errorf("%s has fields up to %d, not %d", generated, got, last)
		}
	}
}

// nested returns a message with only a field at the end of a path, which is empty.
func nested(path ...protowire.Number) (b []byte) {
	for _, n := range slices.Backward(path) {
		b = protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), b)
	}
	return b
}

func TestUnknownFieldAtEachPlace(t *testing.T) {
	compactLog, err := (&raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{
		CmdType: raft_cmdpb.AdminCmdType_CompactLog}}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	places := 0
	var walk func(known message, path ...protowire.Number)
	walk = func(known message, path ...protowire.Number) {
		places++
		const newField = 77
		c, err := Decode(Entry{Data: slices.Concat(compactLog, nested(append(path, newField)...))})
		if err != nil || c.Effect() != Anything || c.Admin.Effect() != Anything {
			t.Errorf("a new field below %v: %+v, %v", path, c, err)
		}
		for n, inner := range known {
			if len(inner) > 0 {
				walk(inner, append(slices.Clone(path), protowire.Number(n))...)
			}
		}
	}
	walk(knownCommand)
	if c, _ := Decode(Entry{Data: compactLog}); c.Effect() != 0 || places < 25 {
		t.Errorf("CompactLog has the effect %b; %d places", c.Effect(), places)
	}
}

func TestWhatHasNoRowMayChangeAnything(t *testing.T) {
	admin := func(a raft_cmdpb.AdminRequest) raft_cmdpb.RaftCmdRequest {
		return raft_cmdpb.RaftCmdRequest{AdminRequest: &a}
	}
	for want, m := range map[string]raft_cmdpb.RaftCmdRequest{
		"admin command 16 is not known": admin(raft_cmdpb.AdminRequest{CmdType: 16}),
		"request of type 10":            {Requests: []*raft_cmdpb.Request{{CmdType: 10}}},
		"its effect is not known":       {StatusRequest: &raft_cmdpb.StatusRequest{}},
		"fields that":                   {Header: &raft_cmdpb.RaftRequestHeader{Flags: 1 << 5}},
		"it holds fields": admin(raft_cmdpb.AdminRequest{
			CmdType:    raft_cmdpb.AdminCmdType_ChangePeer,
			ChangePeer: &raft_cmdpb.ChangePeerRequest{ChangeType: 3}}),
	} {
		data, _ := m.Marshal()
		region := Region{ID: 2, Peers: []Peer{{ID: 3, StoreID: 1, Role: IncomingVoter}}}
		f := NewFollower(RegionLocalState{Region: region}, 5)
		o, err := f.Next(Entry{Index: 6, Data: data})
		if err != nil || !o.Changes() || !strings.Contains(o.WhyNotUnderstood(), want) {
			t.Errorf("%s: %q, %v", want, o.WhyNotUnderstood(), err)
		}
		if f.exact || !reflect.DeepEqual(f.Region, region) {
			t.Errorf("%s: the follower claims to know the region: %+v", want, f)
		}
	}
	for _, e := range []Entry{{Type: 3}, {Data: []byte{simpleWriteMagic, 0, 4}}} {
		if _, err := Decode(e); !errors.Is(err, ErrUnknownType) || !errors.Is(err, errCorrupt) {
			t.Errorf("%+v: %v", e, err)
		}
	}
}

// The table and Region.After are two statements about the same commands.
func TestEffectsFitTheDescriptor(t *testing.T) {
	before := Region{ID: 2, EndKey: Key("m"), IsInFlashback: true,
		Peers: []Peer{{ID: 3, StoreID: 1}}}
	for kind, row := range adminCommands {
		a := &Admin{Type: kind, FlashbackStartTS: 7, Source: &Region{StartKey: Key("m")},
			Changes:   []PeerChange{{"AddNode", Peer{ID: 4, StoreID: 2}}},
			Splits:    []Split{{Key("c"), 9, []uint64{10}}},
			Witnesses: []WitnessSwitch{{3, true}}}
		after, _, _ := before.After(Normal, a)
		changes := !reflect.DeepEqual(after, before)
		if changes != row.effect.Has(ChangesDescriptor) ||
			changes != (row.checks != EpochCheck{}) ||
			(after.Epoch.Version > 0) != row.effect.Has(ChangesRange) {
			t.Errorf("%s has the row %+v, and leads to %+v", kind, row, after)
		}
	}
}
