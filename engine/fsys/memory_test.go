package fsys_test

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func init() { fsys.NewMem = memfs.New }
