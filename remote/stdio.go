package remote

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"os/user"
	"strconv"
	"syscall"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// FarFlag, as the only argument, makes the program the far end of a session.
const FarFlag = "--far-end"

// Stdio prepares this process to be a far end, and returns the pipes to the control host.
func Stdio(version string) (io.ReadWriteCloser, error) {
	// The end of the input says that the link is gone. The calls then end in order.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	// The copy has no file name, so ps would show a number.
	if f, err := base.NewOS().OpenReadWrite("/proc/self/comm", base.DiskWriteCategory); err == nil {
		_, _ = f.Write([]byte("tikv-repair"))
		f.Close()
	}
	if err := becomeOwner(); err != nil {
		return nil, fmt.Errorf("cannot become the owner of the store: %w", err)
	}
	_, err := fmt.Printf("\n%sversion %s\n", marker, version)
	return stdio{os.Stdin, os.Stdout}, err
}

type stdio struct {
	io.Reader
	io.Writer
}

// Close leaves the files to the end of the process: closing one would wait for a blocked read.
func (stdio) Close() error { return nil }

// becomeOwner gives up root for the owner that start.sh has found.
func becomeOwner() error {
	var uid, gid int
	_, err := fmt.Sscanf(os.Getenv("TIKV_REPAIR_OWNER"), "%d:%d", &uid, &gid)
	if err != nil || os.Geteuid() != 0 || uid == 0 {
		return nil
	}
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
