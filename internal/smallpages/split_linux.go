package smallpages

import (
	"runtime"
	"syscall"
	"unsafe"
)

// mappingSize is how much Linux maps around a page fault if the folios are small.
const mappingSize = 64 << 10

// afterFile has no initial value, so the linker puts it after all that comes from the file.
var afterFile byte

func init() {
	// The caller is the runtime, whose code is the first in the executable.
	start, _, _, ok := runtime.Caller(1)
	if !ok {
		return
	}
	end := uintptr(unsafe.Pointer(&afterFile))
	// The kernel splits a mapping where its flags change, so every other part gets a flag.
	for at := start &^ (mappingSize - 1); at < end; at += 2 * mappingSize {
		// If the kernel refuses, it has no large folios either.
		_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, at, mappingSize, syscall.MADV_NOHUGEPAGE)
	}
}
