package raftstate

import (
	"fmt"
	"slices"
	"testing"
)

var followed = Region{ID: 7, StartKey: Key("b"), EndKey: Key("y"),
	Epoch: Epoch{ConfVer: 3, Version: 5},
	Peers: []Peer{{ID: 1, StoreID: 1}, {ID: 2, StoreID: 2, Role: Learner}}}

func TestRegionRefuses(t *testing.T) {
	write := func(q ...Request) Command { return Command{Kind: CommandWrite, Requests: q} }
	put := func(key string) Request { return Request{Op: OpPut, Key: Key(key)} }
	drop := func(from, to string) Command {
		return write(Request{Op: OpDeleteRange, Key: Key(from), EndKey: Key(to)})
	}
	ingest := func(change func(*SST)) Command {
		f := &SST{UUID: make(Key, 16), CF: "write", RegionID: 7, Epoch: followed.Epoch,
			Start: Key("b"), End: Key("c")}
		change(f)
		return write(Request{Op: OpIngest, SST: f})
	}
	split := func(peers int, keys ...string) Command {
		a := &Admin{Type: AdminBatchSplit}
		for _, key := range keys {
			a.Splits = append(a.Splits, Split{Key: Key(key), NewPeerIDs: make([]uint64, peers)})
		}
		return Command{Kind: CommandAdmin, Admin: a}
	}
	change := func(typ AdminType, changes ...PeerChange) Command {
		return Command{Kind: CommandConfChange, Admin: &Admin{Type: typ, Changes: changes}}
	}
	const v1, v2, add, learn, remove = AdminChangePeer, AdminChangePeerV2, "AddNode",
		"AddLearnerNode", "RemoveNode"
	voter, learner, other := followed.Peers[0], followed.Peers[1], Peer{ID: 3, StoreID: 3}
	for want, commands := range map[Refusal][]Command{
		NotRefused: {write(put("b"), put("x")), drop("b", "y"), drop("c", "d"),
			ingest(func(*SST) {}), split(2, "c", "d"), change(v1, PeerChange{add, other}),
			change(v1, PeerChange{add, learner}), change(v1, PeerChange{remove, voter}),
			change(v2, PeerChange{learn, voter}, PeerChange{remove, learner})},
		KeyOutsideRegion: {write(put("c"), put("a")), write(put("y")), drop("a", "c"),
			write(Request{Op: OpDelete, Key: Key("z")})},
		WrongRange: {drop("c", "c"), drop("d", "c"), drop("c", "z"), drop("c", "")},
		WrongFile: {write(Request{Op: OpIngest}), ingest(func(f *SST) { f.UUID = nil }),
			ingest(func(f *SST) { f.CF = "lock" }), ingest(func(f *SST) { f.RegionID++ }),
			ingest(func(f *SST) { f.Epoch.ConfVer-- }), ingest(func(f *SST) { f.Epoch.Version++ }),
			ingest(func(f *SST) { f.Start = Key("a") }), ingest(func(f *SST) { f.End = Key("y") })},
		WrongSplit: {split(2), split(2, "b"), split(2, "y"), split(2, "d", "c"), split(3, "c")},
		WrongPeerChange: {change(v1, PeerChange{add, voter}), change(v1, PeerChange{learn, voter}),
			change(v2, PeerChange{learn, learner}), change(v1, PeerChange{remove, other}),
			change(v1, PeerChange{add, Peer{ID: 9, StoreID: 2}}),
			change(v1, PeerChange{remove, Peer{ID: 9, StoreID: 1}}),
			change(v2, PeerChange{add, other}, PeerChange{remove, voter})},
	} {
		for i, c := range commands {
			c.Header.Epoch = followed.Epoch
			if got := followed.Refuses(c); got != want {
				t.Errorf("command %d of those for %q: got %q", i, want, got)
			}
		}
	}
}

// move is a kind of command, with the rule of TiKV for it written out once more.
type move struct {
	name               string
	admin              AdminType // AdminInvalid: a write
	confVer, version   bool      // what it compares
	raises             Epoch
	flag, on, switches bool // of a flashback
}

var moves = []move{
	{name: "write", version: true},
	{name: "flashback write", version: true, flag: true},
	{name: "compact", admin: AdminCompactLog},
	{name: "add peer", admin: AdminChangePeer, confVer: true, raises: Epoch{ConfVer: 1}},
	{name: "split", admin: AdminBatchSplit, confVer: true, version: true,
		raises: Epoch{Version: 2}},
	{name: "merge", admin: AdminPrepareMerge, confVer: true, version: true,
		raises: Epoch{ConfVer: 1, Version: 1}},
	{name: "prepare", admin: AdminPrepareFlashback, confVer: true, version: true, switches: true,
		on: true},
	{name: "finish", admin: AdminFinishFlashback, confVer: true, version: true, switches: true},
}

// story is a log, and the region after it.
type story struct {
	names       []string
	commands    []Command
	applied     bool  // the last command
	fresh       bool  // the last header has the epoch that the region had then
	now, before Epoch // before: until the last change
	peers       int
	flashback   bool
}

// then returns the story with one more command. A stale one was proposed before the last change.
func (s story) then(m move, stale bool) story {
	n := len(s.commands)
	c := Command{Kind: CommandWrite, Header: Header{Epoch: s.now}}
	s.fresh = !stale
	if stale {
		c.Header.Epoch = s.before
	}
	if m.flag {
		c.Header.Flags = 1 << 3
	}
	if m.admin != AdminInvalid {
		c.Kind, c.Admin = CommandAdmin, &Admin{Type: m.admin}
	}
	switch ids := make([]uint64, s.peers); m.admin {
	case AdminChangePeer:
		c.Kind = CommandConfChange
		id := uint64(10 + n)
		c.Admin.Changes = []PeerChange{{"AddNode", Peer{ID: id, StoreID: id}}}
	case AdminBatchSplit:
		c.Admin.Splits = []Split{{Key: Key{byte('x' - n)}, NewPeerIDs: ids},
			{Key: Key{byte('x' - n), 1}, NewPeerIDs: ids}}
	}
	applied := (!m.confVer || c.Header.Epoch.ConfVer == s.now.ConfVer) &&
		(!m.version || c.Header.Epoch.Version == s.now.Version) &&
		(m.switches || m.flag == s.flashback)
	if applied && m.switches {
		s.flashback = m.on
	}
	if applied && m.raises != (Epoch{}) {
		s.before = s.now
		s.now = Epoch{ConfVer: s.now.ConfVer + m.raises.ConfVer,
			Version: s.now.Version + m.raises.Version}
		if m.admin == AdminChangePeer {
			s.peers++
		}
	}
	s.names = append(slices.Clip(s.names), fmt.Sprintf("%s %v", m.name, c.Header.Epoch))
	s.commands, s.applied = append(slices.Clip(s.commands), c), applied
	return s
}

// follow returns the outcome of the last command, and the epoch after it. The command at the index
// hole is missing.
func (s story) follow(hole int) (o Outcome, after Epoch) {
	f := NewFollower(RegionLocalState{Region: followed}, 0)
	for i, c := range s.commands {
		if i == hole {
			f.Miss()
		} else {
			o = f.Apply(c)
		}
	}
	return o, f.Region.Epoch
}

// All logs of up to four commands, each proposed before or after the last change of the epoch.
func TestFollowerOnAllShortLogs(t *testing.T) {
	var walk func(s story)
	walk = func(s story) {
		for _, m := range moves {
			for _, stale := range []bool{false, true} {
				if stale && s.before == s.now {
					continue
				}
				next := s.then(m, stale)
				n := len(next.commands)
				if o, after := next.follow(-1); o.Applied() != next.applied || after != next.now {
					t.Fatalf("%q: refusal %q, epoch %v", next.names, o.Refusal, after)
				}
				// One missing entry never costs a write that was proposed in time.
				counts := next.applied && next.fresh && m.admin == AdminInvalid
				for hole := 0; counts && hole < n-1; hole++ {
					if o, _ := next.follow(hole); !o.Applied() {
						t.Fatalf("%q without entry %d: %s", next.names, hole, o.NoOp())
					}
				}
				if n < 4 {
					walk(next)
				}
			}
		}
	}
	walk(story{now: followed.Epoch, before: followed.Epoch, peers: len(followed.Peers)})
}

func TestFollowerAfterAHole(t *testing.T) {
	for _, c := range []struct {
		name         string
		applied      uint64 // the entries begin at 10
		trustHeaders bool
		want         []Refusal
	}{
		{"no hole", 9, false, []Refusal{WrongVersion, KeyOutsideRegion}},
		{"hole", 8, false, []Refusal{NotRefused, WrongVersion}},
		{"old record", 9, true, []Refusal{NotRefused, WrongVersion}},
	} {
		log := &entryStory{t: t}
		log.add(3, 6, EntryNormal, nil)
		log.add(3, 5, EntryNormal, nil)
		r := followed
		r.EndKey = Key("c")
		f := NewFollower(RegionLocalState{Region: r}, c.applied)
		f.TrustHeaders = c.trustHeaders
		for i, e := range log.entries {
			if o, err := f.Next(e); err != nil || o.Refusal != c.want[i] {
				t.Errorf("%s, entry %d: refusal %q, error %v", c.name, e.Index, o.Refusal, err)
			}
		}
	}
}
