package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// mustRun returns the output of a command that must succeed, with single spaces between its words.
func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	status, out := runApp(t, args...)
	if status != 0 {
		t.Fatalf("%s: status %d\n%s", args, status, out)
	}
	return strings.Join(strings.Fields(out), " ")
}

// mustDecode runs a command with --json, and decodes its result.
func mustDecode[T any](t *testing.T, args ...string) (result T) {
	t.Helper()
	var stdout, stderr strings.Builder
	status := quietApp(t, &stdout, &stderr).Run(t.Context(), append(args, "--json"))
	if err := json.Unmarshal([]byte(stdout.String()), &result); status != 0 || err != nil {
		t.Fatalf("%s: status %d, %v\n%s", args, status, err, &stderr)
	}
	return result
}

// applyWithProblems repairs multi5-lost3 by a plan that has accepted some problems. Unless
// storesSummary is set, the plan has no loss summary, as in earlier releases. It returns the
// directories of PD and of the stores, and the result of apply.
func applyWithProblems(t *testing.T, names []string,
	storesSummary bool) (string, []string, string) {
	dir := fixtures.Dir(t, "multi5-lost3", fixtures.WithPD())
	pd, file, stores := dir+"/pd", dir+"/plan", []string{dir + "/store0", dir + "/store1"}
	mustRun(t, append([]string{"recover", "-n", "-o", file, "--failed-stores=1,5,9", "--pd", pd},
		stores...)...)
	p := must(plan.DecodePlan(must(os.ReadFile(file))))
	for _, name := range names {
		p.Problems = problem.Merge(p.Problems,
			[]problem.Record{{Name: name, Severity: problem.Error, Forceable: true}})
	}
	p.Forced, p.LossSummary = names, nil
	if storesSummary {
		p.LossSummary = summarize.Plan(p)
	}
	p.Seal()
	if err := os.WriteFile(file, must(p.Encode()), 0o600); err != nil {
		t.Fatal(err)
	}
	out := mustRun(t, append([]string{"apply", "-y", "--plan", file, "--pd", pd}, stores...)...)
	mustRun(t, append([]string{"release", "-y", "--plan", file}, stores...)...)
	return pd, stores, out
}

// Each problem that --force accepts reaches the repair, status, inspect --pd-steps and resume,
// with the step that it has declared.
func TestAcceptedProblemsAreFollowedToTheEnd(t *testing.T) {
	lostSchema := new(problem.LostSchema).Name()
	others := slices.DeleteFunc(problem.Names(), func(name string) bool {
		_, isDeclared := loss.FollowUpOf(name)
		return !isDeclared || name == lostSchema
	})
	for _, names := range [][]string{others, {lostSchema}} {
		for _, storesSummary := range []bool{true, false} {
			pd, stores, result := applyWithProblems(t, names, storesSummary)
			status := mustRun(t, append([]string{"status"}, stores...)...)
			inspected := mustDecode[struct{ Steps []restart.Step }](t,
				append([]string{"inspect", "--pd-steps", pd}, stores...)...)
			resumed := mustDecode[resume.Result](t, append([]string{"resume", "--yes", "--pd-url",
				playPD(t).URL, "--state", filepath.Join(t.TempDir(), "state")}, stores...)...)
			if !slices.Equal(resumed.LossSummary.Accepted, names) {
				t.Errorf("resume has accepted %q, want %q", resumed.LossSummary.Accepted, names)
			}
			for _, name := range names {
				answers := func(s restart.Step) bool { return slices.Contains(s.Problems, name) }
				i := slices.IndexFunc(inspected.Steps, answers)
				followUp, _ := loss.FollowUpOf(name)
				if hasStep := i >= 0; hasStep == (followUp == loss.Nothing) ||
					hasStep != slices.ContainsFunc(resumed.Steps, answers) {
					t.Errorf("%s has the step %d in inspect, and resume may differ", name, i)
				}
				for _, screen := range []string{result, status} {
					if !strings.Contains(screen, name) ||
						i >= 0 && !strings.Contains(screen, inspected.Steps[i].What) {
						t.Errorf("%s or its step is missing in: %s", name, screen)
					}
				}
			}
			for _, steps := range [][]restart.Step{inspected.Steps, resumed.Steps} {
				if restart.Has(steps, restart.KindStartClients) == (names[0] == lostSchema) {
					t.Errorf("after %s, the start of TiDB is wrong in %+v", names[0], steps)
				}
			}
		}
	}
}

// withLostSchema returns a repaired cluster of stores 4 and 1, which have no replica of the schema.
func withLostSchema(t *testing.T) prod {
	// The recorded PD has lost store 1, and has kept store 8. So these two change places.
	const first, eighth = `"id":1,"address":"127.0.0.1:24030"`, `"id":8,"address":"127.0.0.1:24020"`
	pd := playPD(t)
	stores := pd.answers["GET /pd/api/v1/stores"]
	swap := strings.NewReplacer(first, eighth, eighth, first)
	for i := range stores {
		stores[i].Answer = swap.Replace(stores[i].Answer)
	}
	pd.answers["DELETE /pd/api/v1/store/8?force"] = pd.answers["DELETE /pd/api/v1/store/1?force"]
	pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:] // PD runs
	// The empty regions get new ids, so resume raises those of PD.
	const admin = " /pd/api/v1/admin/"
	const marker = admin + "cluster/markers/snapshot-recovering"
	for _, request := range []string{"POST" + marker, "DELETE" + marker,
		"POST" + admin + `base-alloc-id {"id":"200001004"}`} {
		pd.answers[request] = []exchange{{Status: 200, Answer: "{}"}}
	}

	p := newProd(t, pd.URL)
	p.ofTiup("meta.yaml", "\n  cdc_servers: [{host: h1}]")
	p.want(0, "recover --failed-stores h1:2,h2:4,h3 --force=living-store,empty-region,lost-schema",
		"Never start TiDB", "tikv-repair dump")
	return p
}

// wantTiDBStopped runs a command, which must neither start a client, nor advise that.
func (p prod) wantTiDBStopped(status int, line string) {
	p.t.Helper()
	out, _ := p.want(status, line, "Never start TiDB")
	for _, command := range strings.Split(out+" tiup "+p.ran(), "cluster ") {
		verb, nodes, _ := strings.Cut(command, " prod -y -N ")
		nodes, _, _ = strings.Cut(strings.ReplaceAll(nodes, "\n", " "), " ")
		isClient := strings.Contains(nodes, ":4000") || strings.Contains(nodes, ":8300")
		if isClient && verb != "stop" && verb != "disable" {
			p.t.Errorf("%s: %s of %s\n%s", line, verb, nodes, out)
		}
	}
	if strings.Contains(out, "Start TiDB") {
		p.t.Errorf("%s: %s", line, out)
	}
}

func TestTiupNeverStartsTiDBWithoutItsSchema(t *testing.T) {
	p := withLostSchema(t)
	for _, line := range []string{"status", "resume --dry-run", "resume", "resume", "status"} {
		p.wantTiDBStopped(0, line)
	}
	inOrder(t, p.ran(), "disable prod -y -N h1:4000,h1:8300", "start prod -y -N h1:1,h2:3",
		"enable")
	p.want(0, "status", "tikv-repair dump")
}

// An earlier release has begun the resume, and has planned the start of TiDB.
func TestReleasedResumeNeverStartsTiDBWithoutItsSchema(t *testing.T) {
	p := withLostSchema(t)
	p.stateFrom(promise.Files(t, "resume-before-tikv.json")[0],
		restart.Step{Kind: restart.KindStartClients, What: "Start TiDB"})
	p.wantTiDBStopped(0, "resume --state /state")
}

// A second repair does not hide the loss of the first one.
func TestLossOfAnEarlierRepairReachesResume(t *testing.T) {
	p := withLostSchema(t)
	p.want(0, "discard --force=old-data-unread") // otherwise the rewind would replace that repair
	out, _ := p.want(0, "reset --to-ts 2026-11-21T04:58:20Z --force=most-rows-lost")
	if strings.Contains(out, "PD, TiKV and TiDB") || strings.Contains(out, "When TiDB runs") {
		t.Error("the second repair announces TiDB:", out)
	}
	p.want(0, "status", "certain", "empty-region")
	p.wantTiDBStopped(0, "resume --dry-run")
}
