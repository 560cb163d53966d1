package faults

import (
	"fmt"
	"slices"
)

// mostRounds bounds the rounds of questions of a repair by files.
const mostRounds = 16

// repairByFiles types collect, plan, apply and release, as docs/runbooks/quorum-lost.md says. It
// returns the screen of the first command that fails, or else that of the last one.
func (p *person) repairByFiles() screen {
	planFile := fmt.Sprintf("/tmp/plan-%d.json", p.runs)
	planned := p.planByFiles(planFile)
	if planned.status != 0 {
		return planned
	}
	end := planned
	if !planned.says("Nothing to do") {
		applied := p.applyByFiles(planFile)
		if applied.status != 0 || applied.killed {
			return applied
		}
		end.stdout += applied.stdout
	}
	p.repairs = append(p.repairs, doneRepair{end: end, byFiles: true, laterFile: p.saveLater(end),
		statement: func() string {
			return fmt.Sprintf(`{"plan":%s}`, store{p.t, p.mem, ""}.read(planFile))
		}})
	return end
}

// planByFiles collects and plans until the plan has no more questions.
func (p *person) planByFiles(planFile string) screen {
	var files, collect []string
	if p.toTS != 0 {
		collect = []string{"--to-ts", p.toTS.String()}
	}
	for range mostRounds {
		for _, dir := range p.dirs() {
			files = append(files, fmt.Sprintf("/tmp/collected-%d", p.runs))
			s := p.run(slices.Concat([]string{"collect", "--quiet", "-o", files[len(files)-1], dir},
				collect)...)
			if s.status != 0 {
				return s
			}
		}
		s := p.run(slices.Concat([]string{"plan", "-o", planFile}, p.planFlags(), files)...)
		if !s.says("Next, on each store: tikv-repair collect --answer") &&
			(s.status != 0 || !s.says("collect --answer")) {
			return s
		}
		collect = []string{"--answer", planFile}
	}
	p.find(noEnd, "plan still has questions after %d rounds", mostRounds)
	return screen{status: 1}
}

// applyByFiles applies a plan on one store after the other, and releases them.
func (p *person) applyByFiles(planFile string) (all screen) {
	for _, dir := range p.dirs() {
		apply := []string{"apply", "--yes", "--plan", planFile, dir}
		s := p.runCut(apply...)
		if s.killed {
			s = p.run(apply...)
		}
		if s.status != 0 {
			p.find(failsLate, "apply ends with %d: %.300s", s.status, s.lastError())
			return s
		}
		all.stdout += s.stdout
	}
	released := p.run(append([]string{"release", "--yes", "--plan", planFile}, p.dirs()...)...)
	if released.status != 0 {
		return released
	}
	return all
}
