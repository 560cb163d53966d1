// Package limits lets tests shrink the caps of the program.
//
// A cap bounds a list, a cache or a number of questions. Most are far above anything that a test
// cluster reaches, so the code beyond them would never run. Each cap that a repair or a reader can
// meet is therefore read through Of. docs/limits.md lists those that an operator can notice.
//
// Limits that refuse an input, and those that only shorten a message, are plain constants.
package limits

import "sync/atomic"

// shrunkTo is the value of all caps; 0: they have their own.
var shrunkTo atomic.Int64

// Of returns the value of a cap. That is its argument, unless a test has called Shrink.
func Of(limit int) int {
	if n := int(shrunkTo.Load()); n > 0 {
		return min(limit, n)
	}
	return limit
}

// Shrink sets all caps of the process to n, until restore is called. With 0, they have their own
// values. It is for tests, and none of these may run in parallel with others.
func Shrink(n int) (restore func()) {
	before := shrunkTo.Swap(int64(n))
	return func() { shrunkTo.Store(before) }
}
