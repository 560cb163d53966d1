package render

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

// However many steps are left, the screen keeps the loss and each risk.
func TestEndOfResumeKeepsLossAndRisks(t *testing.T) {
	const second, at = mvcc.TS(1000 << 18), mvcc.TS(471501483779031042)
	orders := []loss.Table{{Name: "shop.orders", Owner: loss.User, Certainty: loss.Possible}}
	r := &resume.Result{State: resume.StateDone,
		LossSummary: &loss.Summary{Tables: orders,
			Deleted: &loss.Rewind{T: at, Newest: at + second, Commits: 3, Tables: orders},
			Missing: loss.NewPeriod(at-60*second, at+second, true).BeginLikelyAt(at)},
		Left: []restart.Step{
			{What: "Remove nodes", Commands: []string{"tiup scale-in"}, Risk: "they may return"},
			{What: "Restore max-replicas", Commands: []string{"curl PD"},
				Relaxed: []restart.Relaxation{{Effect: "a region has only 1 replica"}}},
			{What: "Resume a task", Commands: []string{"tiup cdc"}, Warnings: []string{"reload it"},
				Tasks: make([]pdstate.ReplicationTask, 1)},
			{What: "Take a backup", Warnings: []string{"an incremental one is wrong"}}}}
	show := func() string {
		return ResumeEnd(r, hint.Say("`status %D`", "/data")).Text(
			term.Format{Width: screens.Columns, Lines: term.Lines, Terminal: true})
	}
	for range 30 {
		out := show()
		for _, want := range []string{"shop.orders", "2026-12-30T12:57:00.910Z", "they may return",
			"only 1 replica", "reload it", "incremental"} {
			if !strings.Contains(out, want) {
				t.Fatalf("%q is missing:\n%s", want, out)
			}
		}
		if screens.CountRows(out) > screens.Lines ||
			!slices.Equal(screens.ListCommands(out), []string{"status"}) {
			t.Fatal(out)
		}
		r.Left = append(r.Left, restart.Step{What: strings.Repeat("Reload a sink. ", 8),
			Commands: []string{"tiup cdc"}})
	}
	r.Left = append(r.Left, restart.Step{Kind: restart.KindCounters, Commands: []string{"ALTER;"}})
	if out := show(); !strings.Contains(out, " ALTER;") {
		t.Errorf("an urgent step has no command:\n%s", out)
	}
}

func TestOnlyLinesOfShellHaveAPrompt(t *testing.T) {
	out := RestartDoc([]restart.Step{{What: "Check", Commands: []string{
		"ADMIN CHECK TABLE `shop`.`halt`;", "echo 'DO 1;' | mysql"}}}).Text(term.Format{})
	if strings.Contains(out, "$ ADMIN") || !strings.Contains(out, "$ echo") {
		t.Error(out)
	}
}

// The operator confirms the preview, so it must not look as if resume had no work.
func TestPreviewOfResumeHasItsRoutineSteps(t *testing.T) {
	out := ResumePreview([]restart.Step{{Kind: restart.KindStopClients, What: "Stop the clients"},
		{What: "Stop the schedulers", Requests: make([]pdstate.Request, 1)}}).Text(term.Format{})
	if !strings.Contains(out, "1. Stop the clients") || !strings.Contains(out, "prepares PD") ||
		strings.Contains(out, "schedulers") {
		t.Error(out)
	}
}
