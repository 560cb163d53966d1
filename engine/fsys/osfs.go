package fsys

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// osFS is the FS of the operating system. Beyond pebble's vfs, it bounds the open SSTs
// (descriptorPool), and gives root's new files to the owner of their directory (inheritedOwner). If
// a permission is missing, it uses the files that RetainLostFiles has opened as root.
type osFS struct{ vfs.FS }

// NewOS returns the machine's file system.
func NewOS() FS { return osFS{vfs.Default} }

// stripStack returns the system's error without pebble's stack trace, so that os.IsNotExist
// recognizes it.
func stripStack(err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		return p
	}
	if l, ok := errors.AsType[*os.LinkError](err); ok {
		return l
	}
	return err
}

func (o osFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	open := func() (vfs.File, error) {
		f, err := o.FS.Open(name, opts...)
		if e := retainedIfDenied(err, name); e.file != nil {
			return retainedFile{e.file, io.NewSectionReader(e.file, 0, e.info.Size())}, nil
		}
		return f, stripStack(err)
	}
	if isImmutable(name) {
		return processDescriptors().openFile(name, open)
	}
	return open()
}

func (o osFS) OpenDir(name string) (vfs.File, error) {
	f, err := o.FS.OpenDir(name)
	return f, stripStack(err)
}

func (o osFS) Stat(name string) (vfs.FileInfo, error) {
	st, err := o.FS.Stat(name)
	if e := retainedIfDenied(err, name); e.info != nil {
		return e.info, nil
	}
	return st, stripStack(err)
}

func (o osFS) List(dir string) ([]string, error) {
	names, err := o.FS.List(dir)
	if e := retainedIfDenied(err, dir); e.info != nil && e.info.IsDir() {
		return slices.Clone(e.names), nil
	}
	return names, stripStack(err)
}

func (o osFS) Remove(name string) error { return stripStack(o.FS.Remove(name)) }

func (o osFS) Rename(oldname, newname string) error {
	return stripStack(o.FS.Rename(oldname, newname))
}

func (o osFS) Link(oldname, newname string) error { return stripStack(o.FS.Link(oldname, newname)) }

func (osFS) CopyAttrs(name, like string) error {
	var want, have unix.Stat_t
	if err := unix.Stat(like, &want); err != nil {
		return errs.IO("stat", like, err)
	}
	if err := unix.Stat(name, &have); err != nil {
		return errs.IO("stat", name, err)
	}
	// A directory also takes the setgid bit. A file does not take a directory's execute bits.
	mode, likeDir := want.Mode&0o777, want.Mode&unix.S_IFMT == unix.S_IFDIR
	if have.Mode&unix.S_IFMT == unix.S_IFDIR {
		mode |= want.Mode & unix.S_ISGID
	} else if likeDir {
		mode &^= 0o111
	}
	// If root owns like, a tool has written it as root. TiKV could not open such a file, so take
	// the owner of the directory instead.
	if to, ok := inheritedOwner(name); ok && want.Uid == 0 {
		want.Uid, want.Gid = uint32(to.UID), uint32(to.GID)
	}
	err := errs.IO("chmod", name, unix.Chmod(name, uint32(mode)))
	if err == nil && (have.Uid != want.Uid || have.Gid != want.Gid) {
		// With an fsGroup, Kubernetes gives a pod its files through their group, and leaves their
		// old owners. The pod may not give a file away, and need not.
		const groupReadsAndWrites = 0o060
		groupIsEnough := have.Gid == want.Gid && mode&groupReadsAndWrites == groupReadsAndWrites
		e := os.Chown(name, int(want.Uid), int(want.Gid))
		if e != nil && !(groupIsEnough && isAttrRefusal(e)) {
			err = &errs.Error{Class: errs.ErrIO, Op: "chown", Path: name, Err: e,
				Advice: hint.Say("run as root or as the owner of %s", like)}
		}
	}
	if likeDir && isAttrRefusal(err) {
		return nil
	}
	return err
}

// isAttrRefusal tells whether an owner or a mode was refused: to a user who does not own the store,
// or by a file system that has none, such as FAT.
func isAttrRefusal(err error) bool {
	return errors.Is(err, os.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
}

func (osFS) Private(name string) error {
	if _, given := inheritedOwner(name); given { // take back the file that Create gave away
		_ = os.Lchown(name, 0, os.Getegid())
	}
	return errs.IO("chmod", name, os.Chmod(name, privateFile))
}

func (o osFS) Truncate(name string, size int64) error {
	if st, err := os.Lstat(name); err == nil && (st.Mode()&os.ModeSymlink != 0 || Links(st) > 1) {
		return o.truncateCopy(name, size)
	}
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return errs.IO("open", name, err)
	}
	err = truncateOpenFile(f, size)
	closeErr := f.Close()
	if err != nil {
		return errs.IO("truncate", name, err)
	}
	return errs.IO("truncate", name, closeErr)
}

// truncateOpenFile cuts f to its first size bytes, durably.
func truncateOpenFile(f *os.File, size int64) error {
	st, err := f.Stat()
	if err != nil {
		return errs.IO("stat", f.Name(), err)
	}
	if err := checkTruncate(f.Name(), st.Size(), size); err != nil {
		return err
	}
	if err := f.Truncate(size); err != nil {
		return err
	}
	return f.Sync()
}

// truncateCopy replaces a link by a copy of the first size bytes of its file.
func (o osFS) truncateCopy(name string, size int64) error {
	in, err := os.Open(name)
	if err != nil {
		return errs.IO("open", name, err)
	}
	defer in.Close()
	st, err := in.Stat()
	if err != nil {
		return errs.IO("stat", name, err)
	}
	if err := checkTruncate(name, st.Size(), size); err != nil {
		return err
	}
	tmp := name + truncatingSuffix
	out, err := o.Create(tmp, DiskWriteCategory)
	if err != nil {
		return errs.IO("create", tmp, err)
	}
	if err = o.CopyAttrs(tmp, name); err == nil {
		_, err = io.CopyN(out, in, size)
	}
	if err == nil && size == st.Size() {
		_ = os.Chtimes(tmp, time.Time{}, st.ModTime()) // some file systems refuse that
	}
	if err := Finish(out, err); err != nil {
		_ = o.Remove(tmp) // err already has the first error
		return errs.IO("copy to", tmp, err)
	}
	return RenameSync(o, tmp, name)
}

func (osFS) LockFile(name string, kind LockKind, mode LockMode) (io.Closer, error) {
	flags := os.O_RDONLY
	if kind == Fcntl && mode == LockExclusive {
		flags = os.O_RDWR // the kernel grants a write lock only on a descriptor open for writing
	}
	f, err := os.OpenFile(name, flags, 0)
	if err != nil {
		return nil, errs.IO("open lock file", name, err)
	}
	if mode == LockProbe {
		// Take no lock, and fail only if tikv-repair holds one. Its open-file-description locks
		// show pid -1. The classic locks of servers do not.
		lk := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
		probeErr := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lk)
		if probeErr == nil && lk.Type != unix.F_UNLCK && lk.Pid == -1 {
			err = unix.EAGAIN
		}
	} else if kind == Flock {
		how := unix.LOCK_SH
		if mode == LockExclusive {
			how = unix.LOCK_EX
		}
		err = unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
	} else {
		lk := unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart}
		if mode == LockExclusive {
			lk.Type = unix.F_WRLCK
		}
		err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lk)
	}
	if err == nil {
		return lockedFile{f, kind}, nil
	}
	defer f.Close()
	if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EACCES) {
		return nil, errs.IO("lock", name, err)
	}
	// The lock is taken. The advice depends on who holds it.
	e := &errs.Error{Class: errs.ErrInUse, Op: "lock", Path: name,
		Reason: "another process holds the lock",
		Advice: hint.Words("stop tikv-server and any other tool on this directory, then run " +
			"the command again; if tikv-server does not stop, kill -9 is safe; if the cluster " +
			"serves, stop a store only while all others run")}
	pid := lockHolder(f, kind, mode)
	if pid != 0 {
		e.Reason = fmt.Sprintf("process %d%s holds the lock", pid, processName(pid))
	}
	switch {
	case pid == os.Getpid():
		e.Reason += ": that is this command itself"
		e.Advice = hint.Words("pass each directory once; a copy made by cp -l or cp -s shares " +
			"its lock with the original")
	case strings.HasPrefix(processName(pid), " (tikv-repair"): // or tikv-repair-linux-arm64
		e.Class = errs.ErrOtherRun
		e.Advice = hint.Words("wait until the other run of tikv-repair has ended; if there is " +
			"none, this command names the directory twice")
	}
	return nil, e
}

// lockedFile is the result of LockFile.
type lockedFile struct {
	*os.File
	kind LockKind
}

// Close releases the lock, and closes the file. Closing alone is not enough: a child process that
// is just starting, such as ssh, has a copy of the descriptor, which would keep the lock a moment
// longer. A failure to unlock costs only that moment, so it is no error.
func (f lockedFile) Close() error {
	if f.kind == Flock {
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
	} else {
		unlock := unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart}
		_ = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unlock)
	}
	return f.File.Close()
}

// lockHolder returns the pid of a process that holds a conflicting lock. It returns 0 if the pid is
// unknown (another pid namespace, no /proc, another user's process).
func lockHolder(f *os.File, kind LockKind, mode LockMode) int {
	if kind == Fcntl {
		lk := unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart}
		if mode == LockExclusive {
			lk.Type = unix.F_WRLCK
		}
		// F_OFD_GETLK returns the owner of a classic lock, or -1 for an open-file-description lock.
		err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lk)
		if err == nil && lk.Type != unix.F_UNLCK && lk.Pid > 0 {
			return int(lk.Pid)
		}
	}
	// Otherwise search /proc, which names a locked file by its device and inode.
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil {
		return 0
	}
	id := fmt.Sprintf("%02x:%02x:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)),
		st.Ino)
	if table, err := os.ReadFile("/proc/locks"); err == nil {
		for line := range strings.SplitSeq(string(table), "\n") {
			if pid, ok := parseLockLine(line, id, kind); ok && pid > 0 {
				return pid
			}
		}
	}
	return descriptorHolder(id, kind)
}

// parseLockLine parses a line like "1: POSIX ADVISORY WRITE 4242 fd:01:131 0 EOF" of /proc/locks or
// of an fdinfo file. A process that waits has "->" in second place. ok tells whether the lock has
// that kind and is on the file with that id.
func parseLockLine(line, id string, kind LockKind) (pid int, ok bool) {
	w := strings.Fields(line)
	if len(w) < 6 {
		return 0, false
	}
	lockType, holder, fileID := w[1], w[4], w[5]
	isLease := lockType == "LEASE" || lockType == "DELEG"
	sameKind := (lockType == "FLOCK") == (kind == Flock)
	if fileID != id || isLease || !sameKind {
		return 0, false
	}
	pid, err := strconv.Atoi(holder)
	return pid, err == nil
}

// descriptorHolder searches the open files of all processes. Only there the kernel shows who owns
// an open-file-description lock, such as that of another tikv-repair.
func descriptorHolder(id string, kind LockKind) int {
	infos, err := filepath.Glob("/proc/[0-9]*/fdinfo/*")
	if err != nil {
		return 0
	}
	for _, name := range infos {
		b, err := os.ReadFile(name)
		if err != nil {
			continue // closed meanwhile, or another user's
		}
		for line := range strings.SplitSeq(string(b), "\n") {
			rest, isLock := strings.CutPrefix(line, "lock:")
			if !isLock {
				continue
			}
			if _, ok := parseLockLine(rest, id, kind); ok {
				pid, _ := strconv.Atoi(strings.Split(name, "/")[2]) // /proc/PID/fdinfo/FD
				return pid
			}
		}
	}
	return 0
}

func processName(pid int) string {
	b, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "comm"))
	if err != nil {
		return ""
	}
	return " (" + strings.TrimSpace(string(b)) + ")"
}
