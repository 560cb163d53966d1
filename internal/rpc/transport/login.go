package transport

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Route is the way to one host. The zero value follows the Options.
type Route struct {
	// SSHFlags are more arguments for ssh.
	SSHFlags []string
	// Rsh is a complete command that reaches the host, and replaces Options.Rsh. The deployment
	// sets it only for a host that it knows to be up. So a failed login counts as refused, not as
	// unreachable. IfRefused is the advice for that error.
	Rsh       string
	IfRefused hint.Message
}

// Logins has one login for each host and user. The zero value has none yet.
type Logins struct {
	all sync.Map // *sharedLogin by the arguments of ssh
}

// sharedLogin is the one ssh connection to a host, which the sessions of all its stores share. Its
// Session talks to the relay, the process that starts one far end for each store.
type sharedLogin struct {
	*Session
	// once lets the first caller of connectRelay start the relay, while the others wait.
	once sync.Once
	// err is the error of that start. All later callers get it, too.
	err error
}

// Close ends all logins. Call it after the end of their sessions.
func (ls *Logins) Close() {
	var wg sync.WaitGroup
	for _, l := range ls.all.Range {
		wg.Go(l.(*sharedLogin).Close)
	}
	wg.Wait()
}

// connectRelay returns the session with the relay on the host of s. The first caller for a user and
// host runs ssh, and all others share its connection or its error. A failed login is not tried
// again.
func (s *Session) connectRelay(ctx context.Context) (*Session, error) {
	o, flags := s.options, s.route.SSHFlags
	o.Note, o.Trace = nil, nil // these hooks are for the sessions of stores
	key := strings.Join(append(flags, s.Login()), "\n")
	relay := &Session{User: s.User, Host: s.Host, options: o, route: s.route}
	known, _ := s.options.Logins.all.LoadOrStore(key, &sharedLogin{Session: relay})
	l := known.(*sharedLogin)
	l.once.Do(func() {
		// Meanwhile, the progress of s shows the upload of the program.
		s.startingRelay.Store(l.Session)
		defer s.startingRelay.Store(nil)
		c, err := l.startRelay(ctx, flags)
		if err != nil {
			l.err = err
			return
		}
		// Ctrl-C must not end the relay, which still carries the answers of the interrupted far
		// ends.
		l.err = l.attach(context.WithoutCancel(ctx), c)
	})
	if l.err != nil && !errors.As(l.err, new(*errs.Error)) {
		return nil, s.loginError(l.err)
	}
	return l.Session, l.err
}

// sshOptions make OpenSSH carry bytes and nothing else, and give up on a silent host in time: at
// the login soon, and later only after linkTimeout.
// ClearAllForwardings does not cover the agent, with whose keys a host could reach the others.
var sshOptions = []string{"ClearAllForwardings=yes", "ForwardAgent=no", "ConnectTimeout=12",
	"ServerAliveInterval=10", "ServerAliveCountMax=13"}

// Texts by which a failed login is classified. All but noShell are messages of OpenSSH.
const (
	unknownKey       = "Host key verification failed."
	permissionDenied = "Permission denied ("
	tooManyKeys      = "Too many authentication failures"
	remoteCommand    = "Cannot execute command-line and remote command"
	noShell          = "the login has ended without running sh"
)

// signsOfSilence are the only messages, in lower case, which show that a host has not answered: a
// timeout, no route, or an unknown name. Each other failure may come from a host that is alive,
// such as one that is still booting.
var signsOfSilence = []string{"connection timed out", "operation timed out", "no route",
	"network is unreachable", "host is unreachable", "host is down", "could not resolve hostname",
	"name or service not known"}

// showsSilence tells whether the message of a failed login is among the signsOfSilence.
func showsSilence(said string) bool {
	// ssh waits for a banner once the host has accepted the connection. But behind a jump host,
	// which ssh calls UNKNOWN, that is how each timeout looks.
	if strings.Contains(said, "banner exchange") && !strings.Contains(said, "UNKNOWN port") {
		return false
	}
	said = strings.ToLower(said)
	return slices.ContainsFunc(signsOfSilence,
		func(sign string) bool { return strings.Contains(said, sign) })
}

// loginCommand returns the shell command that reaches the host, and whether its program is ssh. %h
// in Options.Rsh stands for the user and host; without it, they are appended.
//
// Only ssh gets flags, and the -o options that Rsh does not set itself. Both are inserted right
// after the program, because Rsh may end with words that run on the host.
func (s *Session) loginCommand(flags, options []string) (command string, ssh bool) {
	if s.route.Rsh != "" {
		return s.route.Rsh, false
	}
	command = cmp.Or(strings.TrimSpace(s.options.Rsh), "ssh")
	program, rest, _ := strings.Cut(command, " ")
	if ssh = path.Base(program) == "ssh"; ssh {
		program += " -T -x"
		for _, word := range flags {
			program += " " + hint.SingleQuote(word)
		}
		for _, o := range append(options, sshOptions...) {
			name, _, _ := strings.Cut(strings.ToLower(o), "=")
			if !strings.Contains(strings.ToLower(rest), name) {
				program += " -o " + o
			}
		}
	}
	if !strings.Contains(command, "%h") {
		rest += " %h"
	}
	return strings.ReplaceAll(program+" "+rest, "%h", s.Login()), ssh
}

// promptMutex lets one ssh at a time ask on the terminal.
var promptMutex sync.Mutex

// loginSlots bounds the logins under way. By default, the sshd of a jump host drops the eleventh.
var loginSlots = make(chan struct{}, 8)

// startRelay logs in, and starts the relay on the host. All hosts are tried in parallel, without
// prompts. If a host needs a password or has an unknown key, it then gets the terminal for itself.
func (s *Session) startRelay(ctx context.Context, flags []string) (c *child, err error) {
	// Both are -o options for the next try. BatchMode forbids ssh to prompt.
	var identities, batch []string
	// Otherwise --rsh may have its own way to ask.
	if s.options.Rsh == "" || s.options.Prompt != nil {
		batch = []string{"BatchMode=yes"}
	}
	// try logs in once, and sets c and err. It returns the complaint of ssh, if there is one.
	// loginSlots limits the logins that run at the same time.
	try := func(loggedIn func()) (said string) {
		loginSlots <- struct{}{}
		leave := sync.OnceFunc(func() { <-loginSlots })
		defer leave()
		rsh, ssh := s.loginCommand(flags, append(batch, identities...))
		c, err = s.launch(ctx, rsh, []string{relayFlag}, func() { leave(); loggedIn() })
		if err == nil || !ssh {
			return ""
		}
		return err.Error()
	}
	said := try(func() {})
	if strings.Contains(said, tooManyKeys) { // ssh offers the keys of the agent before that of -i
		identities = []string{"IdentitiesOnly=yes"}
		said = try(func() {})
	}
	if s.options.Prompt != nil &&
		(strings.Contains(said, permissionDenied) || strings.Contains(said, unknownKey)) {
		// Let ssh ask the operator. The terminal is free again as soon as the login has succeeded.
		promptMutex.Lock()
		endPrompt := s.options.Prompt()
		freeTerminal := sync.OnceFunc(func() { endPrompt(); promptMutex.Unlock() })
		defer freeTerminal()
		batch = nil
		said = try(freeTerminal)
		if strings.Contains(said, tooManyKeys) && identities == nil {
			identities = []string{"IdentitiesOnly=yes"} // an unknown host key has hidden this
			try(freeTerminal)
		}
	}
	return c, err
}

// loginError returns the error for a failed login. It chooses the next step by said, the last
// lines that ssh has printed.
func (s *Session) loginError(said error) error {
	has := func(text string) bool { return strings.Contains(said.Error(), text) }
	e := &errs.Error{Class: errs.ErrIO, Op: "reach", Path: s.String(), Reason: said.Error(),
		Err: ErrRefused}
	switch {
	case s.route.Rsh != "":
		e.Advice = s.route.IfRefused
	case has(permissionDenied) || has(tooManyKeys):
		e.Advice = hint.Say("the host refuses the key or the password: add your key to "+
			"authorized_keys of %s, or name another user", s.Login())
	case has(remoteCommand):
		e.Advice = hint.Say("ssh_config has a RemoteCommand for this host: add `--rsh %s`",
			"ssh -o RemoteCommand=none")
	case has(noShell):
		e.Advice = hint.Words("if the login shell of this user is nologin, name another user: " +
			"USER@HOST:DIR")
	case has(unknownKey) && !has("changed"):
		e.Advice = hint.Say("log in once to confirm the key: ssh %s; or, to trust all new "+
			"hosts: `--rsh %s`", s.Login(), "ssh -o StrictHostKeyChecking=accept-new")
	case s.options.Rsh != "" && !has(unknownKey):
		e.Advice = hint.Say("make the command of --rsh work, and run the same command again")
	default:
		e.Advice = hint.Say("make ssh %s work, and run the same command again", s.Login())
	}
	if s.route.Rsh == "" && showsSilence(said.Error()) {
		e.Err = ErrUnreachable
	}
	return e
}
