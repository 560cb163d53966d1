// Package term is what all commands of tikv-repair share on the terminal: flags, progress,
// questions, output, errors and exit statuses.
//
// help.txt has the help texts. doc.go and render.go print tables, problems and colours. flags.go
// and args.go read lists and arguments. far.go serves a store to a command that runs on another
// host.
package term

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/term"

	_ "github.com/tikv-repair/tikv-repair/cmd/internal/smallpages" // saves memory
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// pipeColumns is Columns, or $COLUMNS if that is more: grep may need a full sentence in one line.
func pipeColumns() int {
	wanted, _ := strconv.Atoi(os.Getenv("COLUMNS")) // 0 if it is not set
	return max(wanted, Columns)
}

// Main runs the tool on the machine that it is on, and returns the exit status. add gives the
// App its commands.
func Main(version string, add func(*App)) (status int) {
	e := Env{
		Version: version,
		FS:      fsys.NewOS(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		TempDir: os.TempDir(), Now: time.Now, Every: runEvery, Limit: limitProcess,
		SpareThreads: addSpareThreads, Columns: columns(os.Stderr), OutColumns: columns(os.Stdout),
		OutTerminal: term.IsTerminal(int(os.Stdout.Fd())),
		OneOutput:   isSameFile(os.Stdout, os.Stderr),
		PipeColumns: pipeColumns(),
		// https://no-color.org
		Colors:   os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb",
		Terminal: term.IsTerminal(int(os.Stderr.Fd())),
		Answers:  term.IsTerminal(int(os.Stdin.Fd())),
	}
	e.Manual = findManual(e.FS)
	if cache, err := os.UserCacheDir(); err == nil {
		e.CacheDir = filepath.Join(cache, "tikv-repair")
	}
	for _, find := range []func() (string, error){os.Getwd, os.UserHomeDir} {
		if dir, err := find(); err == nil {
			e.OutputDirs = append(e.OutputDirs, dir)
		}
	}
	// A reader that goes away, such as head, must not end a repair half way.
	signal.Ignore(syscall.SIGPIPE)
	ctx := context.Background()
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		// A terminal that closes can send this signal twice, so it stays caught until the end.
		hangup, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
		ctx = hangup
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	// The first signal asks for an orderly end; a second one must end the process whatever it is
	// doing.
	context.AfterFunc(ctx, stop)
	defer func() {
		if r := recover(); r != nil {
			status = reportBug(e.Stderr, version, r, debug.Stack())
		}
	}()
	if transport.Far(os.Args[1:]) {
		err := transport.ServeStdio(version, os.Args[1:], func(pipes io.ReadWriteCloser) {
			defer e.claimTempDir()() // only now, as the owner of the store
			ServeFar(ctx, e, add, pipes)
		})
		if err != nil {
			New(e).PrintError(err)
		}
		return exitStatus(err)
	}
	defer e.claimTempDir()()
	a := New(e)
	add(a)
	return a.Run(ctx, os.Args[1:])
}

// claimTempDir chooses App.Temp so that the next run deletes it after a kill -9.
func (e *Env) claimTempDir() (release func()) {
	e.claimedTemp, release = fsys.ClaimTempDir(e.FS, e.TempDir)
	return release
}

// limitProcess limits the threads that run goroutines, to at most the number of cores.
// It tells the garbage collector how much memory the process may use.
func limitProcess(threads int, memory int64) {
	if threads < runtime.GOMAXPROCS(0) {
		runtime.GOMAXPROCS(threads)
	}
	// The code and the constants of the program take up to 34 MiB, depending on the kernel. While
	// garbage is collected, the heap grows by a few percent above its limit.
	const forProgram = 40 << 20
	forGrowth := memory / 32
	debug.SetMemoryLimit(max(memory-forGrowth-forProgram, memory/3))
	watchMemory.Do(func() { go growMemoryLimit() })
	if memory <= 128<<20 {
		fsys.ReleaseCode()
		watchCode.Do(func() { go keepReleasingCode() })
	}
}

// addSpareThreads doubles the threads of a process that may use all cores. Go takes milliseconds to
// replace a thread that waits for a direct write. Commands that only compute are slower with them.
func addSpareThreads() {
	if n := runtime.GOMAXPROCS(0); n > 1 && n == runtime.NumCPU() {
		runtime.GOMAXPROCS(2 * n)
	}
}

// keepTerminal returns a function that restores the present settings of in, if in is a terminal.
func keepTerminal(in io.Reader) (restore func()) {
	if f, ok := in.(*os.File); ok {
		if state, err := term.GetState(int(f.Fd())); err == nil {
			return func() { _ = term.Restore(int(f.Fd()), state) } // the terminal may be gone
		}
	}
	return func() {}
}

// columns returns the width of the terminal behind f, or 0.
func columns(f *os.File) func() int {
	return func() int {
		if w, _, err := term.GetSize(int(f.Fd())); err == nil {
			return w
		}
		return 0
	}
}

// runEvery calls do each time that d has passed, on a goroutine of its own, so that nothing else
// can hold it up.
func runEvery(d time.Duration, do func()) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(d)
		defer t.Stop()
		for {
			select {
			case <-quit:
				return
			case <-t.C:
				do()
			}
		}
	}()
	return func() { close(quit); <-done }
}

// reportBug prints a panic, and how to report it.
func reportBug(w io.Writer, version string, cause any, stack []byte) int {
	if p, ok := cause.(*fsys.Panic); ok {
		cause, stack = p.Cause, p.Stack
	}
	fmt.Fprintf(w, "error: internal error: %v\n"+
		"  next: this is a bug in tikv-repair %s: report the command and all of this text at "+
		"https://github.com/tikv-repair/tikv-repair/issues\n"+
		"        if the command was repairing a store: run it again, or tikv-repair undo DIR\n\n"+
		"%s\n",
		escape(fmt.Sprint(cause)), version, stack)
	return exitBug
}

func isSameFile(a, b *os.File) bool {
	first, firstErr := a.Stat()
	second, secondErr := b.Stat()
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
