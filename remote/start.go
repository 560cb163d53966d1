package remote

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

//go:embed start.sh
var startScript string

var scriptComment = regexp.MustCompile(`(?m)^ *#.*\n`)

// marker starts the lines of start.sh, and the first line of the far end.
const marker = "tikv-repair: "

// install is the way on if this program cannot be brought to a host.
var install = advice.Say("install this version of the program on the hosts, and add " +
	"`--remote-path PATH`")

// maxGreeting is how many bytes a host may send before its far end runs.
const maxGreeting = 1 << 20

// machineKind is OS-ARCH. A host must not be able to name another file than a build.
var machineKind = regexp.MustCompile(`^(linux|darwin|[a-z]+bsd)-[a-z0-9]+$`)

const unknownKey = "Host key verification failed."

// prompting lets one ssh at a time ask on the terminal.
var prompting sync.Mutex

// logins bounds the logins under way. By default, the sshd of a jump host drops the eleventh.
var logins = make(chan struct{}, 8)

// start brings up the far end. All hosts are tried at once, without questions. If a host needs a
// password or has an unknown key, it then gets the terminal for itself.
func (s *Session) start(ctx context.Context) (*child, error) {
	ssh := cmp.Or(s.o.Rsh, "ssh "+sshOptions)
	if program, _, _ := strings.Cut(ssh, " "); path.Base(program) == "ssh" && s.o.SSHFlags != nil {
		flags := program
		for _, word := range s.o.SSHFlags(s.Address) {
			flags += " " + quote(word)
		}
		ssh = flags + ssh[len(program):]
	}
	switch {
	case strings.Contains(s.o.Rsh, "%h"):
		return s.startWith(ctx, strings.ReplaceAll(ssh, "%h", s.Login()), func() {})
	case s.o.Rsh != "":
		return s.startWith(ctx, ssh+" "+s.Login(), func() {})
	}
	c, err := s.startWith(ctx, ssh+" -o BatchMode=yes "+s.Login(), func() {})
	if err == nil || s.o.Prompt == nil || !strings.Contains(err.Error(), "Permission denied (") &&
		!strings.Contains(err.Error(), unknownKey) {
		return c, err
	}
	prompting.Lock()
	s.o.Prompt(true)
	done := sync.OnceFunc(func() { s.o.Prompt(false); prompting.Unlock() })
	defer done()
	return s.startWith(ctx, ssh+" "+s.Login(), done)
}

func (s *Session) startWith(ctx context.Context, rsh string, loggedIn func()) (*child, error) {
	logins <- struct{}{}
	leave := sync.OnceFunc(func() { <-logins })
	defer leave()
	c, err := startChild(rsh)
	if err != nil {
		return nil, s.unreachable(err.Error())
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err = s.greet(c, func() { leave(); loggedIn() }); err == nil {
		return c, nil
	}
	said := c.lastWords()
	switch {
	case ctx.Err() != nil:
		return nil, base.Interrupted(ctx)
	case errors.As(err, new(*base.Error)):
		return nil, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, s.unreachable("the host does not answer")
	case s.Home != "" && c.cmd.ProcessState.ExitCode() != 255: // 255 is an error of ssh itself
		return nil, s.cannotStart(base.ErrIO, cmp.Or(said, "the shell has ended"), install)
	}
	return nil, s.unreachable(cmp.Or(said, "the login has ended without running sh"))
}

// greet talks to start.sh until the far end runs.
func (s *Session) greet(c *child, loggedIn func()) error {
	own, err := ownBuild()
	if err != nil && s.o.Program == "" {
		return err
	}
	dir := strings.TrimPrefix(s.Dir+"/", "~/")
	// The braces make sh read the whole script before it runs any of it. If the child has ended
	// already, the read below fails, too.
	_, _ = fmt.Fprintf(c, "{ again= dir=%s program=%s kib=%d start=%s; eval \"$start\"; exit; }\n",
		quote(path.Clean(dir)), quote(s.o.Program), own.size*5/4>>10,
		quote(scriptComment.ReplaceAllString(startScript, "")))
	var sent build
	if s.o.Prompt == nil { // otherwise someone may be typing a password
		_ = c.out.SetReadDeadline(time.Now().Add(2 * patience))
	}
	for left := maxGreeting; left > 0; {
		raw, err := c.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull { // a banner may have long lines
			return err
		}
		left, err = left-len(raw), nil
		line, ours := strings.CutPrefix(strings.TrimSuffix(string(raw), "\n"), marker)
		if !ours {
			continue
		}
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "home":
			loggedIn()
			s.Home = rest
		case "send":
			if sent, err = s.buildFor(rest); err == nil {
				_, err = fmt.Fprintf(c, "%d %s\n", sent.size, sent.hash)
			}
		case "ready":
			err = s.upload(c, sent)
		case "missing":
			err = s.cannotStart(base.ErrIO, s.o.Program+" is not there", install)
		case "nowhere":
			err = s.cannotStart(base.ErrIO, "no directory can hold the program: "+rest, install)
		case "damaged":
			err = s.cannotStart(base.ErrIO, "the copy of the program has another hash",
				advice.Words("--rsh must pass all bytes unchanged, without a terminal"))
		case "version":
			if rest != s.o.Version {
				return s.cannotStart(base.ErrUnsupported, fmt.Sprintf("the program there is %s, "+
					"and this one is %s", rest, s.o.Version), install)
			}
			s.Dir = s.Abs(dir)
			return errors.Join(c.out.SetReadDeadline(time.Time{}),
				c.in.SetWriteDeadline(time.Time{}))
		}
		if err != nil {
			return err
		}
		_ = c.out.SetReadDeadline(time.Now().Add(2 * patience))
	}
	return s.cannotStart(base.ErrIO, "the login prints more than 1 MiB",
		advice.Words("make the login scripts of that host print less"))
}

// Abs returns the absolute form of a path on the host.
func (s *Session) Abs(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(s.Home, strings.TrimPrefix(name, "~/"))
}

// build is a file with this program.
type build struct {
	path, hash string
	size       int64
}

var ownBuild = sync.OnceValues(func() (build, error) {
	name, err := os.Executable()
	if err != nil {
		return build{}, base.IO("find", "this program", err)
	}
	st, err := base.NewOS().Stat(name)
	if err != nil {
		return build{}, base.IO("stat", name, err)
	}
	return build{path: name, size: st.Size()}, nil
})

// hashed has a func() (build, error) for each path, so that all sessions share one pass over it.
var hashed sync.Map

// buildFor returns the program for a machine as uname names it. For another kind of machine, that
// is tikv-repair-OS-ARCH in the directory of this program.
func (s *Session) buildFor(uname string) (build, error) {
	own, err := ownBuild()
	if err != nil {
		return own, err
	}
	name := own.path
	kind := strings.NewReplacer(" ", "-", "x86_64", "amd64", "aarch64", "arm64").
		Replace(strings.ToLower(uname))
	if here := runtime.GOOS + "-" + runtime.GOARCH; kind != here {
		name = path.Join(path.Dir(name), "tikv-repair-"+kind)
		if !machineKind.MatchString(kind) {
			return own, s.cannotStart(base.ErrUnsupported,
				fmt.Sprintf("there is no build for a host of the kind %q", uname), install)
		}
		if ok, _ := base.Exists(base.NewOS(), name); !ok {
			return own, s.cannotStart(base.ErrUnsupported,
				fmt.Sprintf("the host is %s, and this program is for %s", kind, here),
				advice.Say("save the build of %s for %s as %s, and run the same command again",
					s.o.Version, kind, name))
		}
	}
	once, _ := hashed.LoadOrStore(name, sync.OnceValues(func() (build, error) {
		f, err := base.NewOS().Open(name)
		if err != nil {
			return build{}, base.IO("open", name, err)
		}
		defer f.Close()
		h := sha256.New()
		n, err := io.Copy(h, f)
		return build{name, fmt.Sprintf("%x", h.Sum(nil)), n}, base.IO("read", name, err)
	}))
	return once.(func() (build, error))()
}

func (s *Session) upload(c *child, b build) error {
	f, err := base.NewOS().Open(b.path)
	if err != nil {
		return base.IO("open", b.path, err)
	}
	defer f.Close()
	defer s.sign.Store(nil)
	began := time.Now()
	for done := int64(0); done < b.size; {
		s.sign.Store(&progress.Sign{Phase: "copying the program", Counting: progress.Bytes,
			Done: done, Total: b.size, Since: time.Since(began)})
		_ = c.in.SetWriteDeadline(time.Now().Add(patience))
		n, err := io.CopyN(c.in, f, min(b.size-done, 256<<10))
		if err != nil {
			return err
		}
		done += n
	}
	return nil
}

func (s *Session) cannotStart(class error, reason string, next advice.Text) error {
	return &base.Error{Class: class, Op: "start tikv-repair on", Path: s.Login(), Reason: reason,
		Advice: next}
}

func (s *Session) unreachable(reason string) error {
	next := advice.Say("make ssh %s work, and run the same command again", s.Login())
	switch {
	case s.o.Rsh != "":
		next = advice.Say("make the command of --rsh work, and run the same command again")
	case strings.HasSuffix(reason, unknownKey) && !strings.Contains(reason, "changed"):
		next = advice.Say("log in once to confirm the key: ssh %s; or, to trust all new hosts: "+
			"`--rsh %s`", s.Login(), "ssh -o StrictHostKeyChecking=accept-new")
	}
	return &base.Error{Class: base.ErrIO, Op: "reach", Path: s.String(), Reason: reason,
		Err: ErrUnreachable, Advice: next}
}
