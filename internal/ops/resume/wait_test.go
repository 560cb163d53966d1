package resume

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// After any number of failures, only an answer that nothing is left ends a wait with success.
func TestWaitAfterFailures(t *testing.T) {
	for away := maxFailures - 1; away <= maxFailures+1; away++ {
		f, polls := newFake(t), 0
		err := f.wait(t.Context(), waitCondition{what: "waiting", explain: func() string {
			return ""
		},
			check: func(context.Context) (int, error) {
				if polls++; polls <= away {
					return 0, errors.New("connection refused")
				}
				return away + 8 - polls, nil
			}})
		if (err != nil) != (away > maxFailures) || err == nil && polls != away+8 ||
			!strings.Contains(f.said.String(), "connection refused. Check that PD runs") {
			t.Errorf("%d failures: %d polls, %v, %s", away, polls, err, &f.said)
		}
	}
}

// Polls that take long are rare.
func TestSlowPolls(t *testing.T) {
	f, polls := newFake(t), 0
	if err := f.wait(t.Context(), waitCondition{check: func(context.Context) (int, error) {
		f.slept += 10 * time.Second
		polls++
		return 5 - polls, nil
	}}); err != nil || f.slept.Truncate(time.Second) != (5*10+3*40)*time.Second {
		t.Errorf("5 polls in %s, %v", f.slept, err)
	}
}

// A wait ends soon after its condition holds. That is also so if one answer took long: a starting
// PD accepts a request, and answers it only after its election.
func TestWaitEndsSoon(t *testing.T) {
	for _, stall := range []time.Duration{0, 4 * time.Second} {
		for ready := stall + time.Millisecond; ready < time.Minute; ready += time.Second / 3 {
			f := newFake(t)
			err := f.wait(t.Context(), waitCondition{explain: func() string { return "" },
				check: func(context.Context) (int, error) {
					f.slept = max(f.slept, stall)
					return replicastate.Btoi(f.slept < ready), nil
				}})
			if err != nil || f.slept > ready+min(max(ready/20, 50*time.Millisecond), time.Second) {
				t.Fatalf("ready at %s, and the wait ends at %s: %v", ready, f.slept, err)
			}
		}
	}
}

func store(id int, state, capacity string) string {
	return fmt.Sprintf(`{"store":{"id":%d,"state_name":%q},"status":{"capacity":%q}}`, id, state,
		capacity)
}

// Each wait without progress says what it waits for, and what to do. If the cluster can serve
// without it, resume goes on and lists it at the end. All other waits end with an error.
func TestWaitsExplain(t *testing.T) {
	up := store(1, "Up", "1TiB") + "," + store(2, "Up", "1TiB")
	with := func(change func(*pdclient.Region)) []pdclient.Region {
		all := cover(9)
		change(&all[3])
		return all
	}
	leaders := func(f *fake) waitCondition { return f.untilAllKeysHaveLeaders() }
	replicas := func(f *fake) waitCondition { return f.untilReplicated() }
	for _, c := range []struct {
		wait    func(*fake) waitCondition
		stores  string
		regions []pdclient.Region
		want    string
		ends    bool
	}{
		{leaders, store(1, "Down", "0B"), nil, "from the start to the end. PD gets no heartbeats " +
			"from stores 1, 2: start TiKV there", false},
		{leaders, store(1, "Up", "1TiB") + "," + store(2, "Disconnected", "1TiB"),
			slices.Delete(cover(9), 3, 4), "keys from 7400000003 to 7400000004. PD gets no " +
				"heartbeats from store 2", false},
		{leaders, up, with(func(x *pdclient.Region) { x.Leader = pdclient.Peer{} }),
			"region 4 has no leader. All stores run: search the logs", false},
		{replicas, up, with(func(x *pdclient.Region) { x.Peers[0].Role = "Learner" }),
			"a voter is missing in region 4. All stores run: check their free space", true},
		{replicas, store(1, "Up", "1TiB"), with(func(x *pdclient.Region) { x.Pending = x.Peers }),
			"a replica lags in region 4. PD gets no heartbeats from store 2", true},
		{func(f *fake) waitCondition {
			f.saved.MaxReplicas = 3
			return f.untilReplicated()
		}, up, cover(9),
			"missing in regions 1, 2, 3, 4, 5 and 4 more", true},
		{func(f *fake) waitCondition {
			f.missing = cover(1)
			return f.untilReplicated()
		}, up, cover(9),
			"missing in region 1.", true},
		{func(f *fake) waitCondition { return f.untilTombstones([]uint64{5}) },
			store(5, "Offline", "0B"), nil,
			"PD still accepts store 5. Do not start TiKV on a lost store", true},
		{func(f *fake) waitCondition { return f.admitUntilAccepted([]uint64{5}) },
			store(5, "Offline", "0B"), nil,
			"PD has store 5 as physically destroyed", true},
		{func(f *fake) waitCondition {
			return f.removePeersUntilGone(restart.Step{Peers: []restart.DestroyedPeer{{Region: 7,
				Store: 4}},
				Requests: []pdstate.Request{{Method: "POST", Path: "operators"}}})
		}, up, nil, "left in region 7. PD's last refusal: physically destroyed", true},
	} {
		f := newFake(t)
		f.stores, f.regions = c.stores, c.regions
		f.HandleFunc("/pd/api/v1/", func(w http.ResponseWriter, q *http.Request) {
			if q.Method == "POST" {
				http.Error(w, "physically destroyed", http.StatusBadRequest)
				return
			}
			fmt.Fprint(w, `{"store":{"state_name":"Offline"},"peers":[{"store_id":4}]}`)
		})
		f.tick = func() error {
			f.slept += time.Minute
			return nil
		}
		err := f.wait(t.Context(), c.wait(f))
		first, _, _ := strings.Cut(f.said.String(), "\n")
		if (err == nil) != c.ends || len(f.unmetWaits) != replicastate.Btoi(c.ends) ||
			!c.ends && !(errors.Is(err, errs.ErrPartial) &&
				strings.Contains(err.Error(), c.want)) ||
			!strings.Contains(first, c.want) || strings.Count(f.said.String(), "\n") > 15 {
			t.Errorf("want %q: %v\n%s", c.want, err, &f.said)
		}
	}
}

// TiFlash is stopped while resume runs. Its learners, which lag, hold nothing up.
func TestReplicasOfTiFlash(t *testing.T) {
	f, flash := newFake(t), pdclient.Peer{Store: 9, Role: "Learner"}
	f.regions, f.saved.TiFlash, f.saved.MaxReplicas = cover(2500), []uint64{9}, 1
	x := &f.regions[2000]
	x.Peers, x.Pending = append(x.Peers, flash), []pdclient.Peer{flash}
	if left, err := f.untilReplicated().check(t.Context()); left != 0 || err != nil ||
		f.pages != 3 {
		t.Errorf("%d left after %d pages, %v", left, f.pages, err)
	}
}

// PD refuses to change a setting that somebody has set for some time. The text is that of PD 8.5.7.
func TestTemporarySettings(t *testing.T) {
	f := newFake(t)
	f.saved.Steps = []restart.Step{{
		Requests: []pdstate.Request{{Method: "POST", Path: "config/schedule"}}}}
	f.HandleFunc("POST /pd/api/v1/config/schedule", func(w http.ResponseWriter, _ *http.Request) {
		if f.slept < time.Minute {
			http.Error(w, `"need to clean up TTL first for schedule.merge-schedule-limit"`,
				http.StatusBadRequest)
		}
	})
	if err := f.doSteps(t.Context()); err != nil || f.slept < time.Minute ||
		!strings.Contains(f.said.String(),
			`?ttlSecond=0' -d '{"schedule.merge-schedule-limit":0}'`) {
		t.Errorf("%v after %s\n%s", err, f.slept, &f.said)
	}
}
