package problem

import (
	"encoding/json"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// examples has at least one problem of each type.
func examples() []Problem {
	return []Problem{
		&UnappliedData{Store: 1, Region: 10, Applied: 5, Commit: 6, Last: 7, MinCommitTS: 9,
			MaxCommitTS: 10, Versions: 3, Opaque: 1},
		&UnknownSafePoint{}, &RawData{Store: 1, APIVersion: "V1", Beside: true},
		&FileOwner{Store: 1, UID: 7, Files: []string{"db/LOCK"}, Count: 2, Command: "chown"},
		&MissingValue{Store: 1, Key: "AB", CommitTS: 7, StartTS: 6},
		&UnappliedData{Store: 1, Region: 9, Applied: 5, Commit: 5, Last: 6},
		&SafePointAboveT{T: 5, SafePoint: 6},
		&TiFlashStore{Store: 9}, &GCStalled{},
		&StaleLock{Store: 1, Key: "AB", StartTS: 6, CommitTS: 7},
		&OrphanRegion{Store: 1, Dir: "d", Regions: []uint64{8}, Unknown: []uint64{7}},
		&NewStore{Store: 1, Dir: "d"}, &LivingStore{Node: "h:1"},
		&RunningServers{Nodes: []string{"h:1"}}, &NoData{},
		&UnknownDirectory{Node: "h:1", Script: "f", Used: "/b"},
		&OtherDirectory{Node: "h:1", File: "f", Setting: "--data-dir", StartsOn: "/a", Used: "/b"},
		&PendingPod{Pod: "p", Reason: "full", Cure: "free the node", Command: "kubectl"}, &NoSQL{},
		&PDRecovering{}, &RemovedStore{Store: 1, Dir: "d", Needed: 2},
		&AddressTaken{Store: 1, Dir: "d", Address: "h:1", Holder: 2},
		&StoreLabels{Store: 1, Dir: "d", Missing: []string{"zone"}},
		&StoresBehindPD{Regions: 2, First: 8},
		&PDMoved{}, &PDUnjoined{}, &PDEmptied{}, &PDRemoved{}, &PDUnlisted{},
		&PartialTransactions{T: 6, Count: 2, Since: 5, Data: "bank.accounts"},
		&JobAtT{T: 6, Jobs: []tidb.Job{{Kind: tidb.JobDDL, ID: 9}}, More: 1,
			Before: GoodTime{TS: 4, Commits: new(int64(1))}, After: GoodTime{None: NeverEnded}},
		&JobAtT{T: 6, Jobs: []tidb.Job{{Kind: tidb.JobRestore}}, Leftover: true},
		&IngestedAfterT{T: 6, Data: "table 9", Tables: []int64{9}, Oldest: 5, Logged: true},
		&ReusedIDs{T: 6, NextGlobalID: 8, Data: "table 9"},
		&UnresolvedLocks{Keys: 3, Txns: []mvcc.TxnKey{
			{Primary: "p\x00", StartTS: 470610466230763527}}},
		&RegionState{Store: 2, Region: 4, State: "Applying"},
		&RegionState{Store: 2, Region: 4, State: "Merging"},
		&RawData{Store: 1, APIVersion: "V1"}, &RawData{Store: 1, APIVersion: "V2"},
		&MultiStore{Given: []uint64{1}, Missing: []uint64{2, 3}, Regions: 1},
		&Flashback{Store: 1, Region: 2}, &PanicMark{Path: "x"},
		&WALDamage{Path: "000012.log", Offset: 4, Reason: "checksum"},
		&RegionStart{Store: 1, Region: 3, Reason: "r"},
		&MultiStore{Missing: []uint64{2}, Regions: 1, Command: "cut-tail"},
		&MultiStore{Missing: []uint64{2}, Regions: 2, Command: "set-peers"},
		&NeedsSnapshot{Store: 1, Region: 3, Source: "/store2", First: 9, Applied: 5, Last: 6,
			Committed: 12}, &LogConflict{Store: 1, Region: 3, Source: "/store2", Index: 7},
		&NotCommitted{Store: 1, Region: 3, Committed: 6, To: 8},
		&UnappliedData{Store: 2, Region: 9, Applied: 5, Commit: 5, Last: 6, Versions: 1,
			MinCommitTS: 9,
			MaxCommitTS: 9, Strategy: "left"},
		&BadRecord{CF: "write", Key: "7A", Reason: "r"}, &PendingFile{Path: "snap/x"},
		&Unsupported{Feature: "f", Reason: "r"},
		&RefusedCopy{Store: 1, Region: 4, Reason: "r"},
		&PlanFault{Fault: Fault{Store: 1, Region: 4, What: "w"}},
		&TombstoneStore{Store: 3}, &ReturnedStore{Store: 3, Regions: []uint64{4}},
		&RecreatedRegion{Region: 9, Store: 1, Old: []uint64{4}, Winners: []string{"4=3"},
			OldRows: Rows{Tables: []TableRows{{ID: 80, Name: "a.b", Rows: 1}}}, Written: true},
		&RowsDeleted{Store: 3, Dir: "d", Regions: []uint64{4},
			Rows: Rows{Tables: []TableRows{{Rows: 1}, {ID: 80, Name: "a.b", Rows: 2}}, Newest: 9}},
		&RowsNotCompared{Store: 3, Rows: Rows{Tables: []TableRows{{Rows: 1}}}, Others: []uint64{1}},
		&SnapshotFiles{Store: 1, Snapshot: raftstate.SnapshotKey{Region: 7, Term: 6, Index: 90},
			Path: "snap/rev_7_6_90.meta", Reason: "r"},
		&IngestFile{Store: 1, Region: 7, Index: 30, Committed: true, File: "f.sst", Reason: "r"},
		&IngestFile{Store: 1, Region: 7, Index: 31, File: "f.sst", Missing: true,
			Reason: "it is not there"},
		&LeftoverFiles{Store: 1, Dir: "snap", Count: 2, Bytes: 30, Broken: 1,
			Files: []LeftoverFile{{File: "rev_7_6_90.meta", Region: 7},
				{File: "gen_8_6_90.meta", Region: 8, Reason: "r"}}},
		&LeftoverFiles{Store: 1, Dir: "import", Import: true, Count: 1, Bytes: 30, Fit: 1,
			Files: []LeftoverFile{{File: "f.sst", Region: 7,
				Epoch: raftstate.Epoch{ConfVer: 1, Version: 2}, Start: "7A", End: "7A01",
				Match: true}}},
		&LeftoverFiles{Store: 1, Dir: "import", Import: true, Count: 1,
			Files: []LeftoverFile{{File: "f.sst", Region: 7}}},
		&RegionLeftover{Store: 1, Region: 7,
			Records: []string{"an apply state", "log entries 6 to 90"}},
		&ReplicaKeptOut{Store: 1, Dir: "d", Regions: []uint64{7}},
		&ReplicaKeptOut{Store: 1, Dir: "d", Regions: []uint64{7, 8}, More: 3},
		&RegionLeftover{Store: 1, Region: 7, State: "Normal",
			Records: []string{"raft state of a snapshot"}},
		&ClusterMix{Clusters: []ClusterDirs{{1, []string{"a"}}, {2, []string{"b", "c"}}}},
		&StoreTwice{Store: 1, Dirs: []string{"a", "b"}},
		&OddReplica{Replicas: replicas, Odd: []uint64{4}},
		&OddReplica{Replicas: replicas, Odd: []uint64{4}, Replaced: true},
		&OddReplica{Replicas: replicas, Odd: []uint64{1, 7}, Replaced: true, Winner: 4},
		&NoMajority{Replicas: replicas, Kept: 1},
		&NoMajority{Replicas: Replicas{Region: 2, Stores: []uint64{1, 4}, Keys: 1}, Rivals: true},
		&PartialRewind{T: 7, Stores: []uint64{1}, Others: []uint64{4, 7}, Rewound: []string{"a"},
			Dirs: []string{"a", "b", "c"}},
		&StoreAbsent{Stores: []uint64{4, 5}, Regions: 7},
		&StoresUnfit{Regions: 2, Since: "2026-01-02T15:04:05Z", Dirs: []string{"a", "b"}},
		&StoresUnfit{Regions: 2, Repaired: true, Dirs: []string{"a", "b"}},
		&StoresUnfit{Since: "2026-01-02T15:04:05Z", Partial: 3, Dirs: []string{"a", "b"}},
		&StoresBehindPD{SafePoint: 9, Newest: 7},
		&DiskFull{Dir: "a", Path: "a/raft-engine", Needed: 256 << 20},
		&RaftMove{Store: 1, Dir: "a", From: "a/raft", To: "a/raft-engine", MountPoint: "a/raft"},
		&RaftMove{Store: 2, Dir: "a"},
		&RaftBacklog{Store: 1, Dir: "a", Bytes: 1 << 30, More: 1,
			Largest: []RegionBacklog{{Region: 2, Entries: 1, Bytes: 1 << 29}}},
		&PDHistories{Split: pdstate.Split{Sign: pdstate.SplitBehind, Dir: "a", Other: "b"},
			Keep: "a"},
		&StoreAbsent{Stores: []uint64{4}, Regions: 1},
		&ClusterGap{Start: "74", End: "75", After: 2, Before: 3},
		&ClusterGap{Start: "75", After: 3}, &ClusterGap{End: "74", Before: 2, Unseen: true},
		&ClusterOverlap{Region: 2, Stores: []uint64{1}, Other: 3, OtherStores: []uint64{4, 5},
			Start: "74", End: "75", Version: 4, Against: 5},
		&ClusterOverlap{Region: 2, Stores: []uint64{1}, Other: 3, OtherStores: []uint64{4},
			Start: "74", End: "75", Version: 5, Against: 5},
		&RegionDisagree{Region: 2, Epoch: raftstate.Epoch{ConfVer: 3, Version: 4},
			Stores: []uint64{1}, OtherStores: []uint64{4}, Differs: "peers"},
		&LostValue{Store: 1, Key: "AB", CommitTS: 7, StartTS: 6, Until: 9, SafePoint: 8},
		&UnsupportedFormat{Store: 1, Path: "/data/db/000007.sst", Reason: "table format version 7"},
		&UnsupportedFormat{Store: 1, Region: 3, Reason: "log entry 7: its effect is not known",
			Uncompared: true},
		&NewerRelease{Source: "the deployment", Release: "TiKV 10.0.0", Known: "9.0.0"},
		&NewerRelease{Source: "the deployment", Release: "TiKV 8.5.8", Known: "8.5.7", Patch: true},
		&OutdatedRows{Stores: []uint64{3}, Rows: 1000, Data: "shop.orders", First: "table 9 row 1",
			Last: "table 9 row 1000"},
		&OrphanRow{Store: 1, Key: "AB", StartTS: 6, SafePoint: 5},
		&OrphanRow{Store: 1, Key: "AB", StartTS: 6, SafePoint: 7},
		&MissingValue{Store: 1, Key: "AB", CommitTS: 7, StartTS: 6, SafePoint: 9},
		&LastReplica{Store: 1, Region: 7},
		&ApplyStops{Store: 1, Region: 7, Index: 30, Limit: 40, Reason: "r"},
		&SkippedEntry{Store: 1, Region: 7, Index: 30, Kind: "IngestSST"},
		&RaftLogDamage{Store: 1, Path: "raft-engine/0000000000000001.raftlog", Reason: "r"},
		&DamagedFile{Store: 1, Path: "db/000012.sst", CF: "write", Reason: "checksum",
			Regions: []uint64{2, 4}, More: 3},
		&FoundFile{Dir: "/d", Path: "/d/db/000012.sst", Kind: "SST", From: "/a/1",
			LookIn: []string{"/a"}},
		&UnlistedSST{Dir: "/d", Path: "/d/db/000012.sst", CF: "write", Keys: 4, Others: 1,
			Tables: []TableKeys{{83, 2}, {84, 1}}},
		&DamagedFile{Path: "db/titandb/000007.blob", Reason: "missing", Values: 2},
		&VersionRule{Rule: 2, CF: "write",
			Reason: "level 1: file 4 ends behind the start of file 5"},
		&WrongProperties{Path: "db/000012.sst", MinTS: 5, MaxTS: 6, Key: "7A", Commit: 7},
		&UnreadablePart{Part: "raft store", Path: "raft-engine", Reason: "r"},
		&UnreadablePart{Part: "raft store", Path: "raft-engine", Reason: "another",
			Hint: NextStep{{Words: "restore the file"}}},
		&OtherReplicas{Store: 1, Regions: 2, First: 4, Others: []uint64{2, 3}},
		&LostUndoFiles{Dir: "/data", Repair: "recover-1"},
		&LostIdentity{Dir: "/data", Candidates: []uint64{1, 4}},
		&LostRegions{Store: 1, Dir: "/data", Regions: 3, First: 2},
		&LostWrites{Store: 1, Regions: []uint64{4}},
		&MovedKeys{Store: 1, Dir: "/data", From: "/old", Start: true},
		&LostVersions{Store: 1, Versions: 2, Keys: []string{"table 80 row 1"}},
		&UnreadableKeys{Store: 1, Dir: "/data", Path: "db/000012.sst", CF: "write", First: "a",
			Last: "b", Reason: "checksum"},
		&UnreadableValue{Store: 1, CF: "default", Key: "7A", Reason: "checksum"},
		&LostValue{Store: 1, Key: "AB", CommitTS: 7, StartTS: 6},
		&LostValue{Store: 1, Key: "AB", Lock: true, StartTS: 6},
		&OrphanRow{Store: 1, Key: "AB", StartTS: 6},
		&TimestampOrder{Store: 1, Key: "AB", Type: "put", CommitTS: 6, StartTS: 7},
		&TimestampOrder{Store: 1, Key: "AB", Type: "rollback", CommitTS: 6, StartTS: 7},
		&StrayKeys{Store: 1, CF: "raft", Records: 1, First: "0109"},
		&StrayKeys{Store: 1, CF: "default", Records: 2, First: "7A"},
		&OutsideData{Store: 1, Start: "7A", End: "7A01",
			Records: map[string]uint64{"write": 2, "default": 1}},
		&RegionGap{Store: 1, Start: "74", End: "75", After: 2, Before: 3},
		&RegionGap{Store: 1, Start: "74", End: "75", After: 2, Before: 3, Unseen: true},
		&RegionGap{Store: 1, Start: "75", After: 3}, &RegionGap{Store: 1, End: "74", Before: 2},
		&RegionOverlap{Store: 1, Region: 2, Other: 3, Start: "74", End: "75", Version: 4,
			Against: 5},
		&RegionTransition{Store: 1, Region: 2, State: "Merging"},
		&RegionTransition{Store: 1, Region: 2, State: "Applying"},
		&RegionTransition{Store: 1, Region: 2, State: "Unavailable"},
		&RegionTransition{Store: 1, Region: 2, State: "Flashback"},
		&RegionTransition{Store: 1, Region: 2, State: "9"},
		&RegionStartLine{Store: 1, Region: 2, Rule: 6, Lines: "up to 8.0", Reason: "r"},
		&RegionStartLine{Store: 1, Region: 2, Rule: 6, Lines: "up to 8.0", Reason: "r",
			Newer: true},
		&RegionStartLine{Store: 1, Region: 2, Rule: 13, Reason: "r"},
		&RaftEntries{Store: 1, Region: 2, From: 6, To: 8, Applied: 9, Reason: "missing"},
		&RaftEntries{Store: 1, Region: 2, From: 6, To: 6, Applied: 5, Reason: "does not decode"},
		&StoreIdentity{Reason: "it is missing"},
		&RepeatedSequence{Store: 1, Path: "db/000012.log", Offset: 7, Sequence: 8, After: 9},
		&EncryptionLeftover{Path: "file.dict", Entries: 3, Torn: 4},
		&AboveMinResolved{T: 9, MinResolved: 7, Source: "s"},
		&AboveMinResolved{T: 9, Source: "none is left"},
		&RelaxedReplicas{Effects: "e"},
		&PDSchema{Differences: []placement.Difference{
			{Topic: placement.ResourceGroup, Name: "web", Change: placement.NotInPD}}},
		&PDStart{}, &PDDamage{Command: NextStep{{Words: "c"}}}, &PDNew{Dir: "/pd", ClusterID: 7},
		&PDIDs{Dir: "/pd", AllocID: 10, MaxID: 67},
		&PDBehindStore{Store: 1, Newest: 9, TSOFloor: 7, Source: "s"},
		&ReportMismatch{Store: 1, Reason: "r"},
		&MissingReport{Store: 3, Regions: 2},
		&BadOverride{Option: "winner", Region: 4, Store: 2, Reason: "r"},
		&LowSpace{Stores: []uint64{1}, Written: 1, Copied: 9, Pinned: 9, Free: 8, Floor: 2,
			Limit: LowSpaceRatio},
		&UnusablePeer{Store: 1, Region: 4, Reason: "r"},
		&CertainLoss{Region: 4, Store: 1, First: 9, Last: 12, Versions: 3, Why: "w"},
		&ClusterStart{Stores: []uint64{4, 5}, Dirs: []string{"a", "b", "c"}},
		&StoreAbsent{Stores: []uint64{4}, Regions: 2, Leaderless: 1, Dirs: []string{"a"}},
		&Hole{Start: raftstate.Key("a"), End: raftstate.Key("b"), Region: 1001, Store: 1,
			Data: "test.t"},
		&LostSchema{Region: 1001, Store: 1},
		&StaleCopy{Region: 4, Store: 1, Start: raftstate.Key("a"), End: raftstate.Key("b"),
			Why: "w", Level: Error},
		&Fenced{Store: 1, PlanID: "20260102T150405Z-1"},
		&OldDataUnread{PlanID: "p", Dirs: []string{"d", "e"}},
		&RowsNotSaved{PlanID: "p", T: 7, Rows: true, Dirs: []string{"d", "e"}},
		&RowsNotSaved{PlanID: "q", T: 7, Rows: true, RawEntries: 2, Dirs: []string{"d"},
			Files: []FaultyFile{{"f", FileChanged}}, OtherStores: []uint64{2}},
		&RowsNotSaved{PlanID: "r", T: 7, RawEntries: 1},
		&RewoundBefore{Store: 1, Dir: "d", PlanID: "p", Before: 5, T: 7},
		&RewoundBefore{Store: 2, Dir: "d", PlanID: "p", Before: 5, T: 7, Started: true},
		&NothingLeft{RowLoss{Store: 1, T: 5, Newest: 9, First: 7, Rows: 3}},
		&NothingLeft{RowLoss{T: 1732164613, Newest: 9, Rows: 3}},
		&MostRowsLost{RowLoss{Store: 1, T: 5, Newest: 200_000_000 << 18, Rows: 3, Left: 1}},
		&UnreadableRows{Store: 1, Dir: "d", Rows: 2, Keys: []string{"7A"}, Reason: "r"},
		&UnknownFormat{Store: 1, Release: "6.1.7", Format: "f", Path: "region 4", Count: 2,
			Since: "6.3.0", Effect: "e", Change: "c"},
		&RefusedSetting{Store: 1, Release: "6.1.7", Setting: "a.b", Reason: "r",
			Change: NextStep{{Words: "c"}}},
		&RefusedSetting{Store: 1, Release: "6.1.7", Setting: "a.b", Value: "true", Reason: "r",
			Change: NextStep{{Words: "c"}}, Default: true},
		&ClusterVersion{Release: "8.5.7", Cluster: "9.0.0", PD: "pd"},
	}
}

func TestProblemsSortAndRoundTrip(t *testing.T) {
	ps := examples()
	Sort(ps)
	for i, p := range ps[1:] {
		if ps[i].Severity() < p.Severity() {
			t.Errorf("%s comes before %s", ps[i].Name(), p.Name())
		}
	}
	var tails []string
	used := make(map[string]bool)
	for i, d := range Describe(ps) {
		used[d.Name] = true
		if d.Name == "raft-tail" {
			tails = append(tails, d.Where+": "+d.What)
		}
		if d.What == "" || d.Next == "" {
			t.Errorf("%s says %q, next %q", d.Name, d.What, d.Next)
		}
		back := reflect.New(reflect.TypeOf(ps[i]).Elem()).Interface()
		if err := json.Unmarshal(d.Details, back); err != nil || cmp.Diff(ps[i], back) != "" {
			t.Errorf("%s: %v %s", d.Details, err, cmp.Diff(ps[i], back))
		}
	}
	want := []string{
		"store 1, region 9: 1 log entry after applied index 5, 0 of them committed",
		"store 1, region 10: 2 log entries after applied index 5, 1 of them committed; 3 " +
			"versions of data would be lost with them, commit_ts 9 to 10 " +
			"(1970-01-01T00:00:00.000Z); 1 cannot be read",
		"store 2, region 9: 1 log entry after applied index 5, 0 of them committed; 1 " +
			"version of data at or below T is among them, commit_ts 9 to 9 " +
			"(1970-01-01T00:00:00.000Z); " +
			"they stay, because other stores hold replicas, and TiKV may apply them after the " +
			"rewind"}
	if d := cmp.Diff(want, tails); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff(Names(), slices.Sorted(maps.Keys(used))); d != "" {
		t.Errorf("names (-) and examples (+): %s", d)
	}
	reversed := slices.Clone(ps)
	slices.Reverse(reversed)
	Sort(reversed)
	if d := cmp.Diff(ps, reversed); d != "" {
		t.Errorf("the order depends on the input: %s", d)
	}
}

// Texts are built from numbers: "1 tables" and "log entrys" must not come out.
func TestNumbersOfTexts(t *testing.T) {
	wrong := regexp.MustCompile(
		`\b1 (log )?(clusters|entries|files|keys|locks|regions|records|rows|` +
			`snapshots|stores|tables|transactions|versions)\b|\b1 region have|entrys`)
	for _, p := range examples() {
		if s := What(p) + " " + Next(p); wrong.MatchString(s) {
			t.Errorf("%s: %s", p.Name(), s)
		}
	}
}

func TestBlocks(t *testing.T) {
	forced := map[string]bool{"raft-tail": true, "safe-point-above-t": true, "not-there": true}
	for _, c := range []struct {
		p    Problem
		want bool
	}{
		{&UnappliedData{}, false},
		{&SafePointAboveT{}, true}, // nobody can accept that
		{&SafePointAboveT{Trace: GCNone}, false},
		{&UnresolvedLocks{}, true},
		{&MissingValue{}, false},
	} {
		if got := Blocks(c.p, forced); got != c.want {
			t.Errorf("%s blocks: %v", c.p.Name(), got)
		}
		if forceable(c.p) != (c.p.Severity() != Fatal) {
			t.Errorf("%s: forceable %v", c.p.Name(), forceable(c.p))
		}
	}
}

var replicas = Replicas{Region: 2, Stores: []uint64{1, 4, 7}, Keys: 2,
	Dirs: []string{"a", "b", "c"},
	Rows: []DifferentRow{{Key: "74", Name: "table 5 row 1", Copies: []RowCopy{
		{Stores: []uint64{1, 7}, Type: "put", TS: 7, Value: "AB"}, {Stores: []uint64{4}}}}}}

func TestReportedProblemNamesItsStoreOnce(t *testing.T) {
	for where, want := range map[string]string{
		"store 1, key AB":  "store 1, key AB",
		"store 12, key AB": "store 1, store 12, key AB",
		"key AB":           "store 1, key AB",
		"":                 "store 1",
	} {
		if got := (Record{Where: where}).At(1).Where(); got != want {
			t.Errorf("%q: got %q, want %q", where, got, want)
		}
	}
}
