package term

import (
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Place returns the absolute path of a local directory, and HOST:DIR as it is. A path with a colon
// is local if it exists.
func Place(arg string) (string, error) {
	if transport.Parse(arg).Remote() {
		if there, _ := fsys.Exists(fsys.NewOS(), arg); !there {
			return arg, checkRemoteName(arg)
		}
	}
	return fsys.Abs(arg)
}

// checkRemoteName refuses a name that is not UTF-8, because JSON cannot carry it to a host.
func checkRemoteName(arg string) error {
	if utf8.ValidString(arg) {
		return nil
	}
	return Usagef("%q is not UTF-8: on that host, make a link with a plain name, and specify it",
		arg)
}

// serverAddress matches a URL, and HOST:PORT. Either may be the first of a list.
var serverAddress = regexp.MustCompile(`^(?i:https?)://|^[^/]+:\d+/?(,|$)`)

// checkPDIsDirectory refuses a --pd in the form that BR and tikv-ctl take. As HOST:DIR, it would
// start a login to a host such as "http".
func (a *App) checkPDIsDirectory() error {
	for _, f := range a.Hosts.commandLineFlags {
		if f.Name != "pd" || !serverAddress.MatchString(f.value) {
			continue
		}
		if there, _ := fsys.Exists(a.disk, f.value); !there {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: "--pd takes the data directory of a stopped PD, but " + f.value +
					" is the address of a server",
				Advice: hint.Words("pass PD's data directory as DIR or HOST:/DIR")}
		}
	}
	return nil
}

// Places is a flag that names one more DIR or HOST:DIR each time.
type Places []string

func (p *Places) Set(text string) error {
	place, err := Place(text)
	*p = append(*p, place)
	return err
}

func (p *Places) Type() string   { return "directory" }
func (p *Places) String() string { return strings.Join(*p, " ") }

// OnePlace is a flag that names one DIR or HOST:DIR.
type OnePlace string

func (p *OnePlace) Set(text string) error {
	place, err := Place(text)
	*p = OnePlace(place)
	return err
}

func (p *OnePlace) Type() string   { return "directory" }
func (p *OnePlace) String() string { return string(*p) }
