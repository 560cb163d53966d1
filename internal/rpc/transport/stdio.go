package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"os/user"
	"strconv"
	"syscall"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file is the entry point of the program on a remote host, where it runs in one of two roles.
// The login starts one relay for the host. The relay starts a far end for each data directory, and
// forwards the bytes between the far ends and the control host. Both roles talk over standard input
// and output.

// The first argument selects the role. The FOLDERs are places that may have lost files of the
// store.
//
//	tikv-repair --far-relay
//	tikv-repair --far-end DIR [FOLDER...]
const relayFlag, farFlag = "--far-relay", "--far-end"

// Far tells whether the program was started as a far end or as a relay. ServeStdio runs both.
func Far(args []string) bool {
	isRelay := len(args) == 1 && args[0] == relayFlag
	isFarEnd := len(args) > 1 && args[0] == farFlag
	return isRelay || isFarEnd
}

// ServeStdio makes this process the relay of a host, or a far end that calls serve with the pipes
// to the control host. It returns when the link has ended.
func ServeStdio(version string, args []string, serve func(io.ReadWriteCloser)) error {
	// A broken connection must not kill the process in the middle of a call. The process notices
	// the end of its input instead, and ends the calls in an orderly way. Its caller catches
	// SIGHUP.
	signal.Ignore(syscall.SIGPIPE)
	// The uploaded copy of the program has no file name, so ps would show a number.
	// The name is only cosmetic, so errors are ignored.
	if f, err := fsys.NewOS().OpenReadWrite("/proc/self/comm", fsys.DiskWriteCategory); err == nil {
		_, _ = f.Write([]byte("tikv-repair"))
		f.Close()
	}
	id := "" // identifies the data directory by machine, device and inode; a relay has none
	if args[0] == relayFlag {
		serve = func(pipes io.ReadWriteCloser) {
			NewServer(context.Background()).Serve(pipes, serveRelayCall)
		}
	} else {
		dir, folders := args[1], args[2:]
		if err := becomeOwner(dir, folders); err != nil {
			return fmt.Errorf("cannot become the owner of the store: %w", err)
		}
		id = fsys.DirID(fsys.NewOS(), dir)
	}
	// These two lines tell Session.greet that the program runs.
	if _, err := fmt.Printf("\n%sid %s\n%sversion %s\n", marker, id, marker, version); err != nil {
		return err
	}
	serve(stdio{os.Stdin, os.Stdout})
	return nil
}

type stdio struct {
	io.Reader
	io.Writer
}

// Close leaves the files to the end of the process: closing one would wait for a blocked read.
func (stdio) Close() error { return nil }

// becomeOwner drops the rights of root, and continues as the owner of the store. start.sh, which
// starts the program, passes that owner as UID:GID in TIKV_REPAIR_OWNER. becomeOwner does nothing
// if the variable is missing, if the process is not root, or if root owns the store.
func becomeOwner(dir string, folders []string) error {
	var uid, gid int
	_, err := fmt.Sscanf(os.Getenv("TIKV_REPAIR_OWNER"), "%d:%d", &uid, &gid)
	if err != nil || os.Geteuid() != 0 || uid == 0 {
		return nil
	}
	// Only root can read lost+found. Open the files there and in folders now, so that they stay
	// readable.
	fsys.RetainLostFiles(dir, folders)
	groups := []int{gid}
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil { // a container may not know the user
		ids, _ := u.GroupIds()
		for _, id := range ids {
			if n, err := strconv.Atoi(id); err == nil {
				groups = append(groups, n)
			}
		}
		if err := os.Setenv("HOME", u.HomeDir); err != nil {
			return err
		}
	}
	return errors.Join(os.Unsetenv("TMPDIR"), syscall.Setgroups(groups), syscall.Setgid(gid),
		syscall.Setuid(uid))
}
