//go:build !linux

package fsys

// ReleaseCode does nothing on this system. On Linux, it saves memory by unmapping the pages of the
// executable that the process has touched so far.
func ReleaseCode() {}
