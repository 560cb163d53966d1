package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// A repair removes commits without writing a deletion. So a backup or a sink that has such a commit
// keeps it, and no later increment takes it back. This file has the steps that end the feeds (log
// backups and changefeeds), and that begin again from a full copy.

// Tools says how the operator's shell reaches PD. With the zero value, the commands have
// placeholders for the files of TLS.
type Tools struct {
	CACert, Cert, Key string
	// Tiup: tiup provides br.
	Tiup bool
	// CurlInPod runs curl in a pod of PD, with the certificates. It is "" outside of Kubernetes.
	CurlInPod string
}

// mayLose tells whether the cluster may lack commits that a backup or a sink has.
func (s *stepBuilder) mayLose() bool {
	r := s.input.Repair
	return s.input.MayLose || r != nil && (r.ToTime != "" || len(r.Tables) > 0)
}

func (s *stepBuilder) addStopFeeds() {
	if s.mayLose() && s.pd != nil {
		s.steps = append(s.steps, s.listStepsThatStopFeeds()...)
	}
}

// listStepsThatStopFeeds returns a step for each log backup, and one for all changefeeds of a
// program.
func (s *stepBuilder) listStepsThatStopFeeds() (steps []Step) {
	for _, f := range feedsOf(s.pd.Feeds, pdstate.BR) {
		steps = append(steps, Step{Kind: KindStopFeeds, Feeds: []pdstate.Feed{f},
			What: fmt.Sprintf("Stop the %s, and keep its files", f),
			Why: "it would continue without an error, and a restore would bring back " +
				"commits that the cluster no longer has",
			Commands: []string{s.spellStopOfLogBackup(f.Name)}})
	}
	for _, program := range []pdstate.FeedProgram{pdstate.TiCDC, pdstate.TiKVCDC} {
		feeds := feedsOf(s.pd.Feeds, program)
		if len(feeds) == 0 {
			continue
		}
		// "cdc cli changefeed remove" needs a running TiCDC, which would first continue the
		// changefeeds. So delete their keys in etcd, as "cdc cli unsafe reset" does (pingcap/tiflow
		// release-8.5 pkg/etcd/etcd.go ClearAllCDCInfo).
		steps = append(steps, Step{Kind: KindStopFeeds, Feeds: feeds,
			What: fmt.Sprintf("While %s is stopped, save and remove all its changefeeds: %s",
				program, joinNames(feeds)),
			Why: "their sinks may have commits that the cluster no longer has",
			Commands: []string{s.curlKeys("range", program) + " >> changefeeds.json",
				s.curlKeys("deleterange", program)},
			Warnings: []string{"changefeeds.json gets the passwords of the sinks"}})
	}
	return steps
}

// spellStopOfLogBackup returns the command that stops a log backup. It needs only PD.
func (s *stepBuilder) spellStopOfLogBackup(name string) string {
	if s.input.Tools.CurlInPod != "" {
		// No pod of the cluster has br. br stops a task by deleting its keys, and allows only one
		// task at a time (pingcap/tidb release-8.5 br/pkg/task/stream.go).
		return s.curlKeys("deleterange", pdstate.BR)
	}
	br := "br"
	if s.input.Tools.Tiup {
		br = "tiup br"
		// br refuses a cluster of a release that is far from its own.
		if release, _, _ := strings.Cut(s.pd.ClusterVersion, "-"); release != "" {
			br = "tiup " + advice.Quote("br:v"+release)
		}
	}
	return fmt.Sprintf("%s log stop --task-name %s --pd %s%s", br, advice.Quote(name),
		s.quoteURL(""), s.spellCertificates("--ca"))
}

// curlKeys returns the command that applies an operation of etcd to all keys of a program.
func (s *stepBuilder) curlKeys(operation string, program pdstate.FeedProgram) string {
	start, end := program.KeyRange()
	return s.curlWithTools(post("/v3/kv/"+operation,
		map[string][]byte{"key": []byte(start), "range_end": []byte(end)}))
}

// curlWithTools is curl with the operator's certificates, or in a pod.
func (s *stepBuilder) curlWithTools(r pdstate.Request) string {
	curl := cmp.Or(s.input.Tools.CurlInPod, "curl"+s.spellCertificates("--cacert"))
	return curl + strings.TrimPrefix(s.curl(r), s.program("curl"))
}

// spellCertificates returns the flags of TLS, if PD uses it. caFlag names the file of the CA.
func (s *stepBuilder) spellCertificates(caFlag string) (flags string) {
	t := s.input.Tools
	if s.tlsFlags() == "" || t.CACert+t.Cert == "" {
		return strings.Replace(s.tlsFlags(), "--cacert", caFlag, 1)
	}
	if t.CACert != "" {
		flags = " " + caFlag + " " + advice.Quote(t.CACert)
	}
	if t.Cert != "" {
		flags += " --cert " + advice.Quote(t.Cert) + " --key " + advice.Quote(t.Key)
	}
	return flags
}

// addNewFullBackup adds the steps that replace the backups and the feeds from before the repair.
// The log backup comes first: a restore needs its log from the moment of the full backup on.
func (s *stepBuilder) addNewFullBackup() {
	if !s.mayLose() {
		return
	}
	// The stopped PD also has the feeds that the operator has removed since.
	var feeds []pdstate.Feed
	known := false
	for _, pd := range []*pdstate.Summary{s.pd, s.input.PD, s.pdBeforeRecover} {
		if pd != nil {
			feeds, known = append(feeds, pd.Feeds...), known || pd.KnowsFeeds()
		}
	}
	if logs := feedsOf(feeds, pdstate.BR); len(logs) > 0 {
		s.add(Step{Kind: KindAfter,
			What: "Start the log backup " + joinNames(logs) + " again, into an empty folder"})
	}
	full := Step{Kind: KindAfter, What: "Take a new full backup",
		Warnings: []string{"an incremental backup on top of one from before the repair " +
			"restores wrong data"}}
	if !known && !s.hasNoTiDB() {
		full.Warnings = append(full.Warnings, "without the old PD's records, it is unknown "+
			"whether log backups or changefeeds ran. If so, start them again")
	}
	s.add(full)
	if changefeeds := feedsOf(feeds, pdstate.TiCDC, pdstate.TiKVCDC); len(changefeeds) > 0 {
		refill := Step{Kind: KindAfter, NeedsClients: true,
			What: "Reload the sinks from a new full copy, and recreate the changefeeds: " +
				joinNames(changefeeds)}
		if s.input.Location.HasMoved() {
			refill.Warnings = []string{"skip this in a copy: the sinks belong to the original"}
		}
		s.add(refill)
	}
}

func feedsOf(all []pdstate.Feed, programs ...pdstate.FeedProgram) []pdstate.Feed {
	return slices.DeleteFunc(slices.Clone(all),
		func(f pdstate.Feed) bool { return !slices.Contains(programs, f.Program) })
}

// joinNames lists the first names of feeds, each once, and counts the others.
func joinNames(feeds []pdstate.Feed) string {
	const most = 8
	var names []string
	for _, f := range feeds {
		names = append(names, fmt.Sprintf("%q", f.Name))
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// AfterOnlineRecovery returns the steps for backups and sinks that follow PD's online recovery. The
// feeds are those of in.Live. It also reads in.URL, in.Tools and in.Loss.
func AfterOnlineRecovery(in Input) []Step {
	in.MayLose = true
	s := newStepBuilder(in)
	s.addStopFeeds()
	s.addNewFullBackup()
	s.explainURL()
	return s.steps
}
