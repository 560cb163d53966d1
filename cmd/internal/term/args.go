package term

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// TakesList marks a flag that is not a List, but whose value the command passes to SplitList.
const TakesList = "list"

func isList(f *pflag.Flag) bool {
	switch f.Value.(type) {
	case *List, *IDs:
		return true
	}
	_, marked := f.Annotations[TakesList]
	return marked
}

// bareID is an argument that looks like the next value of a list.
var bareID = regexp.MustCompile(`^[0-9]+([=@][0-9]+)?,?$`)

// joinValues returns args with each list and each time as one argument. The shell splits
// "--failed-stores 1, 5, 9" at its spaces, and joinValues joins the three values again.
//
// In "--failed-stores 1 5", no comma or bracket shows that the list goes on. The 5 could be a
// store, or a mistyped directory. joinValues does not guess, and returns an error unless that path
// exists.
func (a *App) joinValues(args []string) ([]string, error) {
	cmd, _, err := a.Root.Find(args)
	if err != nil {
		return args, nil // cobra reports it
	}
	out := []string{} // for nil, cobra takes the arguments of the process
	for len(args) > 0 && args[0] != "--" {
		arg := args[0]
		out, args = append(out, arg), args[1:]
		name, list, inline := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		f := cmd.Flag(name)
		// Only a long flag that needs a value can have a list. pflag sets NoOptDefVal for a flag
		// that needs none.
		if f == nil || !strings.HasPrefix(arg, "--") || f.NoOptDefVal != "" {
			continue
		}
		if !inline && len(args) > 0 {
			list = args[0]
			out, args = append(out, list), args[1:]
		}
		isQuoted := strings.Contains(list, " ")
		isSplitTime := takesTime(f) && !isQuoted && !entireTime.MatchString(list)
		for ; isSplitTime && len(args) > 0 && a.mayContinueTime(args[0]); args = args[1:] {
			out[len(out)-1] += " " + args[0]
		}
		for ; isList(f) && len(args) > 0 && a.mayBeValue(args[0]); args = args[1:] {
			next := args[0]
			atComma := strings.HasSuffix(list, ",") || strings.HasPrefix(next, ",")
			inBrackets := strings.HasPrefix(list, "[") && !strings.Contains(list, "]")
			if !atComma && !inBrackets { // the list has ended
				if bareID.MatchString(next) {
					return nil, Usagef("%s is no directory: if it is a value of --%s, "+
						"write --%[2]s %s,%[1]s", next, name, strings.Join(SplitList(list), ","))
				}
				break
			}
			list += " " + next
			out[len(out)-1] += " " + next
		}
	}
	return append(out, args...), nil
}

// mayBeValue tells whether an argument is neither a flag nor a path.
func (a *App) mayBeValue(arg string) bool {
	if strings.HasPrefix(arg, "-") || strings.Contains(arg, "/") {
		return false
	}
	there, _ := fsys.Exists(a.disk, arg)
	return !there
}

// takesTime tells whether the help of a flag calls its value a timestamp.
func takesTime(f *pflag.Flag) bool {
	placeholder, _ := pflag.UnquoteUsage(f)
	return slices.Contains([]string{"T", "T1", "T2", "TSO"}, placeholder)
}

var (
	// entireTime matches a word that needs no other: a name such as "consistent", a number that is
	// no date, or a time with its zone.
	entireTime = regexp.MustCompile(`^[a-z-]*$|^\d{1,7}$|\d{10}$|:\d\d[\d.]*(Z|[+-][\d:]+)$`)
	// clockOrOffset matches the words of a time that look like HOST:DIR or a flag.
	clockOrOffset = regexp.MustCompile(`^(\d\d?:\d\d|(UTC|GMT)?-\d\d?:?\d*\]?$)`)
	// fileName matches a name such as store1, but neither pm nor UTC.
	fileName = regexp.MustCompile(`^[a-z][\w.-]{3,}$`)
)

// mayContinueTime tells whether an argument can be the next word of a time that is incomplete
// without it. It also takes words that the command will refuse: without them, the error would be
// about another time than the typed one.
func (a *App) mayContinueTime(arg string) bool {
	if clockOrOffset.MatchString(arg) {
		return strings.HasPrefix(arg, "-") || a.mayBeValue(arg)
	}
	return a.mayBeValue(arg) && !transport.Parse(arg).Remote() && !fileName.MatchString(arg)
}

// warnRepeated warns of each flag that takes one value, and was given different values.
func (a *App) warnRepeated() {
	last := map[string]string{}
	for _, f := range a.Hosts.commandLineFlags {
		switch f.Value.(type) {
		case pflag.SliceValue, *List, *IDs, *Places, *Directories:
			continue
		}
		name := f.Name
		if f.isPathOnStoreHost() { // each host has a value of its own
			name += ":" + transport.Parse(f.value).Host
		}
		if old, given := last[name]; given && old != f.value && f.NoOptDefVal == "" {
			a.Warn("--%s takes one value: %q is used, and %q is not", f.Name, f.value, old)
		}
		last[name] = f.value
	}
}

// checkDistinctDirs refuses two paths of one directory.
func checkDistinctDirs(dirs []string) error {
	for i, dir := range dirs {
		same := slices.IndexFunc(dirs[:i], func(other string) bool {
			return other != dir && fsys.SameDir(fsys.NewOS(), other, dir)
		})
		if same >= 0 {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: dirs[same] + " and " + dir + " are the same directory",
				Advice: hint.Words("pass each store once")}
		}
	}
	return nil
}
