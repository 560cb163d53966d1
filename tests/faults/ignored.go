package faults

import (
	"encoding/json"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reset and --quick search for no damage, so a damaged file may outlast them. That is right only
// if they have not met the damage.

// These break the demands of this file.
const (
	damageIgnored findingKind = "a repair goes on over damage that it has met"
	noCure        findingKind = "reset refuses damage without a command that runs"
)

// hasOnlyDamagedBlocks tells whether faults have struck SSTs or blob files, and no other files. In
// contrast to a log, such a file cannot just look older.
func (p *person) hasOnlyDamagedBlocks() (found bool) {
	for _, b := range p.landed {
		hasBlocks := strings.Contains(b.name, "sst") || strings.HasPrefix(b.name, "blob/")
		if b.stage >= file && (!hasBlocks || b.name == "blob/collected") && b.name != lostStore {
			return false
		}
		found = found || hasBlocks
	}
	return found
}

// judgeUnsearched judges the first repair if it does not read all files. s is its screen.
func (p *person) judgeUnsearched(args []string, s screen) {
	switch {
	case p.readsAll() || len(p.repairs) > 0 || s.killed || !p.hasOnlyDamagedBlocks():
	case s.status == 0:
		p.judgeIgnoredDamage(args)
	case s.status == 2 && p.way == byReset:
		p.judgePrintedCure(s.lastError())
	}
}

// storePart is the part of a plan for one store.
type storePart struct {
	Heal    bool
	Actions []struct {
		Kind   string
		Region uint64 `json:"region_id"`
	}
}

// judgeIgnoredDamage demands that a repair which heals no file has the same plan as without the
// damage. Any difference shows that it has met the damage.
func (p *person) judgeIgnoredDamage(args []string) {
	partsOn := func(mem *vfs.MemFS) []storePart {
		var result struct{ Plan struct{ Stores []storePart } }
		s := p.runOn(clone(p.t, mem), 0, append(slices.Clip(args), "--dry-run", "--json"))
		if json.Unmarshal([]byte(s.stdout), &result) != nil {
			return nil
		}
		return result.Plan.Stores
	}
	got := partsOn(p.struck)
	if slices.ContainsFunc(got, func(s storePart) bool { return s.Heal }) {
		return
	}
	if want := partsOn(p.readable); !reflect.DeepEqual(got, want) {
		p.find(damageIgnored, "the damage changes the plan, which heals no file")
	}
}

var printedCure = regexp.MustCompile(`tikv-repair ((?:recover|mend --key) [^;\n]*)`)

// judgePrintedCure runs the command of a refusal on a copy. It may ask for a flag.
func (p *person) judgePrintedCure(refusal string) {
	found := printedCure.FindStringSubmatch(strings.ReplaceAll(refusal, "\\\n", " "))
	if found == nil {
		asksForID := strings.Contains(refusal, "--failed-stores")
		if !p.excuses(twinStores, asksForID && len(p.withoutIdentity()) > 1) {
			p.find(noCure, "%.400s", refusal)
		}
		return
	}
	s := p.runOn(clone(p.t, p.mem), 0, append(strings.Fields(found[1]), "--dry-run"))
	asksForID := s.says("--failed-stores")
	if s.status > 1 && !p.excuses(twinStores, asksForID && len(p.withoutIdentity()) > 1) {
		p.find(noCure, "it ends with %d: %.300s", s.status, s.lastError())
	}
}
