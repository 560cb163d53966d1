package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestClosingStepsOfTiup(t *testing.T) {
	pd := playPD(t)
	p := newProd(t, pd.URL)
	p.down = []string{"h2", "h3"}
	p.ofTiup("meta.yaml", "\n  grafana_servers: [{host: h1}, {host: h3}]")
	p.want(0, "recover --quick --failed-stores h2,h3")
	p.want(0, "clean h1")
	const members = "GET /pd/api/v1/members"
	recorded := pd.answers[members][1:]
	pd.asked = func() {
		pd.answers[members] = recorded
		if !strings.Contains(p.ran(), "start") {
			pd.answers[members] = []exchange{{Status: 503}}
		}
	}
	out, _ := p.want(0, "resume --without h2 --verbose")
	const prefixed = "$ tikv-repair status --tiup prod && tiup cluster "
	inOrder(t, out, "Left for you: 1. If these nodes are permanently lost",
		prefixed+"scale-in prod --force -N h2:3,h2:4,h3:5,h3:4000,h3:3000 ",
		"If a lost host ever answers again", `{"max-replicas":3}`, "only 2 replicas, not 3",
		prefixed+"scale-out prod ", "/scale-out-prod.yaml", "tikv-repair discard")

	pd.answer("config", `{"replication":{"max-replicas":2,"enable-placement-rules":"false"}}`)
	p.want(0, "status", "Still open", `{"max-replicas":3}`)
	p.want(0, "discard")
	p.want(0, "status", "Still open", `{"max-replicas":3}`)
	pd.Close()
	p.want(0, "status", "may still be open")
}

// newResumed returns a lost site after a rewind and resume, and the last screen of resume.
func newResumed(t *testing.T) (_ prod, _ *replay, left string) {
	pd := playPD(t)
	pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:] // PD runs
	p := newLostSite(t, pd.URL)
	p.want(0, recoverSite+" --deleted-rows /rows.jsonl --to-ts "+lateT)
	p.want(0, "clean h1")
	pd.tikvStopped()
	out, _ := p.want(0, "resume")
	for _, dir := range strings.Fields(twoStores) {
		if err := many.Start(memfs.New(p.far), dir); err != nil {
			t.Fatal(err)
		}
	}
	_, left, _ = strings.Cut(out, "Left for you")
	pd.answer("config", `{"replication":{"max-replicas":2,"enable-placement-rules":"false"}}`)
	return p, pd, left
}

func TestStatusListsEachStepOfResume(t *testing.T) {
	p, _, left := newResumed(t)
	const reenter, backUp = "Re-enter the deleted transactions", "Take a new full backup"
	out, _ := p.want(0, "status", reenter, backUp, "until you run discard", "tikv-repair discard")
	// status ends with discard. The recorded PD has the lost stores as up, so they look replaced.
	isElsewhere := regexp.MustCompile(`^(When you have checked|If these nodes|If a lost|When new)`)
	firstWords := regexp.MustCompile(` \d+\. ((?:\S+ ){4})`)
	for _, step := range firstWords.FindAllStringSubmatch(left, -1) {
		if !isElsewhere.MatchString(step[1]) && !strings.Contains(out, step[1]) {
			t.Errorf("status omits %q:\n%s", step[1], out)
		}
	}
	discard := regexp.MustCompile(`discard --tiup prod --plan-id \S+`).FindString(out)
	p.want(0, discard) // resume has read the old data
	out, _ = p.want(0, "status", `{"max-replicas":3}`)
	if strings.Contains(out, reenter) || strings.Contains(out, backUp) {
		t.Error("discard has not closed the steps:", out)
	}
}

func TestMissingReplicasAreReportedUntilAllAreBack(t *testing.T) {
	p, pd, _ := newResumed(t)
	const safe = "All regions have their replicas ("
	const replicated = "regions/replicated?startKey=&endKey="
	p.runUnits()
	p.running = []string{"/store", "/pd"}
	wantUnsafe := func(text string) {
		t.Helper()
		if out, _ := p.want(0, "status", text, "Wait until PD"); strings.Contains(out, safe) {
			t.Error(out)
		}
	}
	wantUnsafe("PD still asks for too few replicas") // the regions have all that it asks for

	pd.answer("config", `{"replication":{"max-replicas":3,"enable-placement-rules":"false"}}`)
	pd.answer(replicated, `"INPROGRESS"`)
	const voter = `{"store_id":4,"role_name":"Voter"}`
	pd.answer(allRegions, `{"regions":[
		{"id":1,"end_key":"72","peers":[`+voter+`,`+voter+`,`+voter+`]},
		{"id":2,"start_key":"72","peers":[`+voter+`,{"store_id":8,"role_name":"Learner"}]}]}`)
	const missing = "replicas are missing in 1 of 2 regions; the worst has only 1 of 3"
	wantUnsafe(missing)
	pd.answer("config", `{"replication":{"max-replicas":3,"enable-placement-rules":"true"}}`)
	wantUnsafe(missing)
	// The lost nodes leave the topology, and the notes are lost.
	p.editMeta(func(meta string) string {
		meta, _, _ = strings.Cut(strings.Replace(meta, ", {host: h3}", "", 1), "\n  - {host: h2")
		return meta
	})
	if err := p.control.RemoveAll("/cache"); err != nil {
		t.Fatal(err)
	}
	wantUnsafe(missing)
	p.want(0, "check", "warning relaxed-replicas", missing, "its replicas are not restored")

	pd.answer(replicated, `"REPLICATED"`)
	p.want(0, "status", safe+"max-replicas is 3)")
	if out, _ := p.want(0, "check"); strings.Contains(out, "relaxed-replicas") {
		t.Error(out)
	}
}

func TestCheckWarnsOfRelaxedReplicas(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	out, _ := p.want(0, "check --quick")
	found := regexp.MustCompile(`cluster (\d+)`).FindStringSubmatch(out)
	id, err := strconv.ParseUint(found[1], 10, 64)
	if err != nil || strings.Contains(out, "relaxed-replicas") {
		t.Fatal(err, out)
	}
	notes := closing.Notes{FS: memfs.New(p.control), Dir: "/cache/tikv-repair"}
	step := restart.Step{Commands: []string{"five"},
		Relaxed: []restart.Relaxation{{Effect: "3, not 5", MaxReplicas: 3}}}
	note := closing.Note{ClusterID: id, Steps: []restart.Step{step}}
	if err := notes.Save(note, nil); err != nil {
		t.Fatal(err)
	}
	p.want(0, "check --quick", "warning relaxed-replicas", "3, not 5")
}
