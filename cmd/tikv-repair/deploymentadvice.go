package main

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// This file adapts suggested commands to --tiup and --kube.

// shorten takes the directories out of a suggested command, if --tiup or --kube alone selects the
// same nodes. It then also drops --pd-url, and a --without that the repair records.
//
// For example, "undo --tiup prod h1:/data h2:/data" becomes "undo --tiup prod", if these two are
// all stores that are not left out.
func (t *deployed) shorten(command []advice.Arg) []advice.Arg {
	// Copy the command without its directories. Track the stores that it does not name.
	var short []advice.Arg
	unnamed := t.remaining(deploy.TiKV)
	for _, arg := range command {
		named := t.remaining(deploy.TiKV, deploy.PD).Named(arg.Text)
		switch {
		case arg.Kind == advice.Dir && len(named) > 0:
			unnamed = unnamed.Without(named)
		case arg.Kind == advice.Dir: // it belongs to no node that is left
			return t.withPodNames(command)
		case arg.Text == "DIR…":
			unnamed = nil
		case !strings.HasPrefix(arg.Text, "PD-DIR"):
			short = append(short, arg)
			continue
		}
		// A directory or its placeholder was dropped. Drop its flag, too.
		if n := len(short) - 1; short[n].Text == "--pd" {
			short = short[:n]
		}
	}
	// A command for only some stores must name them. But resume finds held servers itself.
	if len(unnamed) > 0 {
		resumesHold := command[0].Text == "resume" && t.isHolding()
		if !resumesHold {
			return t.withPodNames(command)
		}
	}
	if i := slices.Index(short, advice.Arg{Text: "--pd-url"}); i >= 0 {
		short = slices.Delete(short, i, i+2)
	}
	if i := slices.Index(short, advice.Arg{Text: "--without"}); i >= 0 && t.isNewRepair &&
		slices.Contains(afterRepair, short[0].Text) {
		return slices.Delete(short, i, i+2)
	}
	return short
}

// flagsWithDir take a data directory, and no name of a node.
var flagsWithDir = []string{"--pd", "--other-store", "--from"}

// withPodNames names the directories in a command by their pods, if they have one.
func (t *deployed) withPodNames(command []advice.Arg) []advice.Arg {
	command = slices.Clone(command)
	for i, arg := range command {
		named := t.Nodes.Named(arg.Text)
		isValue := i > 0 && slices.Contains(flagsWithDir, command[i-1].Text)
		// A node whose id is just its host name is a pod.
		if arg.Kind == advice.Dir && !isValue && len(named) == 1 && named[0].ID() == named[0].Host {
			command[i].Text = named[0].ID()
		}
	}
	return command
}

// advise returns err with next as its next step. The text and the class stay the same.
func advise(err error, next advice.Text) error {
	return withNext{err, &base.Error{Class: console.ClassOf(err), Advice: next}}
}

// withNext replaces the advice of an error. first has the new advice. Unwrap lists it first, so
// that a search of the error tree finds it before the old advice.
type withNext struct {
	error
	first *base.Error
}

func (e withNext) Unwrap() []error { return []error{e.first, e.error} }
