package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file reaches the data directory of a server, through kubectl exec. If the server runs, the
// tool uses its container. Otherwise it uses a helper: an idle pod that mounts the same volumes.
//
// The kind of an error decides the later advice. transport.ErrUnreachable says that the volume or
// its node may be lost, so a command may suggest giving the server up. transport.ErrRefused says
// that something else is in the way, and the data may be intact.

// helpers is what a run knows of the pods that reach volumes for it.
type helpers struct {
	// templates are laid over the helpers of each role.
	templates map[deploy.Role]json.RawMessage

	mu sync.Mutex
	// made are the helpers that this run has made, or has tried to make.
	made []string
	// absent has the error of each server whose helper has found no node, or no volume.
	absent map[string]error
}

// How long a helper may wait for a node and its kubelet. An autoscaler needs minutes for a new
// node. If the pod of the server has found none either, there is little hope.
const nodePatience, shortNodePatience = 3 * time.Minute, 10 * time.Second

// Route returns the command that opens a shell beside a data directory. It starts a helper if the
// server does not run, or if its container has no writable place for this program. probablyDown
// says that the server was lost at the last look, and is not worth a long wait.
func (c *cluster) Route(ctx context.Context, at transport.Address,
	probablyDown bool) (transport.Route,
	error) {
	s := c.serverOf(at.Host)
	if s == nil { // a host of ssh
		return transport.Route{}, nil
	}
	if err := c.checkReachable(s); err != nil {
		return transport.Route{}, err
	}
	pod, container := s.Host, string(s.Role)
	if !c.runs(s) || s.container().hasReadOnlyRoot() {
		if err := c.startHelper(ctx, s, probablyDown); err != nil {
			return transport.Route{}, err
		}
		pod, container = helperPrefix+s.Host, helperContainer
	}
	return transport.Route{Rsh: c.spell("exec", "-i", pod, "-c", container, "--"),
		IfRefused: hint.Words("fix the failure of this command, and run tikv-repair again: " +
			c.spell("exec", pod, "-c", container, "--", "true"))}, nil
}

// cause is an error with its own text, for which errors.Is also matches each error in kinds.
type cause struct {
	text  string
	kinds []error
}

func (c cause) Error() string   { return c.text }
func (c cause) Unwrap() []error { return c.kinds }

// cannotReach returns an error of Route. With transport.ErrRefused, nobody takes the server for
// lost.
func (s *server) cannotReach(reason, next string, kinds ...error) error {
	return &errs.Error{Class: errs.ErrIO, Op: "reach", Path: s.Host, Err: cause{reason, kinds},
		Advice: hint.Words(next)}
}

// checkReachable returns an error if the pod or the claims of a server already show that its
// directory cannot be reached. hasData is true for TiKV and PD, and false for clients.
func (c *cluster) checkReachable(s *server) error {
	p, data := c.pods[s.Host], s.dataClaim()
	switch {
	// The cases after this one are about a server that needs a helper to mount its volumes.
	case c.runs(s) && s.hasData():
		return nil
	case s.hasData() && !c.claims[data].hasVolume():
		return s.cannotReach("its claim "+data+" is missing, or is being deleted",
			"if its volume still exists, bind a claim of that name to it",
			transport.ErrUnreachable, deploy.ErrNoVolume)
	// A helper would bind such a claim to a node that the server itself cannot get.
	case s.hasData() && c.claims[data].isBlank() && c.waitsForFirstNode(s):
		return s.cannotReach("its claim "+data+" is new, and its pod has no node yet",
			"add a node, or bind the claim to its old volume", transport.ErrUnreachable,
			deploy.ErrNoVolume)
	case c.isOnDeadNode(p) && !p.hasEnded():
		return s.cannotReach("its node "+p.Spec.NodeName+" is not ready",
			"bring the node back. If the volume can move, power the node off, and delete the pod "+
				"with --force", transport.ErrUnreachable)
	case !s.hasData():
		return s.cannotReach("it is no TiKV and no PD", "name another pod", transport.ErrRefused)
	case p != nil && p.Spec.NodeName != "" && !p.hasEnded() &&
		slices.Contains(c.claims[data].Spec.AccessModes, "ReadWriteOncePod"):
		return s.cannotReach("it does not run, and its volume allows no second pod",
			"suspend the cluster. Under operator 1, you can also give the pod the annotation "+
				"runmode=debug, and wait until its container has run for a minute", transport.ErrRefused)
	}
	for _, name := range s.claims() {
		// The other claims must exist too, such as one for the raft logs. Otherwise a repair would
		// write these logs into the helper's own file system, and they would vanish with it.
		if !c.claims[name].hasVolume() {
			return s.cannotReach("its claim "+name+" is missing, or is being deleted",
				"create a claim of that name: for its old volume, or an empty one if that is lost",
				transport.ErrRefused)
		}
	}
	return nil
}

// waitsForFirstNode tells whether the pod of a server has never been scheduled. During a hold, it
// is false for PD, because resume may need the member's empty volume for a new PD.
func (c *cluster) waitsForFirstNode(s *server) bool {
	p := c.pods[s.Host]
	return p != nil && p.Spec.NodeName == "" && !p.isPlaceholder() &&
		!(p.isHeld() && s.Role == deploy.PD)
}

// startHelper returns when the helper of a server runs. If another run has made one, it uses that.
// probablyDown says that the server was lost at the last look, and is not worth a long wait.
func (c *cluster) startHelper(ctx context.Context, s *server, probablyDown bool) error {
	h, name := &c.helpers, helperPrefix+s.Host
	h.mu.Lock()
	err := h.absent[name]
	h.mu.Unlock()
	if err != nil {
		return err
	}
	limit := nodePatience
	own := c.pods[s.Host]
	foundNoNode := own != nil && !own.isPlaceholder() && own.Spec.NodeName == ""
	if probablyDown || foundNoNode {
		limit = shortNodePatience
	}
	began, made := time.Now(), false
	var creatingSince time.Time
	place := sync.OnceValue(func() placement {
		return c.findPlacement(ctx, c.claims[s.dataClaim()])
	})
	// await repeats this step until it names nothing more to wait for.
	err = c.await(ctx, func(pods map[string]*pod) (string, error) {
		p := pods[name]
		switch {
		case p == nil && !made:
			made = true
			return "the pod " + name, c.makeHelper(ctx, s)
		case p == nil || !c.isHelper(p):
			return "", s.cannotReach("someone else has created or deleted the pod "+name,
				"run the same command again when no such pod exists", transport.ErrRefused)
		case !made && (p.Deleted != "" || p.hasEnded() || c.needsLargerHelper(ctx, p)):
			return "the end of the old pod " + name, c.deletePods(ctx, []string{name})
		}
		if p.isBeingCreated(helperContainer) && !c.isOnDeadNode(p) {
			creatingSince = cmp.Or(creatingSince, time.Now())
			return c.judgeCreation(ctx, s, p, time.Since(creatingSince), probablyDown)
		}
		return c.judgeHelper(ctx, s, p, place, time.Since(began), limit)
	})
	// Remember that the helper cannot start, so that this run does not wait for it again.
	if transport.Unreachable(err) && !transport.Refused(err) || errors.Is(err, errUnscheduled) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.absent[name] = err
	}
	return err
}

func (c *cluster) makeHelper(ctx context.Context, s *server) error {
	h, name := &c.helpers, helperPrefix+s.Host
	h.mu.Lock()
	if len(h.made) == 0 && !slices.Contains(c.record.Pods, s.Host) {
		c.console.Say("creating pods named %sPOD to read the volumes. They are removed afterwards",
			helperPrefix)
	}
	h.made = append(h.made, name)
	h.mu.Unlock()
	create := func(size helperSize) error {
		// After Ctrl-C, the pod must exist before Close looks for it.
		_, err := send(context.WithoutCancel(ctx), c.kubectl,
			[]json.RawMessage{c.newHelper(s, size)}, "create")
		return err
	}
	err := create(unreserved)
	if err != nil && !says(err, "already exists") {
		err = create(roomy)
	}
	if says(err, "exceeded quota") || says(err, "usage per") { // the second is of a LimitRange
		err = create(tight)
	}
	if err == nil || says(err, "already exists") {
		return nil
	}
	return s.cannotReach(errs.Reason(err), errs.Advice(err).String(), transport.ErrRefused)
}

// needsLargerHelper tells whether an idle helper was made for a lower --memory than this run has.
func (c *cluster) needsLargerHelper(ctx context.Context, p *pod) bool {
	memory, err := strconv.ParseInt(p.Annotations[memoryAnnotation], 10, 64)
	return err == nil && memory < c.console.Memory && !c.isInUse(ctx, p.Name)
}

// hopeless are the reasons of a waiting container that only people can change.
var hopeless = []string{"ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull",
	"CreateContainerConfigError", "CrashLoopBackOff"}

// The advice for a helper that does not start.
const (
	fixAndRepeat  = "fix the cause, and run the same command again"
	volumeMayLive = "a network volume outlives its node. If the volume still exists, " + fixAndRepeat
)

// judgeHelper decides whether to wait longer for the helper p of a server. It returns "" if the
// helper runs, and an error if waiting is useless. Otherwise it returns the words that follow
// "waiting for". limit is how long the helper may wait for a node.
func (c *cluster) judgeHelper(ctx context.Context, s *server, p *pod, place func() placement,
	waited, limit time.Duration) (string, error) {
	state := p.statusOf(helperContainer).State
	scheduled := p.Status.Conditions.find("PodScheduled")
	if p.Spec.NodeName != "" || volumeIsTied.MatchString(scheduled.Message) && place().isOnOneNode {
		limit = min(limit, 3*shortNodePatience) // no new node would help
	}
	switch {
	case c.isOnDeadNode(p):
		return "", s.cannotReach("its node "+p.Spec.NodeName+" is not ready", fixAndRepeat,
			transport.ErrUnreachable)
	case state.Running != nil:
		return "", nil
	case p.hasEnded() || slices.Contains(hopeless, state.Waiting.Reason):
		return "", s.cannotReach("the pod "+p.Name+" does not start: "+
			cmp.Or(p.Status.Message, state.Waiting.Message, state.Waiting.Reason), fixAndRepeat,
			transport.ErrRefused)
	case state.Waiting.Reason != "":
		return "the pod " + p.Name + ", which shows " + state.Waiting.Reason, nil
	}
	switch {
	case waited <= limit:
		why := cmp.Or(scheduled.Message, "no kubelet has taken it")
		return "the pod " + p.Name + ": " + why, nil
	case p.Spec.NodeName == "":
		return "", c.judgeUnscheduled(ctx, s, p, place())
	}
	return "", s.cannotReach("a pod for its volume stays Pending: no kubelet has taken it",
		volumeMayLive, transport.ErrUnreachable)
}

// volumeIsTied matches the message of the scheduler for a volume that is tied to some nodes.
var volumeIsTied = regexp.MustCompile(`(?i)volume('s)? node affinity|nodeinfo not found`)

func (c *cluster) isHelper(p *pod) bool {
	return p != nil && p.Labels[ownLabel] == c.name && len(p.Owners) == 0 && !p.isPlaceholder()
}

// removeHelpers deletes helpers, and waits until they have let their volumes go.
func (c *cluster) removeHelpers(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	// A deleted pod stays until its kubelet confirms the end. So use force for the helpers that do
	// not run, and for those on dead nodes. A kubelet may hang at their volumes.
	stuck := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		p := c.pods[name]
		return p.statusOf(helperContainer).State.Running != nil && !c.isOnDeadNode(p)
	})
	err := errors.Join(c.deletePods(ctx, names), c.deletePods(ctx, stuck, "--force"))
	if err != nil {
		return err
	}
	return c.awaitEach(ctx, names, "the end of %s", func(p *pod) bool { return p == nil })
}

// tidyHelpers removes the helpers of this run, and those that a killed run has left. Those of held
// servers stay until these start: the next command needs them.
func (c *cluster) tidyHelpers(ctx context.Context) error {
	made := c.helpers.made
	if len(made) == 0 && !slices.ContainsFunc(slices.Collect(maps.Values(c.pods)), c.isHelper) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	readErr := c.readPods(ctx) // after an error, go on with the pods that were read last
	var names []string
	for name, p := range c.pods {
		if !c.isHelper(p) {
			continue
		}
		runs := p.statusOf(helperContainer).State.Running != nil
		if runs && c.pods[strings.TrimPrefix(name, helperPrefix)].isHeld() {
			continue
		}
		// Keep a helper that another run has made, and still uses.
		if slices.Contains(made, name) || !runs || !c.isInUse(ctx, name) {
			names = append(names, name)
		}
	}
	removeErr := c.removeHelpers(ctx, names)
	err := cmp.Or(readErr, removeErr)
	if err == nil {
		return nil
	}
	return &errs.Error{Class: errs.ErrIO, Op: "remove the helper pods", Err: err,
		Advice: hint.Words("the next command tries again. To see them: " +
			c.spell("get", "pods", "-l", "app=tikv-repair"))}
}

// isInUse tells whether another run has a far end in a helper.
func (c *cluster) isInUse(ctx context.Context, helper string) bool {
	// The brackets keep grep from finding itself.
	return c.run(ctx, "exec", helper, "-c", helperContainer, "--", "sh", "-c",
		"grep -qs -e '--far-[e]nd' /proc/[0-9]*/cmdline") == nil
}
