// Package smallpages keeps the kernel from mapping much more of the executable than the process
// uses. These pages count against --memory. A program imports the package for its side effect.
//
// The page cache of Linux may keep a file in folios of 2 MiB. One page fault then maps all of a
// folio, and the initialisers of the libraries alone make nearly all of the executable resident.
// But a fault never maps pages beyond its own mapping, so this package splits the mappings.
//
// It imports only runtime and syscall. Go therefore initialises it before the libraries.
package smallpages
