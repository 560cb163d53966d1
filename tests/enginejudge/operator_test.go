//go:build linux && amd64

package enginejudge

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// operator types check, pastes its last command, and adds the flags that a refusal names.
type operator struct {
	disk *disk
	tool string
	home string
	// hasVouchedForOthers is set once a repair may leave the regions to the other stores.
	hasVouchedForOthers bool
}

// screen is the output of a command.
type screen struct {
	text   string
	status int
}

// paste gives a line to a shell.
func (o *operator) paste(line string) screen {
	cmd := exec.Command("sh", "-c", `tool() { "$0" "$@"; }; `+
		strings.Replace(line, "tikv-repair ", "tool ", 1), o.tool)
	cmd.Dir, cmd.Env = o.home, append(os.Environ(), "HOME="+o.home)
	out, err := cmd.CombinedOutput()
	if _, hasRun := errors.AsType[*exec.ExitError](err); err != nil && !hasRun {
		o.disk.t.Fatal(err)
	}
	s := screen{string(out), cmd.ProcessState.ExitCode()}
	o.disk.tell(fmt.Sprintf("$ %s\n%sstatus %d", line, s.text, s.status))
	return s
}

func (o *operator) check(dir string) screen { return o.paste("tikv-repair check " + dir) }

var errorLine = regexp.MustCompile(`(?m)^(?:error|fatal):? ([a-z-]+)`)

// firstError names the first error of a check.
func (s screen) firstError() string {
	if found := errorLine.FindStringSubmatch(s.text); found != nil {
		return found[1]
	}
	return "no name"
}

var commandLine = regexp.MustCompile(`(?m)^ +(?:\$ )?((?:tikv-repair|mv) (?:.*\\\n)*.*)`)

// commands returns the command lines that check ends with.
func (s screen) commands() (lines []string) {
	_, next, _ := strings.Cut(s.text, "\nNext\n")
	next, _, _ = strings.Cut(next, "\nResult: ")
	for _, found := range commandLine.FindAllStringSubmatch(next, -1) {
		lines = append(lines, found[1])
	}
	return lines
}

// ids are the flags for a store that has lost its identity. The operator finds them in a log.
var ids = fmt.Sprint("--cluster-id ", clusterID, " --store-id ", storeID)

const othersAreWhole = "--other-replicas=whole"

var namedFlag = regexp.MustCompile(`--force=[a-z,-]+|` + othersAreWhole)

// repair follows the advice of a check of dir. It returns the screen of the last command.
func (o *operator) repair(dir string, checked screen) (screen, error) {
	lines := checked.commands()
	if len(lines) == 0 {
		return screen{}, errors.New("check prints no command")
	}
	line := lines[len(lines)-1]
	switch {
	case strings.HasPrefix(line, "mv "):
		return o.paste(line), nil
	case strings.Contains(line, "--pd-steps"):
		return o.followPDSteps(dir, o.paste(line))
	}
	return o.insist(line + " --yes")
}

// insist pastes a command, and adds the flags that its refusals name.
func (o *operator) insist(line string) (screen, error) {
	for {
		s := o.paste(line)
		if s.status == 0 {
			o.hasVouchedForOthers = o.hasVouchedForOthers || strings.Contains(line, othersAreWhole)
			return s, nil
		}
		refusal := s.text[max(0, strings.LastIndex(s.text, "error: ")):]
		flags := namedFlag.FindAllString(refusal, -1)
		if strings.Contains(refusal, "--cluster-id ID") {
			flags = append(flags, ids)
		}
		flags = slices.DeleteFunc(flags, func(f string) bool { return strings.Contains(line, f) })
		if s.status != 1 || len(flags) == 0 {
			return s, errors.New("the printed command fails, and names no flag")
		}
		line += " " + flags[0]
	}
}

// followPDSteps takes the step that concerns the files of a PD.
func (o *operator) followPDSteps(dir string, steps screen) (screen, error) {
	if !strings.Contains(steps.text, "Start a new PD on an empty directory") {
		return steps, errors.New("no step changes PD's files")
	}
	return steps, os.RemoveAll(filepath.Join(dir, "member"))
}

// namedLoss matches the screen of a repair that loses data, or may.
var namedLoss = regexp.MustCompile(`(?m)^Data loss\n +(certain|possible|lost)`)
