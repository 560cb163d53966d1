package kube

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// A pod whose volume cannot be mounted shows ContainerCreating for ever, as does one that pulls its
// image. Only its events name the cause. This file tells these cases apart.

// mountPatience is how long a helper may show ContainerCreating before the run asks why.
const mountPatience = 30 * time.Second

const creating = "ContainerCreating"

// event is a message of a kubelet or a controller about a pod.
type event struct{ Type, Reason, Message, LastTimestamp string }

// volumeIsInUse matches the events for a sound volume that another pod or node has yet to let go.
var volumeIsInUse = regexp.MustCompile(`Multi-Attach|ReadWriteOncePod`)

// readEvents returns the events of a pod, the newest first. It returns none if the user may not
// read them.
func (c *cluster) readEvents(ctx context.Context, p *pod) ([]event, error) {
	events, err := get[event](ctx, c.kubectl, "events",
		"--field-selector=involvedObject.uid="+p.UID)
	if isForbidden(err) {
		return nil, nil
	}
	slices.SortStableFunc(events,
		func(a, b event) int { return cmp.Compare(b.LastTimestamp, a.LastTimestamp) })
	return events, err
}

// judgeCreation is judgeHelper for a helper p that shows ContainerCreating. probablyDown says that
// its server was given up, and is not worth a long wait.
func (c *cluster) judgeCreation(ctx context.Context, s *server, p *pod, waited time.Duration,
	probablyDown bool) (string, error) {
	limit := mountPatience
	if probablyDown {
		limit = shortNodePatience
	}
	if waited < limit {
		return "the pod " + p.Name + ", which shows " + creating, nil
	}
	events, err := c.readEvents(ctx, p)
	if err != nil {
		return "", err
	}
	lacking, err := c.judgeMount(s, p, events)
	if err == nil && probablyDown {
		return "", s.cannotReach("it would take a wait for "+lacking, "run the same command again",
			transport.ErrRefused)
	}
	return lacking, err
}

// judgeMount decides by its events whether such a helper can still start.
func (c *cluster) judgeMount(s *server, p *pod, events []event) (string, error) {
	describe := c.spell("describe", "pod", s.Host)
	waiting := "the pod " + p.Name + ", which shows " + creating
	pulls := func(e event) bool { return e.Reason == "Pulling" || e.Reason == "Pulled" }
	if p.Status.Conditions.find("PodReadyToStartContainers").Status == "True" ||
		slices.ContainsFunc(events, pulls) {
		return waiting, nil // a kubelet does both only after all mounts
	}
	warnings := slices.DeleteFunc(events, func(e event) bool { return e.Type != "Warning" })
	for _, e := range warnings {
		if volumeIsInUse.MatchString(e.Message) {
			return waiting + ": " + e.Message + ". To see who has the volume: " +
				c.spell("describe", "pvc", s.dataClaim()), nil
		}
	}
	unmountable := func(cause string) error {
		return s.cannotReach("its volume cannot be mounted: "+cause,
			"if the disk still exists, repair or attach it. To see more: "+describe,
			transport.ErrUnreachable, deploy.ErrNoMount)
	}
	dataVolume := strconv.Quote(c.claims[s.dataClaim()].Spec.VolumeName)
	for _, e := range warnings {
		if strings.Contains(e.Message, dataVolume) {
			return "", unmountable(e.Message)
		}
	}
	if len(warnings) > 0 { // such as a missing Secret, or a dead disk with only the raft logs
		return "", s.cannotReach("the pod "+p.Name+" does not start: "+warnings[0].Message,
			"fix the cause, and run the same command again. If that volume is lost, replace its "+
				"claim with an empty one. To see more: "+describe, transport.ErrRefused)
	}
	// Without an event, a network volume may just be slow to attach. But it would not be so twice.
	if own := c.pods[s.Host]; own != nil && own.isBeingCreated(string(s.Role)) {
		return "", unmountable("both its pods stay in " + creating +
			", and no event that you may read says why")
	}
	return waiting + ". To see why: " + c.spell("describe", "pod", p.Name), nil
}

func (p *pod) isBeingCreated(container string) bool {
	return p.statusOf(container).State.Waiting.Reason == creating
}
