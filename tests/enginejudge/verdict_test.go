//go:build linux && amd64

package enginejudge

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type libraryName string

const (
	raftEngineName libraryName = "raft-engine"
	rocksDBName    libraryName = "RocksDB"
	etcdName       libraryName = "etcd"
)

// libraries has the library of a seed at the seed's remainder. etcd has the fewest kinds of files.
var libraries = []libraryName{raftEngineName, rocksDBName, etcdName, raftEngineName, rocksDBName}

// server is a TiKV store or a PD member, with a life that a seed has drawn.
type server interface {
	// stepKinds has the kind of each step, or "" if the fault must not strike it.
	stepKinds() []string
	// live writes the data directory until the fault.
	live(d *disk, f fault, at aim)
	// mayLose tells whether the fault lostFile may take a file.
	mayLose(path string) bool
	// open lets the libraries open dir, which they change.
	open(d *disk, dir string) opened
}

// opened is what the libraries have made of a directory.
type opened struct {
	refusal error
	losses  map[uint64]loss // by region; none for a replica that the libraries have entirely
}

// loss is what a replica lacks.
type loss struct {
	what string
	// shows is false if the files could also be those of a server that has stopped earlier.
	shows bool
}

var (
	regionIsGone = loss{what: "it has no region state", shows: true}
	tombstone    = loss{what: "it is a tombstone"}
)

// fault says what check has to find; "" if nothing.
func (o opened) fault() string {
	if o.refusal != nil {
		return "the library does not open the directory: " + o.refusal.Error()
	}
	for _, region := range slices.Sorted(maps.Keys(o.losses)) {
		if l := o.losses[region]; l.shows {
			return fmt.Sprintf("region %d: %s", region, l.what)
		}
	}
	return ""
}

func (o opened) isEntire() bool { return o.refusal == nil && len(o.losses) == 0 }

// outcome is the verdict on a seed.
type outcome string

const (
	sound    outcome = "sound"
	repaired outcome = "repaired"
	// unseen: a lost file has taken only the newest writes, and check has no error.
	unseen outcome = "unseen"
	// refused: a lost file has taken the first records of the store, and check says that no command
	// helps.
	refused outcome = "refused"

	falseAlarm     outcome = "false alarm"
	missedFault    outcome = "missed fault"
	failedRepair   outcome = "failed repair"
	deletedReplica outcome = "deleted replica"
	lostRows       outcome = "lost rows"
)

// findingKinds are the outcomes that break the verdict. The value tells whether a row is lost.
var findingKinds = map[outcome]bool{falseAlarm: false, failedRepair: false, missedFault: true,
	deletedReplica: true, lostRows: true}

// result is what has become of a seed.
type result struct {
	library libraryName
	fault   fault
	moment  string // what the library was doing
	outcome outcome
	why     string
	story   *strings.Builder
}

// play lets a library meet the fault of a seed, and judges the program at tool.
func play(t *testing.T, tool string, seed uint64) result {
	r := rand.New(rand.NewPCG(seed, 0))
	res := result{library: libraries[seed%uint64(len(libraries))],
		fault: []fault{kill, kill, noBlock, noBlock, noInode, powerCut, powerCut, powerCut,
			powerCut, lostFile}[r.IntN(10)]}
	var s server
	if res.library == etcdName {
		s = newMember(r)
	} else {
		s = newStore(r, res.library)
	}
	d, kinds := newDisk(t, r), s.stepKinds()
	res.story = &d.story
	d.tell(s)
	s.live(d, res.fault, drawAim(r, kinds, rareFiles[res.library]))
	res.moment = describeMoment(kinds, d.aimedStep, d.aimedAt)
	if res.fault == lostFile {
		d.loseFile(s.mayLose)
	}
	if keep := os.Getenv("TIKV_REPAIR_KEEP"); keep != "" {
		must(t, os.CopyFS(filepath.Join(keep, fmt.Sprint(seed)), os.DirFS(d.dir)))
	}
	j := &judge{operator: operator{disk: d, tool: tool, home: t.TempDir()}, server: s,
		isDamaged: res.fault == lostFile}
	res.outcome, res.why = j.verdict()
	return res
}

// rareFiles are those that a library writes too seldom to be hit by chance.
var rareFiles = map[libraryName]string{raftEngineName: ".rewrite", rocksDBName: "/MANIFEST-",
	etcdName: ".snap"}

// drawAim gives each kind of step the same chance, however rare it is. Some faults then wait for a
// call that changes a name, as in a rotation, or for the rare file.
func drawAim(r *rand.Rand, kinds []string, rareFile string) aim {
	steps := map[string][]int{}
	for i, kind := range kinds {
		steps[kind] = append(steps[kind], i)
	}
	delete(steps, "")
	among := steps[slices.Sorted(maps.Keys(steps))[r.IntN(len(steps))]]
	at := aim{step: among[r.IntN(len(among))], skip: r.IntN(1 + r.IntN(14))}
	switch r.IntN(5) {
	case 0, 1:
		at.after, at.skip = []callKind{creates, renames, removes}[r.IntN(3)], r.IntN(4)
	case 2:
		at.file, at.skip = rareFile, r.IntN(3)
	}
	return at
}

// describeMoment names the work of a library at a call of a step.
func describeMoment(kinds []string, step int, c call) string {
	switch {
	case c == call{} || step >= len(kinds):
		return "rest"
	case strings.Contains(c.path, ".snap"):
		return "snapshot"
	case kinds[step] == "append" && c.kind == renames && strings.Contains(c.path, ".raftlog"):
		return "recycling"
	case kinds[step] == "append" && (c.kind == renames || c.kind == creates):
		return "rotation"
	case kinds[step] == "":
		return "rest"
	}
	return kinds[step]
}

// judge compares the program with the libraries, on the directory that a fault has left.
type judge struct {
	operator
	server
	// isDamaged is set if a file is lost. Nobody can then prove that nothing else is, so an error
	// is always right, and so is the deletion of a replica.
	isDamaged bool
}

func (j *judge) verdict() (_ outcome, why string) {
	restarted := j.disk.copy()
	before := j.open(j.disk, restarted)
	j.disk.tell("the libraries:", before.refusal, before.losses)
	checked := j.check(j.disk.dir)
	switch {
	case checked.status != 0 && before.isEntire() && !j.isDamaged:
		return falseAlarm, checked.firstError()
	case checked.status != 0 && strings.Contains(checked.text, "no command repairs it") &&
		j.isDamaged && before.losses[firstRegion] == regionIsGone:
		return refused, ""
	case checked.status != 0:
		return j.repairAll(checked, before)
	case before.fault() != "":
		return missedFault, before.fault()
	case !before.isEntire() && !j.isDamaged:
		return missedFault, fmt.Sprint("the library has lost acknowledged writes: ", before.losses)
	case !before.isEntire():
		return unseen, ""
	}
	// Some leftovers outlast a start.
	if checked := j.check(restarted); checked.status != 0 && !j.isDamaged {
		return falseAlarm, checked.firstError() + ", after the next start"
	}
	if s, isStore := j.server.(*store); isStore && len(s.replicas[0].Peers) > 1 && !j.isDamaged {
		return j.deleteReplica(firstRegion)
	}
	return sound, ""
}

// deleteReplica writes to both halves of a sound store, on top of its leftovers. The libraries must
// then have all other replicas.
func (j *judge) deleteReplica(region uint64) (_ outcome, why string) {
	line := fmt.Sprint("tikv-repair tombstone --yes --regions ", region, " ", j.disk.dir)
	if _, err := j.insist(line); err != nil {
		return failedRepair, "tombstone: " + err.Error()
	}
	checked := j.check(j.disk.dir)
	after := j.open(j.disk, j.disk.dir)
	isDeleted := after.losses[region] == tombstone
	delete(after.losses, region)
	switch {
	case !after.isEntire() || !isDeleted:
		return lostRows, fmt.Sprint("after tombstone: ", after.refusal, after.losses)
	case checked.status != 0:
		return falseAlarm, checked.firstError() + ", after tombstone"
	}
	return sound, ""
}

// mostRepairs is how many commands of check may be needed.
const mostRepairs = 2

// repairAll pastes the commands of check, and judges their result.
func (j *judge) repairAll(checked screen, before opened) (_ outcome, why string) {
	first, namesLoss := checked.firstError(), false
	for repairs := 0; checked.status != 0; repairs++ {
		if repairs == mostRepairs {
			return failedRepair, "the advice has no end: " + checked.firstError()
		}
		end, err := j.repair(j.disk.dir, checked)
		if err != nil {
			return failedRepair, first + ": " + err.Error()
		}
		if strings.Contains(end.text, "Nothing to do") {
			return failedRepair, first + ": nothing to do"
		}
		if strings.Contains(end.text, "Start a new PD") {
			return j.afterNewPD(before)
		}
		namesLoss = namesLoss || namedLoss.MatchString(end.text)
		checked = j.check(j.disk.dir)
	}
	after := j.open(j.disk, j.disk.copy())
	j.disk.tell("the libraries:", after.refusal, after.losses)
	if after.refusal != nil {
		return failedRepair, after.fault()
	}
	for _, region := range slices.Sorted(maps.Keys(after.losses)) {
		was, is := before.losses[region], after.losses[region]
		wasEntire := before.refusal == nil && was == loss{}
		switch {
		case wasEntire && !j.isDamaged:
			return deletedReplica, fmt.Sprintf("%s: region %d: %s", first, region, is.what)
		case is == regionIsGone && j.hasVouchedForOthers:
		case is.shows && !namesLoss:
			return lostRows, fmt.Sprintf("%s: region %d: %s", first, region, is.what)
		}
	}
	return repaired, ""
}

// afterNewPD judges the advice to give up all keys of a PD.
func (j *judge) afterNewPD(before opened) (_ outcome, why string) {
	if before.isEntire() && !j.isDamaged {
		return deletedReplica, "a new PD replaces one that starts"
	}
	if err := j.open(j.disk, j.disk.dir).refusal; err != nil {
		return failedRepair, err.Error()
	}
	return repaired, ""
}
