package repair

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

func TestMode(t *testing.T) {
	const T = 5
	rewind, healing := &plan.Plan{ToTS: T}, &plan.Plan{ToTS: T,
		Stores: []plan.StorePlan{{Heal: true}}}
	at := plan.Options{ToTS: T}
	for _, c := range []struct {
		o                    ClusterOptions
		continued            *plan.Plan
		reading              agent.Reading
		compares, readsAgain bool
	}{
		{ClusterOptions{Command: "recover"}, nil, agent.ReadAll, true, false},
		{ClusterOptions{Command: "recover", Plan: at}, nil, agent.ReadAll, true, false},
		{ClusterOptions{Command: "recover", Quick: true}, nil, agent.ReadQuick, false, true},
		{ClusterOptions{Command: "recover", Quick: true, Plan: at}, nil, agent.ReadStrict, false,
			true},
		{ClusterOptions{Command: "recover", Plan: at}, rewind, agent.ReadStrict, true, false},
		{ClusterOptions{Command: "recover", Plan: at}, healing, agent.ReadAll, true, false},
		{ClusterOptions{Command: "apply", Given: rewind}, rewind, agent.ReadStrict, false, false},
	} {
		m := modeOf(&c.o, c.continued)
		if m.reading != c.reading || m.comparesAllRows != c.compares ||
			m.retriesOnDamage != c.readsAgain {
			t.Errorf("%+v, continues %v: %+v", c.o, c.continued != nil, m)
		}
		// There is no third attempt.
		c.o.Quick = false
		if modeOf(&c.o, c.continued).retriesOnDamage {
			t.Errorf("%+v reads again after damage", c.o)
		}
	}
}
