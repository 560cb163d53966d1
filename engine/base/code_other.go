//go:build !linux

package base

// ReleaseCode does something only on Linux.
func ReleaseCode() {}
