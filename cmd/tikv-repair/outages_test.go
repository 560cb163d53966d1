package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/faults"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// TestOutages plays the simulator of tests/faults. TIKV_REPAIR_OUTAGES names its seeds.
func TestOutages(t *testing.T) {
	text := cmp.Or(os.Getenv("TIKV_REPAIR_OUTAGES"), fmt.Sprint("1-", fixtures.Sample(8, 300)))
	simulate(t, text)
}

// TestPastedOutages plays the same outages with an operator who only pastes what check prints.
func TestPastedOutages(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("paste:1-", fixtures.Sample(40, 300)))
}

// TestOutagesWithBadLinks plays the same outages while links break, and silent hosts come back.
func TestOutagesWithBadLinks(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("links:1-", fixtures.Sample(12, 100)))
}

// TestOutagesDuringAMove plays the same outages on stores that were moving their raft logs.
func TestOutagesDuringAMove(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("moving:1-", fixtures.Sample(12, 100)))
}

// TestOutagesWithLeftovers plays the same outages on stores with the leftovers of their engines.
func TestOutagesWithLeftovers(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("leftovers:1-", fixtures.Sample(12, 100)))
}

// TestFlakyOutages plays the same outages on a disk whose reads can fail.
func TestFlakyOutages(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("flaky:1-", fixtures.Sample(10, 100)))
}

// TestReadOutages lets all readers print the rows of a cluster that nobody has repaired.
func TestReadOutages(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("reading:1-", fixtures.Sample(24, 200)))
}

// TestTiredOutages plays the outages with an operator who skips, repeats and reorders the steps.
func TestTiredOutages(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("tired:1-", fixtures.Sample(24, 200)))
}

// TestQuickOutages repairs each outage with and without --quick.
func TestQuickOutages(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("quick:1-", fixtures.Sample(12, 80)))
}

// TestOutagesWithAHotRow plays outages whose faults aim at a row with over a thousand versions.
func TestOutagesWithAHotRow(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("hot:1-", fixtures.Sample(6, 60)))
}

// TestOutagesWithAShortLog plays outages in which check must estimate the cures of a rewind.
func TestOutagesWithAShortLog(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("shortlog:1-", fixtures.Sample(6, 30)))
}

// TestOutagesWithIDs plays outages of a TiDB that gives out ids.
func TestOutagesWithIDs(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("ids:1-", fixtures.Sample(12, 60)))
}

// TestSharedFaults plays outages in which most replicas have the same fault.
func TestSharedFaults(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("shared:1-", fixtures.Sample(12, 60)))
}

// TestOutagesWithLargeRows repairs and reads rows that take much of the memory.
func TestOutagesWithLargeRows(t *testing.T) {
	fixtures.Long(t)
	simulate(t, fmt.Sprint("large:1-", fixtures.Sample(8, 60)))
	simulate(t, fmt.Sprint("large:reading:1-", fixtures.Sample(4, 30)))
}

// simulate plays the seeds that the words of a text name. See faults.ParseSeeds.
func simulate(t *testing.T, text string) {
	var all []faults.Seeds
	for word := range strings.FieldsSeq(text) {
		all = append(all, parseSeeds(t, word))
	}
	faults.Simulate(t, all, runInMemory)
}

func parseSeeds(t *testing.T, text string) faults.Seeds {
	seeds, err := faults.ParseSeeds(text)
	if err != nil {
		t.Fatalf("seeds %q: %v", text, err)
	}
	return seeds
}

// pinnedStories has the story of each seed that has shown a defect.
const pinnedStories = "testdata/outages.txtar"

// simulatePinned plays a seed that has shown a defect. It fails if the simulator now draws another
// outage, because that one proves nothing about the defect.
//
// PIN_OUTAGES=1 adds the story of a new seed. It never replaces a story.
func simulatePinned(t *testing.T, seed string) {
	pinned, err := txtar.ParseFile(pinnedStories)
	if err != nil {
		t.Fatal(err)
	}
	story := parseSeeds(t, seed).Story(t)
	i, found := slices.BinarySearchFunc(pinned.Files, seed,
		func(f txtar.File, name string) int { return cmp.Compare(f.Name, name) })
	switch {
	case !found && os.Getenv("PIN_OUTAGES") == "":
		t.Fatalf("%s lacks %s: add it with PIN_OUTAGES=1", pinnedStories, seed)
	case !found:
		pinned.Files = slices.Insert(pinned.Files, i, txtar.File{Name: seed, Data: []byte(story)})
		if err := os.WriteFile(pinnedStories, txtar.Format(pinned), 0o644); err != nil {
			t.Fatal(err)
		}
	case string(pinned.Files[i].Data) != story:
		t.Fatalf("%s draws another outage. Keep the old one, or find a new seed for the defect.\n"+
			"pinned:\n%s\ndrawn:\n%s", seed, pinned.Files[i].Data, story)
	}
	t.Run("play", func(t *testing.T) { simulate(t, seed) })
}

// Each of these seeds has shown a defect that no other test has.
func TestSeedsThatFailed(t *testing.T) {
	fixtures.Long(t)
	for name, seed := range map[string]string{
		"a start_ts after its commit hides a loss":                  "43",
		"the longer log is on a replica with a bad range":           "216",
		"only a store without a raft log knows a commit":            "3480",
		"only a replica that lags has the right value":              "6846",
		"the file of an uncommitted ingest is damaged":              "12004",
		"only a replica that lags has a row of T":                   "12514",
		"reset needs no record of a truncated SST":                  "12558",
		"a replica that lags has a wrong start_ts":                  "12761",
		"a wrong commit in the log follows a right lock":            "12813",
		"a GC fence is after T":                                     "13418",
		"a false last index equals a false applied index":           "13428",
		"a range ends before it starts":                             "13620",
		"the new MANIFEST cannot be drafted":                        "14565",
		"a third replica has a damaged log entry":                   "15334",
		"a wrong range hides a difference of the others":            "15423",
		"a record outside all regions does not decode":              "17068",
		"status continues a repair with --quick":                    "20332",
		"a plan from files, and an unapplied commit of T":           "19563",
		"one replica of the schema has lost a table":                "1000416/4,1",
		"a join brings a dropped table back":                        "1000976/2",
		"the winners of a vote differ in a deletion":                "1003545",
		"a false applied index beside a dispute":                    "1003487/3",
		"a lost region record has acknowledged entries":             "1004095/2,3",
		"--quick has left damage that costs no record":              "1006800",
		"the winners of a vote differ in a value":                   "1034156/3",
		"the kept replicas have lost a deletion that their log has": "1033548/4",
		"a replica that lags can get a wrong entry":                 "1037866/1",
		"a false applied index beside a stale epoch":                "1039136/2",
		"PD is as old as the only survivor":                         "1040692",
		"the only replica of a new region is unusable":              "1050213/1",
		"a store has lost its region records and its logs":          "1051903/4",
		"a false applied index hides a split":                       "1068464",
		"no replica has a vote":                                     "1071424/1,2",
		"a replica without raft records votes":                      "1077582/3",
		"the file of an import cannot be read":                      "30950/1",
		"a replica catches up only with its new, empty log":         "32477/4",
		"a join deletes the row of a winner":                        "1107305/1",
		"a log with a wrong term completes another one":             "1107958/2",
		"a snapshot is no part of a forced choice":                  "1112508/2",
		"only a deleted replica is at the index":                    "1108316/2",
		"the survivors have different logs":                         "1119541/1",
		"a refuted index hides a wrong value":                       "1119603/2,3",
		"--quick opens an SST without its properties":               "1122263/4",
		"a plan from files keeps a wrong range":                     "1142055/2,3",
		"a rival with writes of its own is deleted":                 "1149568/2",
		"only one store has split the region":                       "1153049/3",
		"a wrong range lags behind a split":                         "1154350/1,2",
		"the repair is killed in the directory of PD":               "1170444/1,3,4",
		"a dropped table has a lock that GC cannot have taken":      "1177983/1,2,4",
		"a moved store has lost a raft volume":                      "1183866/2,4",
		"the only usable replica has a wrong range":                 "1198720/1",
		"the last own entry has a wrong term":                       "1202554/1,3",
		"a plan from files keeps a false applied index":             "1213744/3,4",
		"replicas differ in a region that no store has yet":         "1216894/3,4",
		"only a log entry has the wrong long value":                 "2009444/1",
		"a replica without a raft log lacks a row":                  "2010329/3",
		"--quick keeps a replica with a stale version":              "2027198/2,3,4",
		"reset deletes a replica beside a missing blob file":        "2054447/2,3",
		"a replica without an apply state stays uncompared":         "2074598/1,4",
		"GC has thinned a region and the one that it splits off":    "2103794",
		"a join brings back a row that was deleted before T":        "2123181/1,2",
		"a replica with a bad log entry keeps rows that differ":     "2138989/2",
		"--quick compares rows that an unapplied split takes away":  "7410739/2",
		"two deletions of a row differ in their time":               "7510656/3",

		"a refusal offers a command with a placeholder":      "paste:12/1,2,3",
		"a node has its replicas under a wrong id":           "paste:225/1,3",
		"a record with wrong timestamps stays":               "paste:671/1",
		"a node has lost its id, and PD is lost":             "paste:793",
		"two nodes have lost their ids":                      "paste:967",
		"a repaired node has the address of a lost store":    "paste:1009/1,2",
		"the last node of tiup is repaired":                  "paste:1117",
		"the last store has lost its region records":         "paste:1352",
		"a store has lost its only write-ahead log":          "paste:1561/1",
		"no directory knows the cluster":                     "paste:1609",
		"a rewind keeps a replica with a damaged raft state": "paste:1957/3",
		"a replica without a log is compared only in part":   "paste:3002039/2,3",
		"a lost region record is only a warning":             "paste:3002283",
		"only check can read the ids":                        "paste:3004019",
		"an impossible range is among the choices":           "paste:3007822/1,4",
		"a rewind hides that PD is old":                      "paste:3009626",
		"GC has emptied a region with a quorum":              "paste:3011673",
		"a truncated log entry is damaged":                   "paste:3010279/1,2,4",
		"only a repair can read the ids":                     "paste:3012106",
		"PD replaces the only damaged record":                "paste:3017055",
		"a store is left out, and PD is lost":                "paste:3017667/2,3",
		"an emptied store had no peer":                       "paste:3024046",
		"a wrong entry is just before the log's end":         "paste:3025994/1",
		"the only id contradicts PD":                         "paste:3029490",
		"a node with a wrong id has the last rows":           "paste:3030591",
		"a wrong applied entry hides a wrong unapplied one":  "paste:3032996/1,2",
		"only a lagging learner has the outvoted row":        "paste:3045387/2",
		"a wrong store id lies behind damage in a WAL":       "paste:3049843/2,3",
		"the regions list more lost stores than tiup":        "paste:7420693",
		"a store has a wrong row before a split":             "paste:7520057/1",
		"damage uncovers a deleted row":                      "paste:7520982/1,3",
	} {
		t.Run(name, func(t *testing.T) {
			simulatePinned(t, "young:nolull:"+seed)
		})
	}
}

// These seeds have shown defects that only old clusters have. See TestSeedsThatFailed.
func TestSeedsOfOldClusters(t *testing.T) {
	for name, seed := range map[string]string{
		"a table of a split schema looks dropped":       "noddl:nolull:750",
		"a sample of the logged keys hides a tear":      "noddl:nolull:834",
		"a store that was long down wins":               "noddl:nolull:271/2",
		"a half destroyed table is an error":            "noddl:nolull:253",
		"a value that GC has taken is a certain loss":   "noddl:nolull:64",
		"--quick needs no rewind, beside a lost SST":    "noddl:nolull:1421",
		"a store that lags keeps a dropped table alive": "noddl:nolull:7510331/1,3",
		"the raft log has values of a dropped table":    "noddl:nolull:1363/1,2",
		"the same, with a store that was long down":     "noddl:nolull:paste:7520270/1,2",
		"a join brings all rows of an emptied SST":      "young:nolull:1314/1",
		"only a deleted replica has a deleted row":      "young:nolull:7530057",
		"a lost value hides one that GC has taken":      "noddl:nolull:paste:7610919",
		"an unproven drop makes a certain loss":         "noddl:nolull:links:7610936/1,4",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

// runInMemory is the faults.Program of this command line.
func runInMemory(fs fsys.FS, n faults.Network, now time.Time, args []string) (status int, stdout,
	stderr string) {
	var out, errs strings.Builder
	e := term.Env{Version: version, FS: fs, Stdin: strings.NewReader(""), Stdout: &out,
		Stderr: &errs, TempDir: "/tmp", CacheDir: "/cache", Now: func() time.Time { return now },
		Every:   func(time.Duration, func()) func() { return func() {} },
		Columns: func() int { return 0 }, OutputDirs: []string{"/"}}
	net := &hosts.Net{Down: n.Silent, Refusing: n.Refusing, Booting: n.Booting,
		CutAt: n.CutAt, CutAfter: n.CutAfter, StaysCut: n.StaysCut}
	status = newApp(overNet(e, net)).Run(context.Background(), args)
	if calls, _ := net.Wait(); n.Calls != nil {
		*n.Calls = len(calls)
	}
	return status, out.String(), errs.String()
}

func TestSeedsOfHiddenDifferences(t *testing.T) {
	for name, seed := range map[string]string{
		"a wrong start_ts in an old version":         "young:nolull:paste:8820041/2",
		"two logs differ, and another region splits": "young:nolull:paste:8820626/2",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfReturningHosts(t *testing.T) {
	simulatePinned(t, "noddl:paste:8930029")
	simulatePinned(t, "noddl:nolull:paste:7520099/1")       // no survivor knows the id of its store
	simulatePinned(t, "noddl:nolull:paste:1799427587457/1") // and it is above all known ids
}

func TestSeedsOfFalseAlarmsInDroppedTables(t *testing.T) {
	for name, seed := range map[string]string{
		"only an outdated schema has no gap": "noddl:paste:8820060",
		"its log entries are lost":           "noddl:paste:8820849",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfRowsThatAreNoGarbage(t *testing.T) {
	for name, seed := range map[string]string{
		"a job is filling the partition":                 "9000197",
		"the same, and a value is missing":               "9000213",
		"the table was dropped after the safe point":     "9000050",
		"the same, and only hashes compare the replicas": "nolull:9000001/1",
		"the same, and a majority lacks a row":           "nolull:9010422",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfReplicasThatLackOneRecord(t *testing.T) {
	for name, seed := range map[string]string{
		"a lost deletion uncovers an old row": "young:9010095/1,3",
		"only the audit finds the lag":        "9010516",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

// The new raft store omits the truncated entries, also of a region whose raft state changes.
func TestSeedOfRenewedRaftStore(t *testing.T) { simulatePinned(t, "young:nolull:1799427587287/1") }

func TestSeedsOfDestroyedRanges(t *testing.T) { simulatePinned(t, "nolull:9010765") }

func TestSeedsOfWrongValuesInDroppedTables(t *testing.T) {
	for name, seed := range map[string]string{
		"one replica has it":       "young:nolull:11200023/2,3",
		"a snapshot has copied it": "young:nolull:paste:9113128/2",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfGarbageThatARewindUncovers(t *testing.T) {
	simulatePinned(t, "nolull:paste:9113068/1,3")
}

func TestSeedsOfOffers(t *testing.T) {
	for name, seed := range map[string]string{
		"the offer is below a safe point that nobody has stated": "young:11200028/1,4",
		"a replica has a lock, and no commit":                    "young:11200110/2",
		"the offer is below the safe point of a whole cluster":   "young:nolull:12400175/3",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfLaterFiles(t *testing.T) {
	for name, seed := range map[string]string{
		"GC has taken the previous version from one replica": "nolull:12600714/1,2",
		"a replica has an older previous version":            "noddl:nolull:12600428/3",
		"only one replica has the Delete at T":               "noddl:nolull:13100314/1,2,3,4,5",
		"only a lagging replica has the row at T":            "nolull:quick:13100365",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

// A plan by files compares the rows at T. Only a store that has missed a split has one of them.
func TestSeedOfRowInOutdatedRegion(t *testing.T) { simulatePinned(t, "young:nolull:13210988") }

func TestSeedsOfFalseLosses(t *testing.T) {
	for name, seed := range map[string]string{
		"TiKV cannot see the newest apply state":       "young:nolull:12601998/1",
		"a gap goes on in the next region":             "young:nolull:12601414/3",
		"an incomplete schema hides a drop":            "noddl:12601742",
		"GC has deleted the values of a dropped table": "noddl:nolull:12601714",
		"a newer region has the lost entries' rows":    "young:nolull:13400939/3",
		"the logs restore a block of long rows":        "nolull:13400135/1",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfRewoundRowsWithoutRegion(t *testing.T) {
	for name, seed := range map[string]string{
		"no store has a region record":      "young:nolull:12010472",
		"the only store has lost some":      "young:nolull:12010543",
		"two stores adopt different ranges": "nolull:12010444",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfTiredOperators(t *testing.T) {
	for name, seed := range map[string]string{
		"resume starts replicas that differ in old rows": "tired:175",
		"an old version has a wrong gc_fence":            "young:nolull:tired:12220246/1,2,4",
		"a snapshot brings cured damage back":            "young:nolull:tired:7/1,3",
		"a snapshot takes the joined rows away":          "young:tired:13001170",
		"a snapshot returns after uneven GC":             "young:tired:13001070/1",
		"a snapshot returns a stale, faulty replica":     "young:nolull:tired:99/2,4",
		"two stores without ids are mixed up":            "young:nolull:tired:1799427587993/2",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfReaders(t *testing.T) {
	for name, seed := range map[string]string{
		"no commit is after the safe point":            "young:nolull:reading:12210029",
		"only an outdated replica has a dropped table": "young:nolull:reading:12210399",
		"a table is dropped after some deletions":      "young:nolull:reading:1799427587972/1,2",
		"an empty table is filled and dropped":         "young:nolull:reading:1799427587979/1",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

// In these seeds, the program looks wrong to a judge who knows too little. See
// tests/faults/reasons.go.
func TestSeedsOfExcuses(t *testing.T) {
	fixtures.Long(t)
	for name, seed := range map[string]string{
		"a flag is left from an abandoned T":                "12601451",
		"the survivor has a bad region record":              "12600840",
		"a value without a version differs":                 "young:nolull:tired:13001465/1,3",
		"GC is one minute behind, and nobody tells that":    "12600726",
		"no raft log refutes the wrong value of a majority": "tired:42",
		"GC has left a dropped row without its value":       "reading:12210021/1,2,3,4",
		"a rollback differs, beside an old version":         "young:nolull:13400634/3",
		"many regions fall idle a minute early":             "young:13400581",
		"the same, nine minutes before":                     "young:13401071",
		"two stores have lost their ids":                    "young:nolull:13400286/3",
		"unknown GC looks like a partial transaction":       "young:serving:1799427587866",
		"GC has emptied a region since its split":           "noddl:nolull:1799427587056/1,2,3",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfQuickRepairs(t *testing.T) {
	for name, seed := range map[string]string{
		"a rewind cuts the log that has a bad block's rows":  "noddl:nolull:quick:67/4",
		"the same, with two survivors":                       "nolull:quick:55/1,2",
		"a rewind cuts the log that has a missing value":     "young:nolull:quick:15/1,2,5,4",
		"a deleted replica has the deciding vote":            "young:nolull:quick:57",
		"only the damaged store is searched":                 "young:quick:8",
		"the only survivor lacks an old value":               "young:nolull:quick:52",
		"GC has taken a value after the known safe point":    "noddl:quick:50/1,2,3",
		"a bad block decides on the level of an ingest":      "young:quick:13100216",
		"a missing version shows an older one without value": "quick:13100494/4",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}

func TestSeedsOfHiddenProofs(t *testing.T) {
	for name, seed := range map[string]string{
		"GC has deleted the only commit record of a deleted row": "14502171",
		"the true value is in the log before an unapplied split": "14501254",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}
