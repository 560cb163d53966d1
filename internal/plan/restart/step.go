package restart

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// Step is one step on the way back to a running cluster. If it has requests, tikv-repair resume
// does it. People do the others.
type Step struct {
	Kind     Kind     `json:"kind,omitempty"`
	What     string   `json:"what"`
	Why      string   `json:"why,omitempty"`
	Commands []string `json:"commands,omitempty"` // to type; each request is one of them
	// Run is set if the only command of the step is one of tikv-repair. It has that command in
	// structured form, so that it can be spelled with hosts and flags.
	Run  hint.Message `json:"-"`
	Done string       `json:"done,omitempty"` // how to see that the step is done
	// DoneAsksPD is set for a step before the first request, if Done has a command with PD's URL.
	DoneAsksPD bool     `json:"-"`
	Warnings   []string `json:"warnings,omitempty"`
	// Risk says what can happen while the step is open, if one of Warnings is about that.
	Risk string `json:"-"`
	// Some steps are temporary. Later says when to revert the step, and LaterCommand how.
	Later        string            `json:"later,omitempty"`
	LaterCommand string            `json:"later_command,omitempty"`
	Requests     []pdstate.Request `json:"requests,omitempty"`
	// Relaxed are the parts of a temporary step, or those that a step of KindRestore reverts.
	Relaxed []Relaxation `json:"relaxed,omitempty"`
	// Undo has the values that the requests replace, as requests that would set them again.
	Undo []pdstate.Request `json:"undo_requests,omitempty"`
	// Discards: the step deletes the undo files of the repair.
	Discards bool `json:"discards,omitempty"`
	// SavesRows: the step is yet to write the deleted-rows file of Rewind.
	SavesRows bool    `json:"saves_rows,omitempty"`
	Rewind    *Rewind `json:"rewind,omitempty"`
	// Reread is set if the step makes up for --quick.
	Reread *Reread `json:"reread,omitempty"`
	// NeedsClients: people can do the step only when TiFlash and TiCDC run again.
	NeedsClients bool `json:"needs_clients,omitempty"`
	// EnablesUnits: a command of the step enables units of systemd.
	EnablesUnits bool `json:"enables_units,omitempty"`
	// RunsResume: Run is resume, which ends a hold.
	RunsResume bool `json:"-"`
	// ByResume: resume does the step, although it has neither a Kind nor requests.
	ByResume bool `json:"-"`
	// LeftOver: a finished resume has left the step to people, although its kind does not say so.
	LeftOver bool `json:"-"`
	// Stores are the stores that the step keeps, removes or starts.
	Stores []uint64 `json:"store_ids,omitempty"`
	// Nodes are the ids of the lost nodes that a step of KindForget or KindScaleOut is about.
	Nodes []string `json:"nodes,omitempty"`
	// Peers are those that the requests remove, in the same order.
	Peers []DestroyedPeer `json:"peers,omitempty"`
	// Tasks are those that the step is about, with their states from before resume.
	Tasks []pdstate.ReplicationTask `json:"feeds,omitempty"`
	// MustNotContinue: the step is not done if one of Tasks runs again from its old start.
	MustNotContinue bool `json:"must_not_continue,omitempty"`
	// SafePoint is the id of the service safe point that the step deletes.
	SafePoint string `json:"service_safe_point,omitempty"`
	// Problems are the names of the accepted problems that make the step necessary.
	Problems []string `json:"accepted_problems,omitempty"`
	// Tables are the tables and key ranges that What refers to.
	Tables []string `json:"tables,omitempty"`
}

// IsSQL tells whether one of the Commands of a step is for TiDB, and not for a shell. Only those
// end with a semicolon.
func IsSQL(command string) bool { return strings.HasSuffix(command, ";") }

// LeadToService tells whether some steps give stopped servers back to their supervisor.
func LeadToService(steps []Step) bool {
	return slices.ContainsFunc(steps, func(s Step) bool { return s.EnablesUnits || s.RunsResume })
}

// Kind marks a step for which resume does more than send requests: it waits for an effect, or tells
// the operator to act. Other steps have no kind.
type Kind string

// The kinds. Their values are in --json and in the state files of resume.
const (
	// KindByHand sets PD's stored regions aside. Only an operator who does not use resume does it.
	KindByHand Kind = "by-hand"
	// KindMoved warns that the cluster may be a copy.
	KindMoved Kind = "moved"
	// KindIsolate isolates a running PD, and waits for a new leader. The step lists no requests,
	// because the records of changefeeds have passwords.
	KindIsolate Kind = "isolate"
	// KindStopClients stops TiDB and all other clients. The operator or tiup does it.
	KindStopClients Kind = "stop-clients"
	// KindLeader changes PD in a way that needs a new leader, and waits for the election.
	KindLeader Kind = "leader"
	// KindCancelScaleIn ends the scale-in of a store that stays, and waits until PD accepts the
	// store.
	KindCancelScaleIn Kind = "keep"
	// KindTombstone removes the lost stores, and waits until they are tombstones.
	KindTombstone Kind = "bury"
	// KindStrictLabels gives the lost stores an extra label, and turns on strictly-match-label. PD
	// then refuses them at once, so TiKV can start before they are tombstones.
	KindStrictLabels Kind = "bar"
	// KindAnyLabels reverts KindStrictLabels, once the lost stores are tombstones.
	KindAnyLabels Kind = "unbar"
	// KindRules changes placement rules. PD may refuse that until a store has registered.
	KindRules Kind = "rules"
	// KindStopTasks pauses log backups and changefeeds, before TiKV starts. Like KindIsolate, it
	// lists no requests. Its commands are for operators who do not use resume.
	KindStopTasks Kind = "stop-feeds"
	// KindStart lets the operator start TiKV, once PD shows no clients.
	// It waits until every region has a leader.
	KindStart Kind = "start"
	// KindStartClients starts TiDB, or lets people start it.
	KindStartClients Kind = "start-clients"
	// KindSaveRows writes the deleted-rows file. If resume cannot, the step becomes one of
	// KindAfter.
	KindSaveRows Kind = "save-rows"
	// KindComplete lets PD add the lost replicas, and waits until every region has all of them.
	KindComplete Kind = "complete"
	// KindReplace removes destroyed peers, and then waits like KindComplete.
	KindReplace Kind = "replace"
	// KindCounters has the operator correct TiDB's id counters, such as AUTO_INCREMENT.
	// Applications must not connect before that, so resume leaves the start of TiDB to the
	// operator.
	KindCounters Kind = "counters"
	// KindJob has the operator cancel a job of TiDB, as soon as TiDB runs.
	KindJob Kind = "job"
	// KindAfter has the operator check the data or delete the undo files, when the cluster serves.
	KindAfter Kind = "after"
	// KindForget has the operator remove lost nodes from the deployment, with their disks.
	KindForget Kind = "forget"
	// KindScaleOut has the operator add nodes in place of the lost ones.
	KindScaleOut Kind = "scale-out"
	// KindRestore has the operator revert a temporary step, such as a lower max-replicas.
	KindRestore Kind = "restore"
)

// Has tells whether one of the steps is of a kind.
func Has(steps []Step, k Kind) bool {
	return slices.ContainsFunc(steps, func(s Step) bool { return s.Kind == k })
}

// Automatic tells whether resume does the step.
func (p Step) Automatic() bool { return len(p.Requests) > 0 }

// Risks returns the warnings that hold while the step is open. The others are about its commands.
// Those about replication tasks and lost disks always count: an operator can resume a task, or wipe
// a disk, without the command.
func (p Step) Risks() []string {
	switch {
	case p.Risk != "":
		return []string{p.Risk}
	case len(p.Relaxed) > 0:
		return listEffects("for now, ", p.Relaxed)
	case len(p.Commands) == 0, len(p.Tasks) > 0, p.Kind == KindForget:
		return p.Warnings
	}
	return nil
}

// Short returns the short form of Steps, for an operator who uses resume. The command resume
// replaces all steps from the first request to PD on.
//
// repairArgs name the repair on that command line: data directories, or "--plan" and a file.
func Short(in Input, repairArgs ...string) []Step {
	s := newStepBuilder(in)
	if in.Location.HasMoved() && s.route != PDRouteRecover {
		s.steps = in.Warning()
		s.addSetConfigAside()
		isStore := func(d relocation.Dir) bool { return !d.IsMember() }
		return append(s.steps, s.isolationCommand(in.Location.Names(isStore)))
	}
	if s.route == PDRouteUnseen {
		// PD's directories were not read. resume reads what it needs from the running PD.
		s.addStopClients()
		s.addSetConfigAside()
		s.add(s.warnIfUnlocated(Step{What: "Start PD as usual, but not TiKV yet",
			Warnings: []string{hint.Say("if all PD directories are lost, create a new PD " +
				"first: `inspect --pd-steps DIR…`").String(),
				hint.Say("if PD does not start: `check PD-DIR`").String()}}))
	} else {
		s.steps = stepsBeforeResume(in)
	}
	s.addRunResume(repairArgs)
	return s.steps
}

// stepsBeforeResume returns the steps that the operator must do before resume can talk to PD.
func stepsBeforeResume(in Input) []Step {
	s := newStepBuilder(in)
	s.addAll()
	steps := s.steps
	// The steps for a stopped PD always have a request: the one that stops the schedulers.
	firstAutomatic := slices.IndexFunc(steps, Step.Automatic)
	manual := slices.Clip(steps[:firstAutomatic])
	for i, p := range manual {
		if p.DoneAsksPD && s.url() == "" {
			manual[i].Done = "" // the variable is not set yet, and resume waits for PD anyway
		}
	}
	return slices.DeleteFunc(manual, func(p Step) bool { return p.Kind == KindByHand })
}

// addRunResume adds the step in which the operator runs resume.
func (s *stepBuilder) addRunResume(repairArgs []string) {
	resume := s.resumeCommand(repairArgs)
	step := Step{What: "Let tikv-repair prepare PD. It tells you when to start TiKV",
		Commands: []string{resume.String()}, Run: resume}
	if s.url() == "" {
		step.What = "Set PD_URL to PD's client URL, and run this. It tells you when to start TiKV"
	}
	if s.input.Repair != nil && !s.input.Loss.ForbidsTiDB() {
		step.What += " and " + s.clientsName()
	}
	if ids := s.storesInScaleIn(); len(ids) > 0 {
		step.Warnings = []string{"a scale-in of " + humanize.Stores(ids) +
			" is under way, and PD " +
			"would refuse TiKV there. resume ends the scale-in: wipe no store"}
	}
	s.add(step)
}

// resumeCommand returns resume for repairArgs: directories, or --plan and a file.
func (s *stepBuilder) resumeCommand(repairArgs []string) hint.Message {
	flags := append(hint.Args(s.tlsFlags()), relocation.URLFlag(s.url())...)
	if len(repairArgs) == 2 && repairArgs[0] == "--plan" {
		return hint.Say("`resume %s --plan %F`", flags, repairArgs[1])
	}
	return hint.Say("`resume %s %D`", flags, repairArgs)
}

// longestShown bounds the body of a request that resume shows before it sends it.
const longestShown = 64 << 10

// addRequests adds requests to a step, each with the command that sends it by hand.
func (s *stepBuilder) addRequests(p *Step, reqs ...pdstate.Request) {
	for _, r := range reqs {
		p.Requests = append(p.Requests, r)
		// Live is set if resume talks to a running PD. The command is then only shown, so a long
		// body can be left out.
		if s.input.Live != nil && len(r.Body) > longestShown {
			r.Body = fmt.Sprintf("… %d bytes …", len(r.Body))
		}
		p.Commands = append(p.Commands, s.curl(r))
	}
}

// url returns a client URL of PD; "" if none is known. A guess could reach the original of a copy.
func (s *stepBuilder) url() string {
	return cmp.Or(strings.TrimSuffix(s.input.URL, "/"),
		s.input.Location.TrustedURL(s.recordedURL()))
}

// recordedURL returns the client URL at which PD last ran; "" if its directory has none.
func (s *stepBuilder) recordedURL() string {
	if p := cmp.Or(s.pd, s.pdBeforeRecover); p != nil && len(p.Newest.ClientURLs) > 0 {
		return p.Newest.ClientURLs[0]
	}
	return ""
}

// quoteURL returns PD's URL and a path as one word of a shell.
func (s *stepBuilder) quoteURL(path string) string { return relocation.QuoteURL(s.url(), path) }

// program returns the name of a program that talks to PD, followed by Certificates if PD uses TLS.
func (s *stepBuilder) program(name string) string { return name + s.tlsFlags() }

// tlsFlags returns Certificates if PD uses TLS, and else "".
func (s *stepBuilder) tlsFlags() string {
	if strings.HasPrefix(cmp.Or(s.input.URL, s.recordedURL()), "https:") {
		return Certificates
	}
	return ""
}

// Certificates follows the name of a program that calls PD with TLS.
const Certificates = " --cacert CA --cert CERT --key KEY"

// curl is the command that sends a request.
func (s *stepBuilder) curl(r pdstate.Request) string {
	line := s.program("curl")
	if r.Method != "GET" {
		line += " -X " + r.Method
	}
	line += " " + s.quoteURL(r.URLPath())
	if r.Body != "" {
		line += " -d " + hint.Quote(r.Body)
	}
	return line
}

// Curl is the command that sends a request to the PD at url.
func Curl(url string, r pdstate.Request) string {
	return (&stepBuilder{input: Input{URL: url}}).curl(r)
}

// curlGet is the command that shows a part of PD's state.
func (s *stepBuilder) curlGet(path string, args ...any) string {
	return s.curl(pdstate.Request{Method: "GET", Path: fmt.Sprintf(path, args...)})
}

func post(path string, body any) pdstate.Request {
	b, err := json.Marshal(body)
	if err != nil {
		panic(err) // every body is plain data
	}
	return pdstate.Request{Method: "POST", Path: path, Body: string(b)}
}

func del(path string, args ...any) pdstate.Request {
	return pdstate.Request{Method: "DELETE", Path: fmt.Sprintf(path, args...)}
}

// uniqueDirs returns the directories sorted, and without repetitions. A path repeats if several
// machines use it. machines is then a phrase that tells the operator to do the step on each
// machine; otherwise it is empty.
func uniqueDirs(dirs []string) (out []string, machines string) {
	out = slices.Compact(slices.Sorted(slices.Values(dirs)))
	if len(out) < len(dirs) {
		machines = fmt.Sprintf(", on each of the %d machines", len(dirs))
	}
	return out, machines
}
