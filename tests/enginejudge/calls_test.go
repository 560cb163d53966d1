//go:build linux && amd64

package enginejudge

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file shows the judge each system call with which a library changes a file, before the call
// runs. It uses the notifications of seccomp, which work alike for Rust, Java and Go.

type callKind string

const (
	writes  callKind = "write"
	syncs   callKind = "sync"
	creates callKind = "create"
	renames callKind = "rename"
	removes callKind = "remove"
)

// call is a system call that has not run yet.
type call struct {
	kind callKind
	path string
}

// signature says where the arguments of a system call name its file.
type signature struct {
	kind callKind
	// path is the index of the argument with the path, or byDescriptor.
	path int
}

// byDescriptor means that the first argument is a file descriptor.
const byDescriptor = -1

var signatures = map[int32]signature{
	unix.SYS_WRITE:     {writes, byDescriptor},
	unix.SYS_WRITEV:    {writes, byDescriptor},
	unix.SYS_PWRITE64:  {writes, byDescriptor},
	unix.SYS_FALLOCATE: {writes, byDescriptor},
	unix.SYS_FTRUNCATE: {writes, byDescriptor},
	unix.SYS_FSYNC:     {syncs, byDescriptor},
	unix.SYS_FDATASYNC: {syncs, byDescriptor},
	unix.SYS_OPENAT:    {creates, 1},
	unix.SYS_MKDIR:     {creates, 0},
	unix.SYS_MKDIRAT:   {creates, 1},
	unix.SYS_LINK:      {creates, 1},
	unix.SYS_LINKAT:    {creates, 3},
	unix.SYS_RENAME:    {renames, 0},
	unix.SYS_RENAMEAT:  {renames, 1},
	unix.SYS_RENAMEAT2: {renames, 1},
	unix.SYS_UNLINK:    {removes, 0},
	unix.SYS_UNLINKAT:  {removes, 1},
}

// notification and response are seccomp_notif and seccomp_notif_resp of linux/seccomp.h.
type notification struct {
	id         uint64
	pid, flags uint32
	number     int32
	arch       uint32
	ip         uint64
	args       [6]uint64
}

type response struct {
	id    uint64
	value int64
	errno int32
	flags uint32
}

// asLauncher is set in the environment of a test process that has to call launch.
const asLauncher = "ENGINE_JUDGE_LAUNCHER"

// startWatched starts cmd. Each of its calls waits for allow, and fails with EIO unless it is
// allowed. The calls come to allow one at a time.
func startWatched(cmd *exec.Cmd, allow func(call) bool) error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[0])
	theirs := os.NewFile(uintptr(pair[1]), "socket")
	cmd.Args = append([]string{"launcher", cmd.Path}, cmd.Args[1:]...)
	cmd.Path, cmd.ExtraFiles = "/proc/self/exe", []*os.File{theirs}
	cmd.Env = append(cmd.Environ(), asLauncher+"=1")
	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		return err
	}
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(pair[0], make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) == 0 {
		return errors.Join(errors.New("the launcher has no seccomp filter"), err, cmd.Wait())
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return err
	}
	go answerCalls(fds[0], allow)
	return nil
}

// launch is the other side of startWatched. It installs the filter, sends its descriptor, and
// becomes the program of its arguments.
func launch() error {
	runtime.LockOSThread() // the filter belongs to a thread
	// Load the number of the call, and compare it with each of ours.
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for number := range signatures {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(number), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	// Without WAIT_KILLABLE_RECV, a signal would make the judge see a call twice.
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return errno
	}
	const socket = 3 // the first of ExtraFiles
	if err := unix.Sendmsg(socket, []byte{0}, unix.UnixRights(int(fd)), nil, 0); err != nil {
		return err
	}
	return unix.Exec(os.Args[1], os.Args[1:], os.Environ())
}

// answerCalls serves a filter until its process has ended.
func answerCalls(filter int, allow func(call) bool) {
	defer unix.Close(filter)
	for {
		ready := []unix.PollFd{{Fd: int32(filter), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil {
			continue // a signal
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return
		}
		var n notification
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(filter),
			unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // the caller was interrupted, or has died
		}
		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if c, changes := n.call(); changes && !allow(c) {
			r.errno, r.flags = -int32(unix.EIO), 0
		}
		// Only a dead caller takes no answer.
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(filter),
				unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
		}
	}
}

// call decodes a notification. It returns false for a call that changes no file.
func (n *notification) call() (c call, changes bool) {
	s := signatures[n.number]
	if n.number == unix.SYS_OPENAT && n.args[2]&(unix.O_CREAT|unix.O_TRUNC) == 0 {
		return c, false
	}
	if s.path == byDescriptor {
		path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", n.pid, n.args[0]))
		return call{s.kind, path}, err == nil
	}
	// The libraries get absolute paths. The read may end early, at the end of the caller's memory.
	text := make([]byte, 512)
	local := []unix.Iovec{{Base: &text[0], Len: uint64(len(text))}}
	_, err := unix.ProcessVMReadv(int(n.pid), local,
		[]unix.RemoteIovec{{Base: uintptr(n.args[s.path]), Len: len(text)}}, 0)
	text, _, _ = bytes.Cut(text, []byte{0})
	return call{s.kind, string(text)}, err == nil
}
