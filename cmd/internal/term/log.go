package term

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// logger writes the lines of --log-file in TiKV's format:
//
//	[2026/01/02 15:04:05.000 +00:00] [INFO] [dump.go:42] ["rows printed"] [rows=12] [dir=/data/tikv]
//
// A message or value with a space, a quote, a bracket or an equals sign is a JSON string. Others
// are written as they are. Source: the unified log format of TiKV, tikv
// components/tikv_util/src/logger/formatter.rs, master.
type logger struct {
	now func() time.Time

	mu sync.Mutex // hosts send their messages at any time
	// f and path are set by open. f is nil without --log-file, and after close.
	f    vfs.File
	path string
	// off is the end of the file, where the next line is written.
	off int64
	// err is the first error of a write. It stops the log, and close returns it.
	err error
}

func (l *logger) open(fs fsys.FS, path string) error {
	l.path = path
	st, err := fs.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		l.f, err = fsys.CreateOutput(fs, path)
		return err
	case err == nil:
		l.off = st.Size()
		l.f, err = fs.OpenReadWrite(path, fsys.DiskWriteCategory)
	}
	return errs.IO("open log", path, err)
}

func (l *logger) Info(msg string, kv ...string)  { l.writeLine("INFO", msg, kv) }
func (l *logger) Warn(msg string, kv ...string)  { l.writeLine("WARN", msg, kv) }
func (l *logger) Error(msg string, kv ...string) { l.writeLine("ERROR", msg, kv) }

func (l *logger) writeLine(level, msg string, kv []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.f == nil || l.err != nil {
		return
	}
	// Log the caller of Info. If that is Say or Warn, log their caller instead.
	pc, file, no, _ := runtime.Caller(2)
	if name := runtime.FuncForPC(pc).Name(); strings.HasSuffix(name, ".Say") ||
		strings.HasSuffix(name, ").Warn") {
		_, file, no, _ = runtime.Caller(3)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "[%s] [%s] [%s:%d] [%s]", l.now().Format("2006/01/02 15:04:05.000 -07:00"),
		level, filepath.Base(file), no, logText(msg))
	for i := 0; i+1 < len(kv); i += 2 {
		fmt.Fprintf(&b, " [%s=%s]", logText(kv[i]), logText(kv[i+1]))
	}
	b.WriteByte('\n')
	n, err := l.f.WriteAt([]byte(b.String()), l.off)
	l.off += int64(n)
	l.err = err
}

func logText(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return r <= ' ' || r > '~' || strings.ContainsRune(`"=[]`, r)
	}) {
		return s
	}
	b, err := json.Marshal(s)
	if err != nil {
		return `"?"`
	}
	return escape(string(b)) // JSON leaves some control characters as they are
}

func (l *logger) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.f == nil {
		return nil
	}
	err := cmp.Or(l.err, l.f.Close())
	l.f = nil
	return errs.IO("write log", l.path, err)
}
