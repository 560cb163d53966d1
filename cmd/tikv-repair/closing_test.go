package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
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
	out, _ := p.want(0, "resume --without h2")
	const guarded = "$ tikv-repair status --tiup prod && tiup cluster "
	inOrder(t, out, "Left for you: 1. If these nodes are permanently lost",
		guarded+"scale-in prod --force -N h2:3,h2:4,h3:5,h3:4000,h3:3000 ",
		"If a lost host ever answers again", `{"max-replicas":3}`, "only 2 replicas, not 3",
		guarded+"scale-out prod ", "/scale-out-prod.yaml", "tikv-repair discard")

	pd.answer("config", `{"replication":{"max-replicas":2,"enable-placement-rules":"false"}}`)
	p.want(0, "status", "Still open", `{"max-replicas":3}`)
	p.want(0, "discard")
	p.want(0, "status", "Still open", `{"max-replicas":3}`)
	pd.Close()
	p.want(0, "status", "may still be open")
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
