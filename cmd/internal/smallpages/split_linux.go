package smallpages

import (
	"runtime"
	"syscall"
	"unsafe"
)

// mappingSize is how much Linux maps around a page fault if the folios are small.
const mappingSize = 64 << 10

// The address of afterFile marks the end of the mapped executable. The variable has no initial
// value, so the linker puts it into the BSS, after the code and the data of the file.
var afterFile byte

// init splits the memory mapping of the executable into mappings of 64 KiB, to keep the resident
// memory small. Linux may cache a file in units (folios) of 2 MiB, and then maps an entire folio at
// one page fault. But a fault never maps pages beyond the mapping in which it happens.
func init() {
	// The caller is the runtime, whose code is the first in the executable.
	start, _, _, ok := runtime.Caller(1)
	if !ok {
		return
	}
	end := uintptr(unsafe.Pointer(&afterFile))
	// The kernel splits a mapping where its flags change. So set a flag, MADV_NOHUGEPAGE, on every
	// second part of 64 KiB.
	for at := start &^ (mappingSize - 1); at < end; at += 2 * mappingSize {
		// If the kernel refuses, it has no large folios either.
		_, _, _ = syscall.RawSyscall(syscall.SYS_MADVISE, at, mappingSize, syscall.MADV_NOHUGEPAGE)
	}
}
