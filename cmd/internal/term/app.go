package term

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file has the life of one run. New builds an App, and the caller adds its commands to
// App.Root. Run then executes a command line, cleans up, and turns the error into an exit status.

// Env is everything that the tool uses of its machine. Tests replace it.
type Env struct {
	Version        string // of the tool
	FS             fsys.FS
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	TempDir        string
	// CacheDir is where the runs of one user leave notes for each other; "": nowhere.
	CacheDir string
	// Manual is the directory of the installed pages; "": there is none.
	Manual string
	// OutputDirs are the places for a file that the operator has not named, the best one first.
	OutputDirs []string
	Now        func() time.Time
	// Every calls do at intervals of d, until stop has returned.
	Every func(d time.Duration, do func()) (stop func())
	// Columns returns the width of the terminal on stderr; 0 if it is unknown.
	Columns func() int
	// OutColumns returns the width of the terminal on stdout. Without one, it is nil or returns 0.
	OutColumns func() int
	// OutTerminal is true if stdout is a terminal. That may have no width, as under docker exec -t.
	OutTerminal bool
	// OneOutput: stdout and stderr are the same file or pipe, as after 2>&1.
	OneOutput bool
	// PipeColumns is the width of messages, and of a screen in a pipe or a file; 0: any.
	PipeColumns int
	Colors      bool // use colours on a terminal
	// Terminal is true if stderr is a terminal, so that a progress bar can be redrawn.
	Terminal bool
	// Answers is true if stdin is a terminal, so the operator can answer a prompt.
	Answers bool
	// Limit holds the entire process to --threads and --memory. It may be nil.
	Limit func(threads int, memory int64)
	// SpareThreads adds threads for a command that writes many SSTs. It may be nil.
	SpareThreads func()
	// Patience limits the time for which check reads data before it suggests a repair. 0 means one
	// minute.
	Patience time.Duration
	// LongRead, unless 0, replaces the times from which check and resume leave old rows unread.
	LongRead time.Duration
	// Remote has the hooks with which tests replace the network.
	Remote transport.Options

	claimedTemp string // see claimTempDir
}

// Flags are the flags of all commands.
type Flags struct {
	Threads int
	Memory  ByteSize
	Quiet   bool
	Verbose bool
	JSON    bool
	logFile string
	// progress is the value of --progress; "" lets startProgress choose. A far end sets "none".
	progress string
}

// App is one run of the command line. Commands reach files and the terminal through it.
type App struct {
	Env
	// Flags is an object of its own, because cobra keeps flags with completions until the process
	// ends. Flags inside App would keep App in memory, and with it the files of a test.
	*Flags
	Root *cobra.Command
	Log  *logger
	// Temp is where a command that only reads puts data that does not fit into its memory.
	Temp string
	// Args is the command line without the name of the program.
	Args []string

	// Hosts are the links to stores on other hosts.
	Hosts Hosts

	// Next is the most recently printed advice on what to type next; see Doc.Next.
	Next hint.Message
	// Judge is an optional hook that may replace the final error of a run. Package readcmd uses it
	// to blame a failing disk.
	Judge func(error) error
	// Over wraps another file system in the same layers as FS: those of App.Layer, such as
	// decryption, and pulse.
	Over func(fsys.FS) fsys.FS
	// disk is Env.FS as New got it. It counts no bytes, and still works after Ctrl-C.
	disk fsys.FS
	// pulse counts the work on FS for the progress display, and fails file operations after Ctrl-C.
	pulse  *progress.Pulse
	total  total
	screen *screen
	cmd    *cobra.Command  // the running command; nil before begin
	ctx    context.Context // of the run
	// stopProgress ends the progress display that begin has started.
	stopProgress func()
	// deferredErr is the first error of FailWith. Run fails with it if the command itself succeeds.
	deferredErr error
	// shownErr is an error that the printed result already explains, so Run does not print it.
	shownErr error
	// pendingDoc is the result that queueResult has queued, until flush prints it.
	pendingDoc *Doc
	// printed counts the lines of the current screen.
	printed atomic.Int64
	// operands are the arguments of cmd that are no flags.
	operands []string
	// parsed is set by begin. Before that, Run takes an error without a class for wrong usage.
	parsed bool
}

// New returns an App without commands. Its FS counts bytes, and refuses to work after Ctrl-C.
func New(e Env) *App {
	a := &App{Env: e, Flags: new(Flags), Log: &logger{now: e.Now},
		screen: &screen{stderr: e.Stderr},
		ctx:    context.Background(), stopProgress: func() {}}
	a.pulse = progress.NewPulse(e.Now, a.interruptError)
	a.Temp = cmp.Or(e.claimedTemp, e.FS.PathJoin(e.TempDir, "tikv-repair-"+rand.Text()))
	a.disk, a.Over = e.FS, a.pulse.Watch
	a.FS = a.Over(e.FS)
	a.wrapOutput()
	a.buildRootCommand()
	return a
}

// wrapOutput sends stderr and stdout through the screen, which also has the progress display.
// Control characters are escaped, also in a pipe: head, grep and tee pass them to the terminal.
func (a *App) wrapOutput() {
	a.Stderr = screenWriter{s: a.screen, w: a.Stderr, escaper: new(escaper)}
	a.Stdout = screenWriter{s: a.screen, w: a.Stdout, escaper: new(escaper)}
}

// keepDataExact ends the escaping of a stdout that is a file or a pipe, if cmd prints rows that a
// database will load. JSON needs no exception, because its escapes keep its meaning.
func (a *App) keepDataExact(cmd *cobra.Command) {
	format := cmd.Flags().Lookup("format")
	isLoaded := cmd.Name() == "dump" || format != nil && format.Value.String() == "sql"
	isTerminal := a.OutTerminal || a.Format().Terminal
	if out, ok := a.Stdout.(screenWriter); ok && isLoaded && !isTerminal {
		out.escaper = nil
		a.Stdout = out
	}
}

func (a *App) buildRootCommand() {
	a.Root = &cobra.Command{
		Use:   "tikv-repair",
		Short: "Repair stopped TiKV stores",
		Long: "Begin with this, which stops no server: tikv-repair check --tiup CLUSTER\n" +
			"It prints the command that repairs the cluster. Every repair shows a\n" +
			"preview, asks for confirmation, and keeps the old files for undo.",
		SilenceErrors: true, SilenceUsage: true, DisableSuggestions: true,
		Version:           a.Version,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
		PersistentPreRunE: a.begin,
	}
	a.Root.SetIn(a.Stdin)
	a.Root.SetOut(a.Stdout)
	a.Root.SetErr(a.Stderr)
	a.Root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		fmt.Fprint(cmd.OutOrStdout(), helpText(cmd, a.Verbose))
	})
	a.Root.SetVersionTemplate("tikv-repair {{.Version}}\n")
	a.Root.SetFlagErrorFunc(flagError)
	a.addFlags(a.Root.PersistentFlags())
}

// Layer puts a file system between the commands and the disk.
func (a *App) Layer(over func(fsys.FS) fsys.FS) {
	a.Over = func(disk fsys.FS) fsys.FS { return a.pulse.Watch(over(disk)) }
	a.FS = a.Over(a.disk)
}

// Disk returns the file system without layers.
func (a *App) Disk() fsys.FS { return a.disk }

func (a *App) addFlags(f *pflag.FlagSet) {
	f.SortFlags = false
	f.IntVar(&a.Threads, "threads", runtime.GOMAXPROCS(0), "how many threads read and write")
	f.Lookup("threads").DefValue = "one a core"
	a.Memory = 512 << 20
	f.Var(&a.Memory, "memory", "use at most this much memory")
	f.BoolVarP(&a.Quiet, "quiet", "q", false, "print results and errors only")
	f.BoolVar(&a.Verbose, "verbose", false, "print all details")
	f.BoolVar(&a.JSON, "json", false, "print one JSON document on standard output")
	f.StringVar(&a.logFile, "log-file", "", "append a log to this `file`")
	f.StringVar(&a.progress, "progress", "", "`form` of the progress: bar, plain, json or none")
	a.Hosts.addFlags(f)
}

// begin runs before every command. It checks the common flags, opens the log, and starts the
// progress display.
func (a *App) begin(cmd *cobra.Command, args []string) error {
	if a.Threads < 1 {
		return Usagef("--threads must be at least 1")
	}
	switch a.progress {
	case "", "bar", "plain", "json", "none":
	default:
		return Usagef("--progress is bar, plain, json or none, not %q", a.progress)
	}
	if a.Limit != nil {
		a.Limit(a.Threads, int64(a.Memory))
	}
	a.parsed, a.cmd, a.operands = true, cmd, args
	a.Args = withPlainSwitches(a.Args, cmd.Flags())
	a.Hosts.commandLineFlags = a.typedFlags()
	a.Hosts.hasRemoteStore = a.namesRemoteStore(args)
	if err := a.checkPDIsDirectory(); err != nil {
		return err
	}
	if err := a.checkFlagHosts(args); err != nil {
		return err
	}
	if a.logFile != "" {
		// The log tells of an interruption, too.
		if err := a.Log.open(a.disk, a.logFile); err != nil {
			return err
		}
		a.Log.Info("tikv-repair starts", "version", a.Version, "command", cmd.Name(), "args",
			strings.Join(args, " "))
	}
	a.keepDataExact(cmd)
	a.warnRepeated()
	a.stopProgress = a.startProgress(cmd.Name())
	return nil
}

// interruptError returns an error once the run has been asked to end, and nil before.
func (a *App) interruptError() error {
	select {
	case <-a.ctx.Done():
		return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted", Err: context.Cause(a.ctx)}
	default:
		return nil
	}
}

// Run executes one command line and returns the exit status.
func (a *App) Run(ctx context.Context, args []string) int {
	args, err := a.joinValues(args)
	a.Args, a.ctx = args, ctx
	if err == nil {
		err = a.execute(ctx, args)
	}
	removeErr := a.removeTemp()
	a.stopProgress()
	err = a.finalError(cmp.Or(err, removeErr, a.deferredErr))
	status := exitStatus(err)
	if errors.Is(err, syscall.EPIPE) { // nobody reads any more
		err, status = nil, 128+int(syscall.SIGPIPE)
	}
	a.reportFinalError(err)
	a.Log.Info("tikv-repair ends", "exit_status", fmt.Sprint(status))
	if err := a.Log.close(); err != nil {
		a.PrintError(err)
		if status == exitOK {
			status = exitStatus(err)
		}
	}
	return status
}

// reportFinalError prints and logs the error of the run, if there is one.
func (a *App) reportFinalError(err error) {
	if a.Hosts.runErr != nil { // a far end leaves its error to the control host, which prints it
		*a.Hosts.runErr = err
		return
	}
	if err == nil {
		return
	}
	if err != a.shownErr {
		a.PrintError(err)
	}
	a.Log.Error(err.Error(), "next", a.NextStep(err).String())
}

// execute runs the command. Even if that fails, it prints the queued result, and ends the sessions.
func (a *App) execute(ctx context.Context, args []string) error {
	a.Root.SetArgs(args)
	commandErr := a.Root.ExecuteContext(ctx)
	linesForError := a.errorLines(cmp.Or(commandErr, a.deferredErr))
	printErr := a.flush(linesForError)
	err := a.endSessions(cmp.Or(commandErr, printErr))
	a.printHiddenDamage()
	if a.Hosts.Close != nil {
		a.Hosts.Close()
	}
	return err
}

// removeTemp deletes the temporary directory of the run, if there is one.
func (a *App) removeTemp() error {
	exists, err := fsys.Exists(a.disk, a.Temp)
	if err != nil || !exists {
		return nil // if its place cannot be read, this run has made none
	}
	return errs.IO("remove", a.Temp, a.disk.RemoveAll(a.Temp))
}

// finalError returns the error with which the run ends. err is its first error; it may be nil.
func (a *App) finalError(err error) error {
	if a.Judge != nil {
		err = a.Judge(err)
	}
	if err != nil && !a.parsed && exitStatus(err) == exitBug {
		// Errors of cobra and pflag are about the command line.
		err = &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: err.Error(),
			Advice: a.nextCommand(err)}
	}
	isBareCancel := !errors.As(err, new(*errs.Error)) && errors.Is(err, context.Canceled)
	// After Ctrl-C, file operations fail. The command may report this as another error, or as a
	// problem in a file.
	hidesInterrupt := a.pulse.Refused() && exitStatus(err) != exitInterrupted
	if hidesInterrupt || isBareCancel {
		return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted", Err: err,
			Advice: errs.Advice(err)}
	}
	return err
}

// Say prints a message on standard error, unless --quiet is set, and writes it into the log.
func (a *App) Say(format string, args ...any) {
	msg := fmt.Sprintf(format, args...)
	if !a.Quiet {
		a.printMessage(remark(msg))
	}
	a.Log.Info(msg)
}

// SayDoc is Say for a document.
func (a *App) SayDoc(d *Doc) {
	if !a.Quiet {
		a.printMessage(d.blocks...)
	}
	a.Log.Info(d.String())
}

// SayNext is Say for a next step, with a format of hint.Say.
func (a *App) SayNext(format string, args ...any) {
	a.Next = hint.Say(format, args...)
	if !a.Quiet {
		a.printMessage(line{text: a.Next})
	}
	a.Log.Info(a.Spell(a.Next).String())
}

// Warn prints a warning on standard error, even with --quiet, and writes it into the log.
func (a *App) Warn(format string, args ...any) {
	msg := fmt.Sprintf(format, args...)
	a.printMessage(message{problem.Warning, msg})
	a.Log.Warn(msg)
}

// FailWith makes a run that has done its work fail with err in the end. The first error counts.
func (a *App) FailWith(err error) {
	a.deferredErr = cmp.Or(a.deferredErr, err)
}

// Told returns err, which only repeats the verdict of a document. If the run ends with it, it
// decides the exit status, and is printed only with --json.
func (a *App) Told(err *errs.Error) error {
	if !a.JSON {
		a.shownErr = err
	}
	return err
}
