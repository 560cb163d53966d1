package transport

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

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// This file starts tikv-repair in a shell. That happens in two stages:
//   - "login": the control host starts one process on a host, through ssh. This is the relay, which
//     carries the traffic of all stores of that host.
//   - "store": the relay starts a far end for each store, through a local shell.
//
// The shell gets start.sh on its standard input. The script answers with lines that begin with
// marker, and may ask for a copy of the program. The last such line has the version of the started
// program. After it, the pipes carry HTTP/2.

//go:embed start.sh
var startScript string

var scriptComment = regexp.MustCompile(`(?m)^ *#.*\n`)

// marker starts the lines of start.sh, and the first line of the far end.
const marker = "tikv-repair: "

// installAdvice is the next step if this program cannot be brought to a host.
var installAdvice = hint.Say("install this version of the program on the hosts, and add " +
	"`--remote-path PATH`")

// maxGreeting is how many bytes a host may send before its far end runs.
const maxGreeting = 1 << 20

// machineKind matches OS-ARCH, such as linux-arm64. That text comes from the host, and becomes a
// part of the name of the file to upload. The pattern keeps a host from requesting any other file.
var machineKind = regexp.MustCompile(`^(linux|darwin|[a-z]+bsd)-[a-z0-9]+$`)

// launch runs the command rsh, which must open a shell, and starts tikv-repair with args in that
// shell. It returns the child process when tikv-repair is ready for calls. It calls loggedIn as
// soon as the login has succeeded.
//
// A failure to start the program is an errs.Error. A failed login is a plain error, usually with
// the last output of rsh.
func (s *Session) launch(ctx context.Context, rsh string, args []string,
	loggedIn func()) (*child, error) {
	if ctx.Err() != nil {
		return nil, errs.Interrupted(ctx)
	}
	c, err := startChild(rsh)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	var printed lastLines
	if err = s.greet(c, args, &printed, loggedIn); err == nil {
		return c, nil
	}
	// The start has failed. Find the most helpful explanation.
	stderr, status := c.lastWords(), c.cmd.ProcessState.ExitCode()
	_, usesSSH := s.loginCommand(nil, nil) // no flags or options: the command itself is not needed
	scriptRan := s.Home != ""              // greet sets Home from the first line of start.sh
	const sshFailed = 255                  // the exit status after an error of ssh itself
	switch {
	case ctx.Err() != nil:
		return nil, errs.Interrupted(ctx)
	case errors.As(err, new(*errs.Error)):
		return nil, err
	case scriptRan && (status == sshFailed || errors.Is(err, os.ErrDeadlineExceeded)):
		return nil, s.cutError(stderr)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, errors.New("the host does not answer")
	case strings.Contains(stderr, "unknown flag: "+relayFlag):
		return nil,
			s.startError(errs.ErrUnsupported, s.options.Program+" is an older release, and "+
				"this one is "+s.options.Version, installAdvice)
	case scriptRan:
		return nil, s.startError(errs.ErrIO, cmp.Or(stderr, "the shell has ended"), installAdvice)
	case usesSSH && status == 1: // of the login shell, such as nologin or false
		return nil, errors.New(noShell + ": " + cmp.Or(printed.String(), stderr))
	}
	return nil, errors.New(cmp.Or(stderr, noShell))
}

// sendScript writes start.sh to the shell, with its variables and the arguments of the program.
func (s *Session) sendScript(c *child, args []string) error {
	own, err := ownBuild()
	if err != nil && s.options.Program == "" { // with --remote-path (Program), no copy is needed
		return err
	}
	stage, words := "store", ""
	if args[0] == relayFlag {
		stage = "login"
	}
	for _, arg := range args {
		words += " " + hint.SingleQuote(arg)
	}
	// kib is the room for a copy of the program: its size and a quarter more.
	//
	// The braces make sh read the entire script before it runs any of it. If the child has ended
	// already, the read in greet fails, too.
	_, _ = fmt.Fprintf(c, "{ set --%s; stage=%s program=%s kib=%d start=%s; eval \"$start\"; "+
		"exit; }\n", words, stage, hint.SingleQuote(s.options.Program), own.size*5/4>>10,
		hint.SingleQuote(scriptComment.ReplaceAllString(startScript, "")))
	return nil
}

// greet talks to start.sh until the program runs. printed gets all other lines, such as a banner.
// greet calls loggedIn when the script shows that the login has succeeded.
func (s *Session) greet(c *child, args []string, printed io.Writer, loggedIn func()) error {
	if err := s.sendScript(c, args); err != nil {
		return err
	}
	var sent build
	if s.options.Prompt == nil { // otherwise someone may be typing a password
		_ = c.out.SetReadDeadline(time.Now().Add(loginTimeout))
	}
	for left := maxGreeting; left > 0; {
		raw, err := c.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull { // a banner may have long lines
			return err
		}
		left -= len(raw)
		line, ours := strings.CutPrefix(strings.TrimSuffix(string(raw), "\n"), marker)
		if !ours {
			_, _ = printed.Write(raw) // it is kept in memory
			continue
		}
		if strings.HasSuffix(line, "\r") {
			return s.startError(errs.ErrIO, "the login has a terminal, which changes bytes",
				hint.Words("remove -t from --rsh"))
		}
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "home": // the first line after the login
			loggedIn()
			s.Home = rest
		case "nosudo": // the script needs sudo, which has failed; rest is the reason
			s.NoSudo = cmp.Or(rest, "sudo fails")
		case "id":
			s.DirID = rest
		case "send": // the host needs a copy of the program; rest is its system and machine
			if sent, err = s.buildFor(rest); err != nil {
				return err
			}
			if _, err := fmt.Fprintf(c, "%d %s\n", sent.size, sent.hash); err != nil {
				return err
			}
		case "ready": // the script has read the size and the hash
			if err := s.upload(c, sent); err != nil {
				return err
			}
		case "missing":
			return s.startError(errs.ErrIO, s.options.Program+" is not there", installAdvice)
		case "nowhere":
			return s.startError(errs.ErrIO, "no directory can hold the program: "+rest,
				installAdvice)
		case "damaged":
			return s.startError(errs.ErrIO, "the copy of the program has another hash",
				hint.Words("--rsh must pass all bytes unchanged, without a terminal"))
		case "version": // the program itself runs, and the greeting is over
			if rest != s.options.Version {
				return s.startError(errs.ErrUnsupported, fmt.Sprintf("the program there is %s, "+
					"and this one is %s", rest, s.options.Version), installAdvice)
			}
			return errors.Join(c.out.SetReadDeadline(time.Time{}),
				c.in.SetWriteDeadline(time.Time{}))
		}
		_ = c.out.SetReadDeadline(time.Now().Add(linkTimeout))
	}
	return s.startError(errs.ErrIO, "the login prints more than 1 MiB",
		hint.Words("make the login scripts of that host print less"))
}

// Abs returns the absolute form of a path on the host.
func (s *Session) Abs(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(s.Home, strings.TrimPrefix(name+"/", "~/"))
}

// build is a file with this program.
type build struct {
	path, hash string
	size       int64
}

// ownBuild returns the path and the size of the running program, without its hash.
var ownBuild = sync.OnceValues(func() (build, error) {
	name, err := os.Executable()
	if err != nil {
		return build{}, errs.IO("find", "this program", err)
	}
	st, err := fsys.NewOS().Stat(name)
	if errors.Is(err, os.ErrNotExist) { // a relay has no file name
		name = "/proc/self/exe"
		st, err = fsys.NewOS().Stat(name)
	}
	if err != nil {
		return build{}, errs.IO("stat", name, err)
	}
	return build{path: name, size: st.Size()}, nil
})

// hashedBuilds maps a path to a func() (build, error) that hashes the file once for all sessions.
var hashedBuilds sync.Map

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
			return own, s.startError(errs.ErrUnsupported,
				fmt.Sprintf("there is no build for a host of the kind %q", uname), installAdvice)
		}
		if ok, _ := fsys.Exists(fsys.NewOS(), name); !ok {
			return own, s.startError(errs.ErrUnsupported,
				fmt.Sprintf("the host is %s, and this program is for %s", kind, here),
				adviseBuild(runtime.GOOS, s.options.Version, kind, path.Dir(name)))
		}
	}
	once, _ := hashedBuilds.LoadOrStore(name, sync.OnceValues(func() (build, error) {
		f, err := fsys.NewOS().Open(name)
		if err != nil {
			return build{}, errs.IO("open", name, err)
		}
		defer f.Close()
		h := sha256.New()
		n, err := io.Copy(h, f)
		return build{name, fmt.Sprintf("%x", h.Sum(nil)), n}, errs.IO("read", name, err)
	}))
	return once.(func() (build, error))()
}

// adviseBuild returns the command that makes the build for a kind of host, in dir. If controlOS is
// not Linux, it makes both builds for Linux, because the next host may need the other one.
func adviseBuild(controlOS, version, kind, dir string) hint.Message {
	kinds := []string{kind}
	if controlOS != "linux" && (kind == "linux-amd64" || kind == "linux-arm64") {
		kinds = []string{"linux-amd64", "linux-arm64"}
	}
	var builds []string
	for _, kind := range kinds {
		system, arch, _ := strings.Cut(kind, "-")
		builds = append(builds, fmt.Sprintf(
			"CGO_ENABLED=0 GOOS=%s GOARCH=%s go build -trimpath -ldflags %s -o %s ./cmd/tikv-repair",
			system, arch, hint.Quote("-s -w -X main.version="+version),
			hint.Quote(path.Join(dir, "tikv-repair-"+kind))))
	}
	return hint.Words("type this in the sources of " + version + ", and run the same command " +
		"again\n    " + strings.Join(builds, " && "))
}

// upload writes a build to the standard input of start.sh, and shows the progress.
func (s *Session) upload(c *child, b build) error {
	f, err := fsys.NewOS().Open(b.path)
	if err != nil {
		return errs.IO("open", b.path, err)
	}
	defer f.Close()
	defer s.lastProgress.Store(nil)
	began := time.Now()
	for done := int64(0); done < b.size; {
		s.lastProgress.Store(&progress.Sign{Phase: "copying the program", Counting: progress.Bytes,
			Done: done, Total: b.size, Since: time.Since(began)})
		_ = c.in.SetWriteDeadline(time.Now().Add(linkTimeout))
		n, err := io.CopyN(c.in, f, min(b.size-done, 256<<10))
		if err != nil {
			return err
		}
		done += n
	}
	return nil
}

func (s *Session) startError(class error, reason string, next hint.Message) error {
	return &errs.Error{Class: class, Op: "start tikv-repair on", Path: s.Login(), Reason: reason,
		Advice: next}
}
